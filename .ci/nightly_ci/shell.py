"""Runs commands with a deadline, and keeps their output."""

import itertools
import os
import shlex
import subprocess
import time
from collections.abc import Mapping
from dataclasses import dataclass
from pathlib import Path

from .checks import SetupError

# Only a hang takes this long. `timeout` starts a process group, and passes signals on to all of it.
DEADLINE = ["timeout", "--verbose", "--kill-after=30s", "90m"]
POLL_SECONDS = 0.02


class StoppedError(Exception):
    """The run is stopping, so the command's exit code says nothing about its check."""


@dataclass(frozen=True)
class Output:
    code: int
    stdout: str
    stderr: str
    log: Path | None = None

    @property
    def text(self) -> str:
        return f"{self.stderr}\n{self.stdout}"


def quote(path: Path) -> str:
    return shlex.quote(str(path))


def path_with(*directories: Path) -> str:
    """Returns a value for PATH that starts with these directories."""
    return os.pathsep.join([*map(str, directories), os.environ["PATH"]])


class Shell:
    """Runs commands from any number of threads."""

    def __init__(self, root: Path, logs: Path) -> None:
        self._root = root
        self._logs = logs
        self._log_numbers = itertools.count(1)
        self._is_stopped = False

    def stop(self) -> None:
        """Terminates the running commands, and rejects new ones. It takes no lock, so a signal handler can call it."""
        self._is_stopped = True

    def raise_if_stopped(self) -> None:
        if self._is_stopped:
            raise StoppedError

    def run(self, command: str, cwd: Path | None = None, env: Mapping[str, str] | None = None) -> Output:
        """Runs a command. NNNN.log gets the command and its standard error, and NNNN.out its standard output."""
        self.raise_if_stopped()
        env = env or {}
        log = self._logs / f"{next(self._log_numbers):04}.log"
        out = log.with_suffix(".out")
        assignments = [f"{name}={shlex.quote(value)}" for name, value in env.items()]
        heading = " ".join(["$", *assignments, command]) + "\n"
        log.write_text(heading)

        # A pipe would stay open for as long as any leaked child process lives, so the output goes to files.
        with log.open("a") as stderr, out.open("a") as stdout:
            process = subprocess.Popen(
                DEADLINE + shlex.split(command),
                cwd=cwd or self._root,
                env={**os.environ, **env},
                stdin=subprocess.DEVNULL,
                stdout=stdout,
                stderr=stderr,
            )
        while process.poll() is None and not self._is_stopped:
            time.sleep(POLL_SECONDS)
        if self._is_stopped:
            process.terminate()
            process.wait()
            raise StoppedError
        errors = log.read_text(errors="replace").removeprefix(heading)
        return Output(process.returncode, out.read_text(errors="replace"), errors, log)

    def require(self, command: str, cwd: Path | None = None) -> str:
        """Runs a setup command that must succeed, and returns its standard output."""
        output = self.run(command, cwd)
        if output.code != 0:
            last_lines = (output.stderr or output.stdout).splitlines()[-5:]
            raise SetupError("\n".join([f"`{command}` failed; see {output.log}", *last_lines]))
        return output.stdout
