"""Counts the instructions of fixed workloads with callgrind. Unlike times, the counts don't depend on the load."""

import re
import shlex
import tomllib
from dataclasses import dataclass, field
from pathlib import Path

from .checks import Check, Result, Status
from .outcomes import judge_command
from .shell import Output, Shell, quote

BASELINES = ".ci/instruction-counts.toml"
TOLERANCE = 0.1
TOTAL = re.compile(r"^==\d+== Collected : (\d+)$", re.MULTILINE)


@dataclass(frozen=True)
class Workload:
    """An entry of the baselines file, which explains the fields."""

    name: str
    arguments: str
    instructions: int
    inside: list[str] = field(default_factory=list)

    def check(self, shell: Shell, harness: Path, directory: Path) -> Check:
        options = shlex.join(f"--toggle-collect={function}" for function in self.inside)
        profile = directory / f"{self.name}.callgrind"
        valgrind = f"valgrind --tool=callgrind --callgrind-out-file={profile.name}"
        command = f"{valgrind} {options} {quote(harness)} {self.arguments}"
        return Check(self.name, lambda: self.judge(shell.run(command, directory), profile))

    def judge(self, output: Output, profile: Path) -> Result:
        if output.code != 0:
            return judge_command(output)
        # callgrind doesn't report a name that matches no function.
        for function in self.inside:
            if f" {function}\n" not in profile.read_text():
                reason = f"`{function}` was not counted: it was renamed or inlined, or the program has no symbols"
                return Result(Status.FAILED, reason, output.log)
        count = sum(map(int, TOTAL.findall(output.stderr)))
        change = count / self.instructions - 1
        summary = f"{count:_} instructions ({change:+.1%})"
        if change >= TOLERANCE:
            return Result(Status.FAILED, f"{summary}; run `callgrind_annotate {profile}`", output.log)
        # An outdated baseline would hide the next regression.
        if change <= -TOLERANCE:
            return Result(Status.FAILED, f"{summary}; update {BASELINES}", output.log)
        return Result(Status.PASSED, summary, output.log)


def load(root: Path) -> list[Workload]:
    entries = tomllib.loads((root / BASELINES).read_text())
    return [Workload(name, **entry) for name, entry in entries.items()]
