"""Runs a command of the manual, and compares what it finds with what the manual claims.

An exit code proves nothing by itself: `false` exits with 1, and so does a false alarm. A demonstration must therefore
report the expected finding, and no finding that isn't listed for it. `demonstrations.toml` describes the fields.
"""

import json
import tomllib
from collections.abc import Sequence
from dataclasses import dataclass, replace
from fnmatch import fnmatchcase
from pathlib import Path
from typing import Any

from .checks import DEFAULT_ATTEMPTS, Check, Result, SetupError, Status, excluded
from .shell import Output, Shell

EXIT_CODES = {"valid": 0, "invalid": 1, "unknown": 2}
# These doubts are bugs in the harness, whatever the system under test did.
HARNESS_BUGS = ("the harness has failed", "the final check did not confirm a violation")


@dataclass(frozen=True)
class Finding:
    name: str
    sentence: str = ""

    def matches(self, patterns: Sequence[str]) -> bool:
        return any(fnmatchcase(self.name, pattern) for pattern in patterns)

    def __str__(self) -> str:
        return f"{self.name} ({self.sentence})" if self.sentence else self.name


@dataclass(frozen=True)
class Demonstration:
    command: str
    valid: bool = False
    finds: Sequence[str] = ()
    mentions: str = ""
    also: Sequence[str] = ()
    prints: str = ""
    exit_code: int = EXIT_CODES["invalid"]
    unavailable: str = ""
    attempts: int = DEFAULT_ATTEMPTS

    def __post_init__(self) -> None:
        if sum(map(bool, [self.valid, self.finds, self.prints, self.unavailable])) != 1:
            raise SetupError(f"`{self.command}` needs exactly one of `valid`, `finds`, `prints` and `unavailable`")
        # Each character of a string would be a pattern, and `*` matches everything.
        if isinstance(self.finds, str) or isinstance(self.also, str):
            raise SetupError(f"`finds` and `also` of `{self.command}` must be lists")

    def check(self, shell: Shell, directory: Path, path: str) -> Check:
        if self.unavailable:
            return excluded(self.command, self.unavailable)

        def attempt() -> Result:
            # The arguments after `--` belong to the program under test.
            flags, separator, program = self.command.partition(" -- ")
            command = self.command if self.prints else f"{flags} --json{separator}{program}"
            output = shell.run(command, directory, {"PATH": path})
            return replace(self.judge(output), log=output.log)

        return Check(self.command, attempt, self.attempts)

    def judge(self, output: Output) -> Result:
        if self.prints:
            if output.code == self.exit_code and self.prints in output.stdout.splitlines():
                return Result(Status.PASSED)
            return Result(Status.FAILED, f"expected exit code {self.exit_code} and the line `{self.prints}`")

        try:
            report = json.loads(output.stdout)
            code = EXIT_CODES[report["verdict"]]
        except (json.JSONDecodeError, KeyError, TypeError):
            return Result(Status.FAILED, f"exit code {output.code} without a verdict")
        if code != output.code:
            return Result(Status.FAILED, f"exit code {output.code} with the verdict {report['verdict']}")
        if problem := _harness_bug(report):
            return Result(Status.FAILED, problem)
        return self._judge_valid(report) if self.valid else self._judge_invalid(report)

    def _judge_valid(self, report: dict[str, Any]) -> Result:
        if report["verdict"] == "invalid":
            return Result(Status.FAILED, "the verdict is invalid")
        if problems := report.get("failings", {}).get("ended") or _findings(report):
            return Result(Status.FAILED, f"unexpected finding: {problems[0]}")
        return Result(Status.PASSED) if report["verdict"] == "valid" else self._judge_unknown(report)

    def _judge_invalid(self, report: dict[str, Any]) -> Result:
        findings = _findings(report)
        expected = [found for found in findings if found.matches(self.finds) and self.mentions in found.sentence]
        unexpected = [found for found in findings if found not in expected and not found.matches(self.also)]
        if unexpected:
            return Result(Status.FAILED, "\n".join(f"unexpected finding: {found}" for found in unexpected))
        if report["verdict"] == "valid":
            if findings:
                return Result(Status.FAILED, f"the verdict is valid despite the finding {findings[0]}")
            return Result(Status.UNLUCKY, "the bug did not appear")
        # A side effect such as a failed restart makes the verdict unknown instead of invalid.
        if findings and not expected:
            return Result(Status.UNLUCKY, f"the run found only {findings[0]}")
        if report["verdict"] == "unknown":
            return self._judge_unknown(report)
        if expected:
            return Result(Status.PASSED)
        return Result(Status.FAILED, "the verdict is invalid, but there is no finding")

    def _judge_unknown(self, report: dict[str, Any]) -> Result:
        # The doubts of a search or a sweep are plain sentences, and have no kind.
        kinds = {doubt["kind"] if isinstance(doubt, dict) else None for doubt in report.get("doubts", [])}
        # A run that tested too little often has further doubts, such as an operation that never succeeded. Those may
        # hide a bug, so they are final for a system that we claim to be correct.
        is_unlucky = kinds == {"inconclusive"} if self.valid else "inconclusive" in kinds
        detail = f"the verdict is unknown: {report.get('reason') or report.get('doubts')}"
        return Result(Status.UNLUCKY if is_unlucky else Status.FAILED, detail)


def parse(text: str) -> list[Demonstration]:
    try:
        return [Demonstration(**entry) for entry in tomllib.loads(text)["demonstration"]]
    except (tomllib.TOMLDecodeError, TypeError) as error:
        raise SetupError(f"demonstrations.toml: {error}") from error


def _harness_bug(report: dict[str, Any]) -> str | None:
    """Describes a failure of the harness itself, if the report has one."""
    if failure := report.get("harness_failure"):
        return f"the harness has failed: {failure}"
    names = [doubt.get("name") for doubt in report.get("doubts", []) if isinstance(doubt, dict)]
    return next((bug for bug in HARNESS_BUGS if bug in names), None)


def _findings(report: dict[str, Any]) -> list[Finding]:
    """Returns the findings in the output of `harness crash`, `check`, `run` or `search`."""
    if "crash_points" in report:
        return [Finding(failure["message"]) for failure in report["failures"]]
    if "files" in report:
        diagnoses = [file["diagnosis"] for file in report["files"] if file.get("diagnosis")]
        return [Finding(name) for diagnosis in diagnoses for name in diagnosis["anomalies"]]
    return [Finding(finding["name"], finding["sentence"]) for finding in report.get("findings", [])]
