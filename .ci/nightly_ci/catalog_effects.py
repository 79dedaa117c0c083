"""Checks that the maintenance commands and `vary` settings of the catalog have an effect on the real software.

A command can succeed without doing anything, and a short run may never reach a setting's threshold. Each system
therefore runs twice: once with all of its settings, and once with all of its commands. The second run is also the
control for the settings. `catalog-effects.toml` describes the fields.
"""

import json
import re
import shutil
import tomllib
from collections.abc import Mapping
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from .checks import DEFAULT_ATTEMPTS, Check, Result, Status
from .shell import Output, Shell

# These keys of `vary` are flags of the harness, and not settings of the server.
HARNESS_FLAGS = ("nodes", "workload")
SECONDS_PER_COMMAND = 3


@dataclass(frozen=True)
class Effects:
    system: str
    evidence: Mapping[str, str]
    flags: str = ""
    seconds: int = 5
    steps: str = ""
    nodes: str | list[str] = "leader"
    probe: str = ""

    def check(self, shell: Shell, directory: Path, path: str) -> Check:
        return Check(self.system, lambda: self.attempt(shell, directory / self.system, path), DEFAULT_ATTEMPTS)

    def attempt(self, shell: Shell, directory: Path, path: str) -> Result:
        shutil.rmtree(directory, ignore_errors=True)
        directory.mkdir(parents=True)
        output = shell.run(f"harness init {self.system} system", directory, {"PATH": path})
        if output.code != 0:
            return Result(Status.FAILED, f"exit code {output.code}", output.log)
        file = directory / "system/system.toml"
        description = tomllib.loads(file.read_text())
        settings = first_settings(description)
        commands = maintenance_commands(description)
        if unlisted := {*settings, *commands} ^ set(self.evidence):
            return Result(Status.FAILED, f"the system file and the evidence differ in {sorted(unlisted)}")

        # The probe needs a node's placeholders and network, so it runs as one more maintenance command.
        if self.probe:
            (directory / "system/probe.sh").write_text(self.probe)
            file.write_text(file.read_text().replace("maintenance]\n", 'maintenance]\nprobe = ["sh", "probe.sh"]\n'))

        overrides = " ".join(f"--set={name}={value}" for name, value in settings.items())
        runs = [("settings", overrides, [], {*settings}), ("commands", "", commands, {*commands})]
        for name, flags, scheduled, expected in runs:
            (directory / f"{name}.toml").write_text(self.schedule(scheduled))
            flags += f" --schedule {name}.toml --time-limit {self.start_of(len(scheduled) + 1)} --keep always"
            command = f"harness run --system system/system.toml --out {name} {self.flags} {flags}"
            output = shell.run(command, directory, {"PATH": path})
            # Nothing but a setting may cause its evidence. A setting can cause that of a command, such as a checkpoint.
            if result := self.judge(output, directory / name / "latest", expected, {*settings} - expected):
                return result
        return Result(Status.PASSED)

    def start_of(self, index: int) -> int:
        """Returns the second at which a run's command with this index starts."""
        return self.seconds + SECONDS_PER_COMMAND * index

    def schedule(self, commands: list[str]) -> str:
        lines = [self.steps or ("" if commands or self.probe else "step = []")]
        for index, command in enumerate([*commands, "probe"] if self.probe else commands):
            lines += ["[[step]]", f'at = "{self.start_of(index)}s"', 'lasting = "1s"', 'fault = "maintenance"']
            lines += [f"nodes = {json.dumps(self.nodes)}", f'command = "{command}"']
        return "\n".join(lines)

    def judge(self, output: Output, run: Path, expected: set[str], unexpected: set[str]) -> Result | None:
        """Returns the result of the check if this run fails it."""
        if not (run / "results.json").exists():
            return Result(Status.FAILED, f"exit code {output.code} without a result", output.log)
        text = observations(run)
        found = {name for name, pattern in self.evidence.items() if re.search(pattern, text, re.MULTILINE)}
        if missing := expected - found:
            return Result(Status.UNLUCKY, f"no evidence for {sorted(missing)}", output.log)
        if spurious := unexpected & found:
            return Result(Status.UNLUCKY, f"the evidence appears even without {sorted(spurious)}", output.log)
        return None


def first_settings(description: dict[str, Any]) -> dict[str, Any]:
    """Returns the first value of each server setting in a system file's `vary`."""
    settings = {}
    for group in description.get("vary", []):
        for name, values in group.items():
            if name not in HARNESS_FLAGS:
                settings[name] = values[0] if isinstance(values, list) else values
    return settings


def maintenance_commands(description: dict[str, Any]) -> list[str]:
    tables = [description, *description.get("role", {}).values()]
    return [name for table in tables for name in table.get("maintenance", {})]


def observations(run: Path) -> str:
    """Returns the output of a run's nodes and maintenance commands, and the path and size of each node's files."""
    outputs = [run / "nodes.log", *sorted(run.glob("nodes/*/maintenance.*"))]
    lines = [file.read_text(errors="replace") for file in outputs]
    files = [file for file in sorted(run.glob("nodes/*/data/**/*")) if file.is_file()]
    lines += [f"{file.relative_to(run)} {file.stat().st_size}" for file in files]
    return "\n".join(lines)


def load(root: Path) -> list[Effects]:
    effects = []
    for table in tomllib.loads((root / ".ci/catalog-effects.toml").read_text())["effects"]:
        systems = table.pop("systems")
        effects += [Effects(system, **table) for system in systems]
    return effects
