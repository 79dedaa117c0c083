"""Nightly CI for the repository in the working directory, whose checks follow scripts.

Each attempt of the check NAME removes the first word from the file NAME.script, and acts on it.
"""

import os
import sys
from pathlib import Path

from ..checks import Check, Result, Status
from ..context import Part
from ..installs import install_once
from ..main import main
from ..outcomes import judge_command

COMMANDS = {
    "pass": "true",
    "fail": "false",
    "skip": "echo containers were not tested",
    "compare": "sh -c '! printenv UPDATE_GOLDENFILES'",
    "edit": "sh -c 'echo more >>tracked'",
    "interrupt": f"sh -c 'kill -TERM {os.getpid()}; exec sleep 300'",
    "kill": f"sh -c 'kill -KILL {os.getpid()}'",
}


def scripted(context):
    def install(directory):
        directory.mkdir(parents=True)
        context.shell.require("test ! -e mistyped")

    def attempt(script):
        word, *rest = script.read_text().split()
        script.write_text(" ".join(rest))
        if word == "unlucky":
            return Result(Status.UNLUCKY, "no race")
        return judge_command(context.shell.run(COMMANDS[word]))

    install_once(context, "package", install)
    for script in sorted(context.root.glob("*.script")):
        yield Check(script.stem, lambda script=script: attempt(script), max_attempts=3)


if __name__ == "__main__":
    sys.exit(main([Part(scripted)], lambda _: None, Path.cwd()))
