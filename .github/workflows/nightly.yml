# Each night, every part of `.ci/nightly` on a machine of its own. The logs and runs of a part that failed are kept.
name: nightly
on:
  schedule:
    - cron: "17 3 * * *"
  workflow_dispatch:
    inputs:
      long:
        description: Run longer soak tests and wider seed sweeps
        type: boolean
  # The release workflow runs this for each tag.
  workflow_call:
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
      - run: rustup toolchain install 1.100 --profile minimal --component clippy && rustup default 1.100
      - name: remove the image's MySQL, whose packages and data directory conflict with MariaDB
        run: sudo apt-get purge --yes 'mysql-server*' 'mysql-client*' && sudo rm -rf /var/lib/mysql
      - run: sudo sysctl kernel.apparmor_restrict_unprivileged_userns=0
      # On Debian, the script installs this itself.
      - name: install a recent etcd
        if: matrix.part == 'permissions'
        working-directory: ${{ runner.temp }}
        run: |
          gh release download "$VERSION" --repo etcd-io/etcd --pattern "etcd-$VERSION-linux-amd64.tar.gz"
          tar xf "etcd-$VERSION-linux-amd64.tar.gz"
          echo "RECENT_ETCD=$PWD/etcd-$VERSION-linux-amd64/etcd" >>"$GITHUB_ENV"
        env:
          GH_TOKEN: ${{ github.token }}
          VERSION: v3.5.30
      # Slurm and loop mounts need root.
      - run: |
          as_user=()
          [ "$PART" != interop ] || as_user=(sudo --preserve-env env "PATH=$PATH" "HOME=$HOME")
          "${as_user[@]}" .ci/nightly "$PART" ${LONG:+--long}
        env:
          PART: ${{ matrix.part }}
          LONG: ${{ inputs.long && 'yes' || '' }}
      # The action rejects the sockets that a killed database leaves behind, and can't read root's data directories.
      - run: |
          sudo find target/nightly -type s -delete
          sudo chown -R "$(id -u)" target/nightly
        if: failure() || cancelled()
      - uses: actions/upload-artifact@v7
        if: failure() || cancelled()
        with:
          name: nightly-${{ matrix.part }}-${{ github.run_attempt }}
          path: target/nightly
