# For each tag: a release with a tarball and a Python wheel for x86-64, if CI and nightly CI pass on its commit.
name: release
on:
  push:
    tags: ["*"]
permissions:
  contents: read
jobs:
  ci:
    uses: ./.github/workflows/ci.yml
  nightly:
    uses: ./.github/workflows/nightly.yml
  package:
    runs-on: ubuntu-24.04
    timeout-minutes: 45
    steps:
      - uses: actions/checkout@v7
      - run: rustup toolchain install 1.100 --profile minimal && rustup default 1.100
      - run: .ci/package
      - name: the tag is the version
        run: ls target/packages/harness-"${GITHUB_REF_NAME#v}"-*
      - name: prepare the check of name lookups
        run: |
          sudo apt-get update && sudo apt-get install -y libnss-myhostname
          sudo sysctl kernel.apparmor_restrict_unprivileged_userns=0
      - name: try the packages, and skip no check
        shell: bash   # sets pipefail
        run: |
          .ci/try-packages target/packages | tee "$RUNNER_TEMP/tried"
          ! grep '^skipped: ' "$RUNNER_TEMP/tried"
      - uses: actions/upload-artifact@v7
        with:
          name: packages
          path: target/packages
  release:
    needs: [ci, nightly, package]
    runs-on: ubuntu-latest
    permissions:
      contents: write
    steps:
      - uses: actions/download-artifact@v8
        with:
          name: packages
      - run: sha256sum -- *.tar.gz *.whl >SHA256SUMS
      - run: gh release create "$GITHUB_REF_NAME" --repo "$GITHUB_REPOSITORY" --generate-notes ./*
        env:
          GH_TOKEN: ${{ github.token }}
