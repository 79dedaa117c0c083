"""Nightly CI: the checks that need luck, an idle machine, a lot of time or third-party software.

`parts` lists the checks. `outcomes` and `demonstrations` decide whether an attempt passed. `runner` makes the
attempts and records them in the `ledger`, from which `table` prints the results. The exit code comes from the ledger
too, so a run that was interrupted and resumed is judged like any other.
"""
