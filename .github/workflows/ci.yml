# CI, for each push and pull request: the same script as on a laptop. The records of the releases are not in this
# repository, so here it checks the lints, the tests and their budget, but not the promises of compatibility.
name: ci
on:
  push:
    branches: ["**"]
  pull_request:
  # The release workflow runs this for each tag.
  workflow_call:
permissions:
  contents: read
concurrency:
  group: ci-${{ github.ref }}
  cancel-in-progress: true
jobs:
  gate:
    name: gate without the comparison with releases
    runs-on: ubuntu-24.04
    timeout-minutes: 60
    steps:
      - uses: actions/checkout@v7
      - run: rustup toolchain install 1.100 --profile minimal --component rustfmt --component clippy && rustup default 1.100
      - uses: Swatinem/rust-cache@v2
      - name: remove the image's MySQL, whose packages and data directory conflict with MariaDB
        run: sudo apt-get purge --yes 'mysql-server*' 'mysql-client*' && sudo rm -rf /var/lib/mysql
      - run: sudo sysctl kernel.apparmor_restrict_unprivileged_userns=0
      - run: .ci/run
      - run: echo "::notice::The documented Rust API, flags and stored data were not compared with the releases."
