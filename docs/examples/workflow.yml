# Tests a database in GitHub Actions: 40 runs on four machines, with other seeds each time.
name: consistency
on:
  pull_request:
  schedule:
    - cron: "17 3 * * *"
env:
  WHEEL: https://example.com/distributed_harness-0.1.7-py3-none-manylinux2014_x86_64.whl   # the wheel from .ci/package
jobs:
  part:
    strategy:
      fail-fast: false
      matrix:
        machine: [1, 2, 3, 4]
    runs-on: ubuntu-latest
    timeout-minutes: 30
    steps:
      - uses: actions/checkout@v7
      - run: pipx install "$WHEEL"
      - run: sudo sysctl kernel.apparmor_restrict_unprivileged_userns=0   # for a private network
      - name: Run a part of the seeds
        env:
          INDEX: ${{ strategy.job-index }}
          TOTAL: ${{ strategy.job-total }}
        run: |
          first=$((40 * GITHUB_RUN_NUMBER))
          harness run --system test/system.toml --workload register --nemesis partition,kill --keep never \
            --seeds "$first..$((first + 40))" --part "$((INDEX + 1))/$TOTAL" --out results
      - run: find results -type s,l -delete   # the upload rejects sockets, and follows links
        if: always()
      - uses: actions/upload-artifact@v7
        if: always()
        with:
          name: part-${{ strategy.job-index }}
          path: |
            results
            !results/**/nodes/*/data
            !results/**/nodes/*/config
            !results/**/nodes/*/tmp
            !results/**/nodes/*/after-power
            !results/**/cleanup.json
            !results/**/traffic.pcapng
          overwrite: true
  merge:
    needs: part
    if: always()
    runs-on: ubuntu-latest
    steps:
      - run: pipx install "$WHEEL"
      - uses: actions/download-artifact@v8
        with:
          pattern: part-*
          path: results
      - run: harness merge results --summary "$GITHUB_STEP_SUMMARY"
      - uses: actions/upload-artifact@v7
        if: failure()
        with:
          name: results
          path: results
          overwrite: true
