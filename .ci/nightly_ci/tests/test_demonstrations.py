"""A demonstration passes only with the finding that it names."""

import json
import unittest

from ..checks import SetupError, Status
from ..demonstrations import EXIT_CODES, Demonstration, parse
from ..main import ROOT
from ..shell import Output

LOSS = Demonstration("harness run", finds=["history: lost write"], also=["history: stale read"])
VALID = Demonstration("harness run", valid=True)


def output(verdict, *names, doubts=(), **keys):
    findings = [{"name": name, "sentence": "a deletion is missing"} for name in names]
    report = {"verdict": verdict, "findings": findings, "doubts": [{"kind": kind} for kind in doubts], **keys}
    return Output(EXIT_CODES[verdict], json.dumps(report), "")


class Demonstrations(unittest.TestCase):
    def expect(self, status, demonstration, *outputs):
        for given in outputs:
            self.assertIs(demonstration.judge(given).status, status, f"{demonstration}\n{given}")

    def test_every_listed_demonstration_rejects_true_false_and_a_different_bug(self):
        impostors = [Output(0, "", ""), Output(1, "", ""), output("invalid"), output("invalid", "history: other")]
        for demonstration in parse((ROOT / ".ci/demonstrations.toml").read_text()):
            self.expect(Status.FAILED, demonstration, *impostors)

    def test_expected_finding_passes_with_its_side_effects(self):
        self.expect(Status.PASSED, LOSS, output("invalid", "history: stale read", "history: lost write"))

    def test_expected_finding_does_not_hide_another(self):
        self.expect(Status.FAILED, LOSS, output("invalid", "history: lost write", "crash: SIGSEGV"))

    def test_miss_or_side_effect_alone_is_bad_luck(self):
        self.expect(Status.UNLUCKY, LOSS, output("valid"), output("invalid", "history: stale read"))

    def test_side_effect_that_leaves_the_verdict_unknown_is_bad_luck(self) -> None:
        crash = Demonstration("harness run", finds=["crash: *"], also=["the cluster did not recover"])
        self.expect(Status.UNLUCKY, crash, output("unknown", "the cluster did not recover", doubts=["undecided"]))

    def test_valid_verdict_with_a_finding_is_final(self) -> None:
        self.expect(Status.FAILED, LOSS, output("valid", "history: lost write"))

    def test_bug_in_the_harness_is_final(self) -> None:
        self.expect(Status.FAILED, LOSS, output("invalid", "history: lost write", harness_failure="a disk panicked"))
        disagreement = {"kind": "undecided", "name": "the final check did not confirm a violation"}
        report = {"verdict": "unknown", "doubts": [{"kind": "inconclusive"}, disagreement]}
        self.expect(Status.FAILED, LOSS, Output(EXIT_CODES["unknown"], json.dumps(report), ""))

    def test_unknown_is_bad_luck_only_if_the_run_tested_too_little(self):
        for demonstration in [LOSS, VALID]:
            self.expect(Status.UNLUCKY, demonstration, output("unknown", doubts=["inconclusive"]))
            self.expect(Status.FAILED, demonstration, output("unknown", doubts=["undecided"]))
            self.expect(Status.FAILED, demonstration, output("unknown", "crash: SIGSEGV", doubts=["inconclusive"]))
            self.expect(Status.FAILED, demonstration, output("unknown"))

    def test_further_doubt_is_final_only_for_a_correct_system(self):
        doubtful = output("unknown", doubts=["inconclusive", "undecided"])
        self.expect(Status.FAILED, VALID, doubtful)
        self.expect(Status.UNLUCKY, LOSS, doubtful)

    def test_valid_run_needs_exit_code_zero_and_no_crash(self):
        self.expect(Status.PASSED, VALID, output("valid"))
        self.expect(Status.FAILED, VALID, Output(101, output("valid").stdout, ""))
        self.expect(Status.FAILED, VALID, output("valid", failings={"ended": ["n1"]}))

    def test_sentence_distinguishes_bugs_with_the_same_name(self):
        found = output("invalid", "history: watch")
        self.expect(Status.PASSED, Demonstration("run", finds=["history: watch"], mentions="deletion"), found)
        self.expect(Status.FAILED, Demonstration("run", finds=["history: watch"], mentions="progress"), found)

    def test_findings_of_crash_and_check_are_read(self):
        crash = output("invalid", crash_points={}, failures=[{"message": "lost 3 rows"}])
        check = output("invalid", files=[{"diagnosis": {"anomalies": ["lost write"]}}])
        self.expect(Status.PASSED, Demonstration("harness", finds=["lost *"]), crash, check)

    def test_script_needs_its_line_and_its_exit_code(self):
        script = Demonstration("script", prints="write skew")
        self.expect(Status.PASSED, script, Output(1, "T1 commits\nwrite skew\n", ""))
        self.expect(Status.FAILED, script, Output(255, "write skew\n", ""), Output(1, "no write skew\n", ""))

    def test_entry_without_one_clear_expectation_is_rejected(self):
        for keys in ["", "finds = []", "finds = 'lost *'", "find = ['lost']", "valid = true\nfinds = ['lost']"]:
            with self.subTest(keys), self.assertRaises(SetupError):
                parse(f"[[demonstration]]\ncommand = 'harness run'\n{keys}")
