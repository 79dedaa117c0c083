# Tests a database in GitHub Actions, with other seeds each night.
name: consistency
on:
  pull_request:
  schedule:
    - cron: "17 3 * * *"
jobs:
  harness:
    runs-on: ubuntu-latest
    timeout-minutes: 30
    env:
      HARNESS: https://example.com/harness.git   # the repository of harness
    steps:
      - uses: actions/checkout@v4
      - uses: actions/cache@v4
        with:
          path: ~/.cargo/bin/harness
          key: harness-1
      - run: command -v harness || cargo install --locked --git "$HARNESS" harness
      - run: sudo sysctl kernel.apparmor_restrict_unprivileged_userns=0   # for a private network
      - name: Ten runs
        run: |
          first=$((10 * GITHUB_RUN_NUMBER))
          harness run --system test/system.toml --workload register --nemesis partition,kill \
            --seeds $first..$((first + 10)) --out runs --junit junit.xml --summary "$GITHUB_STEP_SUMMARY"
      - uses: actions/upload-artifact@v4
        if: failure()
        with:
          name: runs
          path: runs
