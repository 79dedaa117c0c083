"""Checks and their results."""

import enum
from collections.abc import Callable
from dataclasses import dataclass
from pathlib import Path

# A check that misses its race in one run of five still fails on fewer than 1% of nights.
DEFAULT_ATTEMPTS = 3


class Status(enum.Enum):
    PASSED = "ok"
    FAILED = "FAILED"
    # The attempt saw nothing wrong, but it missed a race or tested too little. No other status is retried.
    UNLUCKY = "UNLUCKY"
    # This machine has no container engine, or can't reach a registry. The pass is incomplete.
    SKIPPED = "SKIPPED"
    # Nightly CI doesn't run the check on any machine, and only lists it.
    EXCLUDED = "excluded"


@dataclass(frozen=True)
class Result:
    status: Status
    # The explanation for the table. It may have several lines, such as one for each skipped test.
    detail: str = ""
    log: Path | None = None


@dataclass(frozen=True)
class Check:
    # The key in the ledger, so it must not contain anything that differs between runs, such as a random seed.
    name: str
    attempt: Callable[[], Result]
    max_attempts: int = 1


def excluded(name: str, reason: str) -> Check:
    return Check(name, lambda: Result(Status.EXCLUDED, reason))


class SetupError(Exception):
    """A build or an installation failed, so a part can't run its checks."""
