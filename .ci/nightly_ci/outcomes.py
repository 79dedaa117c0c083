"""Decides whether a command passed, from its exit code and the lines that our tests print."""

import re

from .checks import Result, Status
from .shell import Output

SKIP = re.compile(r"skipped: |not run: |containers were not tested")
# Nightly CI installs everything else that the tests need, so any other skip is a failure.
UNAVOIDABLE_SKIP = re.compile(r"containers were not tested|its registry is unreachable$")
TEST_HEADING = re.compile(r"---- (\S+) stdout ----")
PANIC_MESSAGE = re.compile(r"^thread .* panicked at .*:\n(.*)", re.MULTILINE)
FAILED_TEST = re.compile(r"^test \S+ .*\.\.\. FAILED$", re.MULTILINE)
# The summary of Rust's or Python's test runner, if it ran at least one test.
TESTS_RAN = re.compile(r"^(test result: ok\. [1-9]\d* passed;|Ran [1-9]\d* tests? in )", re.MULTILINE)
PANIC_EXIT_CODE = 101


def judge_command(output: Output) -> Result:
    """Judges a command that must succeed without skipping a test."""
    skips = _skips(output.stdout) + _skips(output.stderr)
    if output.code != 0:
        lines = [f"exit code {output.code}", *FAILED_TEST.findall(output.stdout), *skips]
        return Result(Status.FAILED, "\n".join(lines), output.log)
    if skips:
        is_unavoidable = all(UNAVOIDABLE_SKIP.search(skip) for skip in skips)
        return Result(Status.SKIPPED if is_unavoidable else Status.FAILED, "\n".join(skips), output.log)
    return Result(Status.PASSED, log=output.log)


def judge_suite(output: Output) -> Result:
    """Judges `cargo test` or `unittest`, which can also exit with 0 if they find no tests."""
    if output.code == 0 and not TESTS_RAN.search(output.text):
        return Result(Status.FAILED, "no test ran", output.log)
    return judge_command(output)


def judge_test(output: Output) -> Result:
    """Judges a process that ran a single Rust test."""
    panics = PANIC_MESSAGE.findall(output.text)
    if output.code == PANIC_EXIT_CODE and panics:
        # Bad luck in one thread doesn't make up for a failed assertion in another.
        is_unlucky = all(message.startswith("bad luck: ") for message in panics)
        return Result(Status.UNLUCKY if is_unlucky else Status.FAILED, "\n".join(panics), output.log)
    # A filter that matches nothing also exits with 0.
    if output.code == 0 and "test result: ok. 1 passed;" not in output.stdout:
        return Result(Status.FAILED, "the test did not run", output.log)
    return judge_command(output)


def _skips(text: str) -> list[str]:
    """Returns the lines that report a skip, each with the name of its test if the output has one."""
    skips = []
    prefix = ""
    for line in text.splitlines():
        if heading := TEST_HEADING.fullmatch(line):
            prefix = f"{heading[1]}: "
        elif line.startswith("test result: "):
            prefix = ""
        elif SKIP.match(line):
            skips.append(prefix + line)
    return skips
