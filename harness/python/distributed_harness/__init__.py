"""Runs the harness from Python, and helps to write the programs that it calls.

`docs/testing/python.md` is the guide. This package only starts the program `harness`; it checks nothing itself.
"""

import os
import sys

from .commands import Finding, Harness, HarnessError, Result, Verdict, check, crash, run, search
from .flags import CheckFlags, CrashFlags, RunFlags, SearchFlags
from .history import Op, read_history
from .programs import Answer, Failed, Impossible, Refused, Violation, check_invariant, serve_client, serve_model

__all__ = [
    "Answer",
    "CheckFlags",
    "CrashFlags",
    "Failed",
    "Finding",
    "Harness",
    "HarnessError",
    "Impossible",
    "Op",
    "Refused",
    "Result",
    "RunFlags",
    "SearchFlags",
    "Verdict",
    "Violation",
    "check",
    "check_invariant",
    "crash",
    "read_history",
    "run",
    "search",
    "serve_client",
    "serve_model",
]


def server() -> None:
    """The scripts `raft-node`, `cache-server` and `event-store` call this, since a wheel cannot have links."""
    os.execv(os.path.join(os.path.dirname(os.path.realpath(sys.argv[0])), "harness"), sys.argv)
