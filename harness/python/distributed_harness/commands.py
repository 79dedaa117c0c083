"""`harness run`, `search`, `check` and `crash` as functions."""

from __future__ import annotations

import json
import os
import shutil
import subprocess
import sysconfig
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from pathlib import Path
from typing import TYPE_CHECKING, Any, Literal

from .flags import CheckFlags, CrashFlags, RunFlags, SearchFlags, _words_of

# Python 3.9 has no `Unpack`, but type checkers bring their own `typing_extensions`.
if TYPE_CHECKING:
    from typing_extensions import Unpack

    PathLike = str | os.PathLike[str]

Verdict = Literal["valid", "invalid", "unknown"]
VERDICTS: dict[int, Verdict] = {0: "valid", 1: "invalid", 2: "unknown"}


class HarnessError(Exception):
    """The harness gave no verdict: an argument is wrong, or the system did not start."""


@dataclass(frozen=True)
class Finding:
    """The result of an invariant of the system file, or what a search has found."""

    name: str
    verdict: Verdict
    #: What is wrong, or how the invariant was evaluated.
    reason: str


@dataclass(frozen=True)
class Result:
    """A verdict, and where to find its evidence. It is true only if the verdict is `valid`."""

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

    def __bool__(self) -> bool:
        return self.verdict == "valid"

    @property
    def runs(self) -> tuple[Result, ...]:
        """The result of each seed, if `run` got `seeds`."""
        runs = self.report.get("runs") if "series" in self.report else None
        return tuple(_result_in_folder(run["verdict"], run) for run in runs or ())

    @property
    def findings(self) -> tuple[Finding, ...]:
        """Each kind of failure that `search` has found."""
        findings = self.report.get("findings") if "series" in self.report else None
        return tuple(Finding(found["name"], "invalid", found["sentence"]) for found in findings or ())

    def assert_valid(self) -> None:
        """Fails for `unknown`, too: such a run has shown nothing."""
        __tracebackhide__ = True
        self._expect(self.verdict == "valid", "valid")

    def assert_invalid(self, because: str = "") -> None:
        """Shows that a test can fail. `because` is a part of the reason, such as the name of an invariant."""
        __tracebackhide__ = True
        # The reason names only the first invariant that is violated.
        findings = [*self.invariants, *self.findings, *(finding for run in self.runs for finding in run.invariants)]
        violated = [finding for finding in findings if finding.verdict == "invalid"]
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
        flags = dict(flags)
        self.variables: Any = flags.pop("env", None) or {}
        self.words = [command, "--json", *_words_of(flags), *(["--", *rest] if rest else [])]


@dataclass(frozen=True)
class Harness:
    """The program. Each keyword argument of its methods is a flag: `time_limit=20` is `--time-limit 20`.

    `True` gives a flag without a value, `False` and `None` leave it out, a list is joined by commas, and a
    dictionary repeats the flag for each `NAME=VALUE`. A time may be a `timedelta`, and `seeds` a `range`.
    """

    #: By default, the program of this Python environment, or else the one in `PATH`.
    program: PathLike | None = None
    #: The folder for the folders of runs.
    out: PathLike | None = None

    def run(self, system: PathLike, **flags: Unpack[RunFlags]) -> Result:
        """Tests a system of `harness list`, or that of a system file. With `seeds`, each seed has a run."""
        __tracebackhide__ = True
        # A URL or a flag may have a password, and tracebacks show the variables of each frame.
        arguments = _Arguments("run", {"system": system, "out": self.out, **flags})
        has_verdict = "check" not in flags
        del system, flags
        if not has_verdict:
            raise TypeError("a result is about a whole run: omit `check`")
        verdict, report = self._call(arguments)
        return _result_of_series(verdict, report) if "series" in report else _result_in_folder(verdict, report)

    def search(self, system: PathLike, **flags: Unpack[SearchFlags]) -> Result:
        """Looks for bugs in many short runs, for the time `for_`, and reduces each finding."""
        __tracebackhide__ = True
        arguments = _Arguments("search", {"system": system, "out": self.out, **flags})
        del system, flags
        return _result_of_series(*self._call(arguments))

    def check(self, history: PathLike, **flags: Unpack[CheckFlags]) -> Result:
        """Checks a history file, or the folder of a run. `html=PATH` also writes a page."""
        __tracebackhide__ = True
        verdict, report = self._call(_Arguments("check", flags, [history]))
        [file] = report["files"]
        page = Path(str(flags["html"])).absolute() if flags.get("html") else None
        # The reason comes from the checker, from the run, or from a limit of the search.
        violation = file.get("witness", {}).get("sentence") if verdict == "invalid" else None
        reasons = [violation, file.get("run", {}).get("reason"), file.get("reason")]
        return Result(verdict, next(filter(None, reasons), file.get("why")), page, None, file)

    def crash(self, program: Sequence[PathLike], *, check: str, **flags: Unpack[CrashFlags]) -> Result:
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
    __tracebackhide__ = True
    try:
        # `python3` in a system file should be this Python, even if its environment is not activated.
        return _Process(
            [program, *arguments.words],
            stdout=subprocess.PIPE,
            text=True,
            env={**os.environ, "PATH": _search_path(), **arguments.variables},
        )
    except (OSError, ValueError) as error:
        # The frames of `subprocess` have the command line and the environment.
        raise error.with_traceback(None) from None


def _result_in_folder(verdict: Verdict, report: dict[str, Any]) -> Result:
    page = Path(report["folder"], "report.html").absolute()
    invariants = (Finding(found["name"], found["verdict"], found["reason"]) for found in report.get("invariants", []))
    repeat = report.get("commands", {}).get("repeat")
    return Result(verdict, report.get("reason"), page, repeat, report, tuple(invariants))


def _result_of_series(verdict: Verdict, report: dict[str, Any]) -> Result:
    """Its reason and its command are those of an example with the same verdict."""
    series = report["series"]
    groups = series["failures" if verdict == "invalid" else "unknown"].values()
    example: dict[str, Any] = next((group["smallest"] for group in groups if verdict != "valid"), {})
    reason = example.get("sentence") or "; ".join(series["doubts"]) or None
    page = Path(series["page"]).absolute() if series.get("page") else None
    return Result(verdict, reason, page, example.get("repeat"), report)


def _search_path() -> str:
    return os.pathsep.join([sysconfig.get_path("scripts"), *os.get_exec_path()])


def _installed_program() -> str:
    __tracebackhide__ = True
    program = shutil.which("harness", path=_search_path())
    if program is None:
        raise HarnessError("the program `harness` is neither in this Python environment nor in PATH")
    return program


run = Harness().run
search = Harness().search
check = Harness().check
crash = Harness().crash
