"""Follows the README's table of ideas as a reader would, and prints a transcript.

The commands use the servers' default ports, so run this in a new network namespace, where they can't reach a real
Redis. The working directory needs README.md and the files that the table names.
"""

import os
import re
import subprocess
import sys
import tempfile
import time
from contextlib import ExitStack, closing
from pathlib import Path

from . import ideas
from .shell import POLL_SECONDS

# Only a step that has failed takes this long.
TIMEOUT_SECONDS = 90


class StepError(Exception):
    """A step didn't do what the README says."""


class Program:
    """A shell command whose output is checked piece by piece."""

    def __init__(self, command: str, log: Path) -> None:
        self._log = log
        self._checked = 0
        # Without FAKETTY, redis-cli prints invalidations only to a terminal.
        env = {**os.environ, "FAKETTY": "1"}
        with log.open("w") as output:
            self._process = subprocess.Popen(
                command, shell=True, env=env, stdin=subprocess.PIPE, stdout=output, stderr=output, bufsize=0
            )

    def type(self, line: str) -> None:
        assert self._process.stdin
        self._process.stdin.write(f"{line}\n".encode())

    def expect(self, pattern: str) -> None:
        """Waits until the output after the previous match contains the pattern."""
        deadline = time.monotonic() + TIMEOUT_SECONDS
        while True:
            # Check for an exit before reading, so that the program's last output isn't missed.
            is_last_read = self._process.poll() is not None or time.monotonic() > deadline
            output = self._unchecked_output()
            if match := re.search(pattern, output, re.DOTALL):
                print(output[: match.end()].strip("\n"))
                self._checked += match.end()
                return
            if is_last_read:
                raise StepError(f"expected `{pattern}` in this output:\n{output}")
            time.sleep(POLL_SECONDS)

    def expect_success(self) -> None:
        code = self._process.wait(TIMEOUT_SECONDS)
        if code != 0:
            raise StepError(f"exit code {code} after this output:\n{self._unchecked_output()}")

    def close(self) -> None:
        # SIGTERM lets a cluster delete its temporary directory.
        self._process.terminate()
        self._process.communicate(timeout=TIMEOUT_SECONDS)

    def _unchecked_output(self) -> str:
        return self._log.read_text(errors="replace")[self._checked :]


def follow(steps: list[ideas.Step]) -> None:
    with tempfile.TemporaryDirectory() as logs, ExitStack() as running:
        program = None
        for number, step in enumerate(steps):
            if step.expected is None:
                continue
            print(">" if step.is_typed else "$", step.text, flush=True)

            if step.is_typed:
                assert program, "the first step must start a program"
                program.type(step.text)
                must_exit = step.text == "quit"
            else:
                # With `exec`, the signal that stops a server goes to the server instead of its shell.
                command = f"exec {step.text}" if step.keeps_running else step.text
                program = Program(command, Path(logs, f"{number}.log"))
                running.enter_context(closing(program))
                must_exit = not step.keeps_running

            if must_exit:
                program.expect_success()
            program.expect(step.expected)


if __name__ == "__main__":
    # The loopback interface of a new network namespace starts out down.
    subprocess.run(["ip", "link", "set", "lo", "up"], check=True)
    try:
        follow(ideas.parse(Path("README.md").read_text()))
    except StepError as error:
        sys.exit(str(error))
