"""The systems and bugs in `historical-bugs.toml`, which describes their fields."""

import re
import tomllib
from collections.abc import Sequence
from dataclasses import dataclass
from fnmatch import fnmatchcase
from pathlib import Path
from typing import Any

from ..checks import SetupError
from .searches import Occurrence

# Corrupt data can imitate any bug.
FLIPPED_BIT = "after a flipped bit"


@dataclass(frozen=True)
class Bug:
    title: str
    link: str
    finds: Sequence[str]
    evidence: str = ""
    unless: str = ""
    unless_precondition: str = ""
    cluster: bool | None = None
    flags: Sequence[str] = ()
    faults: Sequence[str] = ()
    without: Sequence[str] = ()
    specific: bool = False

    def __post_init__(self) -> None:
        # Each character of a string would be an item, and `*` matches everything.
        if any(isinstance(items, str) for items in [self.finds, self.flags, self.faults, self.without]):
            raise SetupError(f"`finds`, `flags`, `faults` and `without` of `{self.title}` must be lists")

    def matches(self, found: Occurrence) -> bool:
        return self._matches_finding(found) and self._matches_run(found)

    def _matches_finding(self, found: Occurrence) -> bool:
        if found.precondition and found.precondition in (FLIPPED_BIT, self.unless_precondition):
            return False
        if not any(fnmatchcase(found.plain_name, pattern) for pattern in self.finds):
            return False
        if self.unless and re.search(self.unless, found.evidence, re.DOTALL):
            return False
        return bool(re.search(self.evidence, found.evidence, re.DOTALL))

    def _matches_run(self, found: Occurrence) -> bool:
        if self.cluster is not None and self.cluster != (found.nodes > 1):
            return False
        if self.faults and found.faults.isdisjoint(self.faults):
            return False
        return found.faults.isdisjoint(self.without) and all(flag in found.flags for flag in self.flags)


@dataclass(frozen=True)
class Release:
    package: str
    version: str
    debian: str = ""

    def require_version(self, reported: str) -> None:
        """Rejects any other version, whose bugs may differ. `reported` is a line such as `nats-server: v2.9.10`."""
        if self.version not in re.findall(r"\d+(?:\.\d+)+", reported):
            raise SetupError(f"expected {self.package} {self.version}, but the version is {reported.strip()}")


@dataclass(frozen=True)
class System:
    name: str
    program: str
    affected: Release
    fixed: Release
    min_found: int
    bugs: Sequence[Bug]
    # The packages that the system's client imports.
    pypi: str = ""


def load(root: Path) -> dict[str, System]:
    file = root / ".ci/historical-bugs.toml"
    try:
        return {name: _system(name, table) for name, table in tomllib.loads(file.read_text()).items()}
    except (tomllib.TOMLDecodeError, KeyError, TypeError) as error:
        raise SetupError(f"{file}: {error!r}") from error


def _system(name: str, table: dict[str, Any]) -> System:
    affected = Release(**table.pop("affected"))
    fixed = Release(**table.pop("fixed"))
    bugs = [Bug(**bug) for bug in table.pop("bugs")]
    return System(name=name, affected=affected, fixed=fixed, bugs=bugs, **table)
