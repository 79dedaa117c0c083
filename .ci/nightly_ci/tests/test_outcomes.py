"""The output of Rust tests decides between a pass, a failure, bad luck and a skip."""

import unittest

from ..checks import Status
from ..outcomes import judge_command, judge_suite, judge_test
from ..shell import Output


def panic(message):
    return f"\nthread 'runs::a' (71) panicked at tests/a.rs:3:5:\n{message}\n"


def passing(**outputs):
    sections = "".join(f"---- {name} stdout ----\n{text}\n\n" for name, text in outputs.items())
    return Output(0, f"{sections}test result: ok. {len(outputs)} passed; 0 failed;\n", "")


class Outcomes(unittest.TestCase):
    def test_only_a_panic_that_starts_with_bad_luck_is_retried(self):
        missed = panic("bad luck: no race")
        cases = [
            (101, missed, Status.UNLUCKY),
            (101, panic("the output has the secret"), Status.FAILED),
            (101, panic("false alarm: see below\nbad luck: no race"), Status.FAILED),
            (101, missed + panic("a socket was left behind"), Status.FAILED),
            (101, "bad luck: printed without a panic", Status.FAILED),
            (124, missed, Status.FAILED),
        ]
        for code, text, status in cases:
            self.assertIs(judge_test(Output(code, text, "")).status, status, text)

    def test_caught_panic_does_not_fail_a_test(self):
        self.assertIs(judge_test(passing(a=panic("false alarm: provoked"))).status, Status.PASSED)

    def test_filter_that_matches_no_test_fails(self):
        self.assertIs(judge_test(passing()).status, Status.FAILED)

    def test_suite_must_run_a_test(self) -> None:
        self.assertIs(judge_suite(passing()).status, Status.FAILED)
        self.assertIs(judge_suite(passing(a="")).status, Status.PASSED)
        self.assertIs(judge_suite(Output(0, "", "Ran 0 tests in 0.000s")).status, Status.FAILED)
        self.assertIs(judge_suite(Output(0, "", "Ran 1 test in 9.000s")).status, Status.PASSED)

    def test_unsupported_architecture_is_not_a_pass(self) -> None:
        self.assertIs(judge_command(Output(0, "not run: it needs x86-64", "")).status, Status.FAILED)

    def test_every_skipped_test_is_named(self):
        result = judge_command(passing(a="containers were not tested", b="", c="skipped: its registry is unreachable"))
        self.assertIs(result.status, Status.SKIPPED)
        self.assertEqual(result.detail, "a: containers were not tested\nc: skipped: its registry is unreachable")

    def test_missing_program_fails(self):
        result = judge_command(passing(a="containers were not tested", b="skipped: etcd is not installed"))
        self.assertIs(result.status, Status.FAILED)
