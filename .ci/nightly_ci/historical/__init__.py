"""Measures how many real, since-fixed bugs `harness search` finds without hints.

`bugs` reads the list of bugs, `searches` reads a search directory, and `score` compares the two. `benchmark` installs a
release and searches it, either for nightly CI or for `command`, which is `.ci/historical-bugs`.
"""
