"""The directories and settings that all parts share."""

from collections.abc import Callable, Iterable
from dataclasses import dataclass
from pathlib import Path

from .checks import Check
from .shell import Shell


@dataclass(frozen=True)
class Context:
    root: Path
    target: Path
    # The logs and runs of this invocation.
    out: Path
    shell: Shell
    # True with `--long`.
    is_long: bool


@dataclass(frozen=True)
class Part:
    """Checks that share their setup."""

    # Does the setup, and returns the checks without running them. Its name and docstring appear in `--help`.
    plan: Callable[[Context], Iterable[Check]]
    # The number of checks that run concurrently.
    threads: int = 1

    @property
    def name(self) -> str:
        return self.plan.__name__
