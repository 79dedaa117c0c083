# Each night, every part of `.ci/nightly` on a machine of its own. The logs and runs of a part that failed are kept.
name: nightly
on:
  schedule:
    - cron: "17 3 * * *"
  workflow_dispatch:
    inputs:
      quota:
        description: Passes and attempts of each check that needs luck
        default: 8/10
permissions:
  contents: read
jobs:
  list:
    runs-on: ubuntu-24.04
    outputs:
      parts: ${{ steps.list.outputs.parts }}
    steps:
      - uses: actions/checkout@v7
      - id: list
        run: echo "parts=$(.ci/nightly --list)" >>"$GITHUB_OUTPUT"
  part:
    needs: list
    runs-on: ubuntu-24.04
    timeout-minutes: 360
    strategy:
      fail-fast: false
      matrix:
        part: ${{ fromJSON(needs.list.outputs.parts) }}
    steps:
      - uses: actions/checkout@v7
      - run: rustup toolchain install 1.95 --profile minimal --component clippy && rustup default 1.95
      - name: remove the image's MySQL, whose packages and data directory conflict with MariaDB
        run: sudo apt-get purge --yes 'mysql-server*' 'mysql-client*' && sudo rm -rf /var/lib/mysql
      - run: sudo sysctl kernel.apparmor_restrict_unprivileged_userns=0
      # Slurm and loop mounts need root.
      - run: |
          as_user=()
          [ "$PART" != interop ] || as_user=(sudo --preserve-env env "PATH=$PATH" "HOME=$HOME")
          "${as_user[@]}" .ci/nightly "$PART" --quota "$QUOTA"
        env:
          PART: ${{ matrix.part }}
          QUOTA: ${{ inputs.quota || '8/10' }}
      # The action refuses sockets, which a killed database leaves in its folder.
      - run: sudo find target/nightly -type s -delete
        if: failure() || cancelled()
      - uses: actions/upload-artifact@v7
        if: failure() || cancelled()
        with:
          name: ${{ matrix.part }}
          path: target/nightly
