"""Records every attempt, so that a run can resume and a pass belongs to one commit.

The ledger is a file of JSON lines that only grows. A line has a `revision` and a `part`, and is one of these:

- A plan, whose `checks` lists the names of the part's checks. If the setup failed, it has a `setup_error` instead.
- An attempt, with its `check`, `status`, `detail`, `log` and `seconds`.
"""

import hashlib
import json
import subprocess
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

from .checks import Result, Status


def checkout_revision(root: Path) -> str:
    """Returns the commit, followed by a hash of any uncommitted changes to tracked files."""
    commit = subprocess.check_output(["git", "rev-parse", "HEAD"], cwd=root, text=True).strip()
    changes = subprocess.check_output(["git", "diff-index", "--patch", "--binary", "HEAD"], cwd=root)
    return f"{commit}+changes.{short_hash(changes)}" if changes else commit


def untracked_sources(root: Path, target: Path) -> list[str]:
    """Returns the files that a build or a test could read, although the revision doesn't cover them."""
    command = ["git", "ls-files", "-z", "--others", "--exclude-standard", "--exclude=__pycache__"]
    names = subprocess.check_output(command, cwd=root, text=True).split("\0")
    # The top level has no source code, and is where logs such as nohup.out end up.
    return [name for name in names if "/" in name and not (root / name).is_relative_to(target)]


def short_hash(data: bytes) -> str:
    return hashlib.sha256(data).hexdigest()[:12]


@dataclass
class Progress:
    """The recorded state of one part at one revision."""

    # Empty until the setup has succeeded.
    checks: list[str] = field(default_factory=list)
    setup_error: str = ""
    attempts: dict[str, list[Result]] = field(default_factory=dict)
    seconds: dict[str, float] = field(default_factory=dict)

    def status(self, check: str) -> Status | None:
        attempts = self.attempts.get(check)
        return attempts[-1].status if attempts else None


@dataclass(frozen=True)
class Ledger:
    path: Path
    revision: str

    def record_plan(self, part: str, checks: list[str]) -> None:
        self._append(part, checks=checks)

    def record_setup_error(self, part: str, error: str) -> None:
        self._append(part, setup_error=error)

    def record_attempt(self, part: str, check: str, result: Result, seconds: float) -> None:
        log = str(result.log) if result.log else None
        status = result.status.name
        self._append(part, check=check, status=status, detail=result.detail, log=log, seconds=round(seconds, 1))

    def progress(self, part: str) -> Progress:
        progress = Progress()
        for entry in self._entries():
            if entry["revision"] != self.revision or entry["part"] != part:
                continue
            if "checks" in entry:
                progress.checks = entry["checks"]
                progress.setup_error = ""
            elif "setup_error" in entry:
                progress.setup_error = entry["setup_error"]
            else:
                check = entry["check"]
                log = Path(entry["log"]) if entry["log"] else None
                progress.attempts.setdefault(check, []).append(Result(Status[entry["status"]], entry["detail"], log))
                progress.seconds[check] = progress.seconds.get(check, 0) + entry["seconds"]
        return progress

    def _append(self, part: str, **fields: object) -> None:
        line = json.dumps({"revision": self.revision, "part": part, **fields})
        # A single write keeps concurrent entries apart. The newline comes first, so that it also ends a torn line.
        with self.path.open("ab", buffering=0) as file:
            file.write(f"\n{line}".encode())

    def _entries(self) -> list[dict[str, Any]]:
        lines = self.path.read_text().splitlines() if self.path.exists() else []
        entries = []
        for line in lines:
            try:
                entries.append(json.loads(line))
            except json.JSONDecodeError:
                # A full disk or a power failure tore this line, so its check runs again.
                continue
        return entries
