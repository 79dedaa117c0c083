"""`harness run`, `harness check` and `harness crash` as functions."""

from __future__ import annotations

import json
import os
import shutil
import subprocess
import sysconfig
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from pathlib import Path
from typing import TYPE_CHECKING, Any, Literal

# Python 3.9 cannot evaluate this.
if TYPE_CHECKING:
    PathLike = str | os.PathLike[str]

Verdict = Literal["valid", "invalid", "unknown"]
VERDICTS: dict[int, Verdict] = {0: "valid", 1: "invalid", 2: "unknown"}


class HarnessError(Exception):
    """The harness gave no verdict: an argument is wrong, or the system did not start."""


@dataclass(frozen=True)
class Finding:
    """The result of an invariant of the system file."""

    name: str
    verdict: Verdict
    #: What is wrong, or how the invariant was evaluated.
    reason: str


@dataclass(frozen=True)
class Result:
    """A verdict, and where to find its evidence."""

    verdict: Verdict
    #: Why the verdict is not `valid`.
    reason: str | None
    #: The report for a browser, if there is one.
    page: Path | None
    #: The command that repeats a run.
    repeat: str | None
    #: All that `--json` prints about it.
    report: dict[str, Any] = field(repr=False)
    #: The result of each invariant of a run.
    invariants: tuple[Finding, ...] = ()

    def assert_valid(self) -> None:
        """Fails for `unknown`, too: such a run has shown nothing."""
        __tracebackhide__ = True
        self._expect(self.verdict == "valid", "valid")

    def assert_invalid(self, because: str = "") -> None:
        """Shows that a test can fail. `because` is a part of the reason, such as the name of an invariant."""
        __tracebackhide__ = True
        # The reason names only the first invariant that is violated.
        violated = [finding for finding in self.invariants if finding.verdict == "invalid"]
        reasons = [self.reason or "", *(f'"{finding.name}": {finding.reason}' for finding in violated)]
        holds = self.verdict == "invalid" and any(because in reason for reason in reasons)
        self._expect(holds, f"invalid because of {because!r}" if because else "invalid")

    def _expect(self, holds: bool, expected: str) -> None:
        __tracebackhide__ = True
        if not holds:
            facts = {"reason": self.reason, "page": self.page, "repeat": self.repeat}
            lines = [f"{name}: {fact}" for name, fact in facts.items() if fact]
            raise AssertionError("\n".join([f"expected {expected}, but the verdict is {self.verdict}", *lines]))


class _Arguments:
    """The words of a command. They are not in its `repr`."""

    def __init__(self, command: str, flags: Mapping[str, object], rest: Sequence[PathLike] = ()) -> None:
        self.words = [command, "--json", *_words_of(flags), *(["--", *rest] if rest else [])]


@dataclass(frozen=True)
class Harness:
    """The program. Each keyword argument of its methods is a flag: `time_limit=20` is `--time-limit 20`.

    `True` gives a flag without a value, `False` and `None` leave it out, a list is joined by commas, and a
    dictionary repeats the flag for each `NAME=VALUE`.
    """

    #: By default, the program of this Python environment, or else the one in `PATH`.
    program: PathLike | None = None
    #: The folder for the folders of runs.
    out: PathLike | None = None

    def run(self, system: PathLike, **flags: object) -> Result:
        """Tests a system of `harness list`, or that of a system file."""
        __tracebackhide__ = True
        # A URL or a flag may have a password, and tracebacks show the variables of each frame.
        arguments = _Arguments("run", {"system": system, "out": self.out, **flags})
        is_one_run = "seeds" not in flags and "check" not in flags
        del system, flags
        if not is_one_run:
            raise TypeError("a result is about one whole run: use `seed` in place of `seeds`, and omit `check`")
        return _result_in_folder(*self._call(arguments))

    def check(self, history: PathLike, **flags: object) -> Result:
        """Checks a history file, or the folder of a run. `html=PATH` also writes a page."""
        __tracebackhide__ = True
        verdict, report = self._call(_Arguments("check", flags, [history]))
        [file] = report["files"]
        page = Path(str(flags["html"])).absolute() if flags.get("html") else None
        # The reason comes from the checker, from the run, or from a limit of the search.
        reasons = [file.get("witness", {}).get("sentence"), file.get("run", {}).get("reason"), file.get("reason")]
        return Result(verdict, next(filter(None, reasons), file.get("why")), page, None, file)

    def crash(self, program: Sequence[PathLike], *, check: str, **flags: object) -> Result:
        """Runs the shell command `check` on each state that a power failure during `program` can leave."""
        __tracebackhide__ = True
        if isinstance(program, str):
            raise TypeError('`program` is a list of words, such as ["./save.py", "{data}"]')
        return _result_in_folder(*self._call(_Arguments("crash", {"check": check, "out": self.out, **flags}, program)))

    def _call(self, arguments: _Arguments) -> tuple[Verdict, dict[str, Any]]:
        __tracebackhide__ = True
        with _start(self.program or _installed_program(), arguments) as process:
            try:
                output, _ = process.communicate()
            except BaseException:
                # After SIGTERM, the harness heals its faults and stops its nodes.
                process.terminate()
                process.communicate()
                raise
        try:
            report = json.loads(output)
        except ValueError:
            report = {}
        if process.returncode not in VERDICTS or "verdict" not in report:
            why = report.get("error") or report.get("left")
            raise HarnessError(why or f"the harness ended with the code {process.returncode}")
        return VERDICTS[process.returncode], report


class _Process(subprocess.Popen[str]):
    """A process whose `repr` does not show its command line."""

    def __repr__(self) -> str:
        return f"<harness, process {self.pid}>"


def _start(program: PathLike, arguments: _Arguments) -> subprocess.Popen[str]:
    try:
        # `python3` in a system file should be this Python, even if its environment is not activated.
        return _Process(
            [program, *arguments.words], stdout=subprocess.PIPE, text=True, env={**os.environ, "PATH": _search_path()}
        )
    except (OSError, ValueError) as error:
        # The frames of `subprocess` have the command line and the environment.
        raise error.with_traceback(None) from None


def _result_in_folder(verdict: Verdict, report: dict[str, Any]) -> Result:
    page = Path(report["folder"], "report.html").absolute()
    invariants = (Finding(found["name"], found["verdict"], found["reason"]) for found in report.get("invariants", []))
    repeat = report.get("commands", {}).get("repeat")
    return Result(verdict, report.get("reason"), page, repeat, report, tuple(invariants))


def _search_path() -> str:
    return os.pathsep.join([sysconfig.get_path("scripts"), *os.get_exec_path()])


def _installed_program() -> str:
    program = shutil.which("harness", path=_search_path())
    if program is None:
        raise HarnessError("the program `harness` is neither in this Python environment nor in PATH")
    return program


def _words_of(flags: Mapping[str, object]) -> Iterator[str]:
    for name, value in flags.items():
        flag = "--" + name.replace("_", "-")
        if value is True:
            yield flag
        elif isinstance(value, Mapping):
            yield from (f"{flag}={key}={setting}" for key, setting in value.items())
        elif isinstance(value, (list, tuple)):
            yield f"{flag}={','.join(map(str, value))}"
        elif value is not False and value is not None:
            yield f"{flag}={value}"


run = Harness().run
check = Harness().check
crash = Harness().crash
