"""Whole runs of nightly CI in a temporary repository: retries, resuming and exit codes."""

import os
import signal
import subprocess
import sys
import tempfile
import unittest
from pathlib import Path
from unittest import mock

from ..main import ROOT
from ..table import GREEN, INCOMPLETE, RED

# Without the user's variables, the runs can't touch the real repository or its ledger.
ENVIRONMENT = {"PATH": os.environ["PATH"], "PYTHONPATH": str(ROOT / ".ci")}


class Runs(unittest.TestCase):
    def setUp(self):
        self.root = Path(self.enterContext(tempfile.TemporaryDirectory()))
        (self.root / "tracked").touch()
        self.git("init")
        self.git("add tracked")
        self.git("commit -m first")

    def git(self, arguments):
        command = f"git -c user.name=test -c user.email=test@example.com {arguments}".split()
        subprocess.run(command, cwd=self.root, env=ENVIRONMENT, check=True, capture_output=True)

    def write_scripts(self, **scripts):
        for name, words in scripts.items():
            (self.root / f"{name}.script").write_text(words)

    def nightly(self, code, *flags):
        """Asserts the exit code of a run, and returns its table."""
        command = [sys.executable, "-B", "-m", "nightly_ci.tests.scripted_nightly", *flags]
        run = subprocess.run(
            command, cwd=self.root, env=ENVIRONMENT, capture_output=True, text=True, timeout=200, check=False
        )
        self.assertNotIn("Traceback", run.stderr)
        self.assertEqual(run.returncode, code, run.stdout + run.stderr)
        return run.stdout.partition("== results")[2]

    def test_one_failure_is_final_unless_the_user_asks_for_a_retry(self):
        self.write_scripts(a="fail pass", b="pass")
        self.assertIn("1 failed, 1 passed", self.nightly(RED))
        self.nightly(RED)
        self.assertIn("1 passed only with --retry-failed", self.nightly(GREEN, "--retry-failed"))

    def test_bad_luck_is_retried_and_listed(self):
        self.write_scripts(a="unlucky unlucky pass")
        self.assertEqual(self.nightly(GREEN).count("no race"), 2)

    def test_attempts_are_limited_across_interruptions(self):
        self.write_scripts(a="unlucky unlucky interrupt unlucky pass")
        self.nightly(INCOMPLETE)
        self.assertIn("no attempts left", self.nightly(RED))

    def test_interrupted_run_continues_where_it_stopped(self):
        self.write_scripts(a="pass fail", b="interrupt pass", c="pass")
        self.assertIn("  NOT RUN  b\n  NOT RUN  c\n", self.nightly(INCOMPLETE))
        self.assertIn("3 passed", self.nightly(GREEN))

    def test_killed_run_continues_despite_a_torn_line(self):
        self.write_scripts(a="pass fail", b="kill pass")
        self.nightly(-signal.SIGKILL)
        with (self.root / "target/nightly/results.jsonl").open("a") as ledger:
            ledger.write('\n{"revision": "')
        self.assertIn("NOT RUN  b", self.nightly(INCOMPLETE, "--status"))
        self.nightly(GREEN)

    def test_pass_counts_only_for_what_it_tested(self):
        self.write_scripts(a="pass")
        self.nightly(GREEN)
        self.nightly(GREEN, "--status")
        self.nightly(INCOMPLETE, "--status", "--long")
        (self.root / "tracked").write_text("changed")
        self.nightly(INCOMPLETE, "--status")
        self.git("commit -a -m second")
        self.assertIn("scripted: not started", self.nightly(INCOMPLETE, "--status"))

    def test_untracked_source_file_prevents_a_run(self) -> None:
        self.write_scripts(a="pass")
        (self.root / "src").mkdir()
        (self.root / "src/forgotten.rs").touch()
        self.nightly(RED)
        self.git("add src")
        self.nightly(GREEN)

    def test_checks_do_not_inherit_overrides(self) -> None:
        self.write_scripts(a="compare")
        with mock.patch.dict(ENVIRONMENT, UPDATE_GOLDENFILES="1"):
            self.nightly(GREEN)

    def test_result_is_dropped_if_the_checkout_changes(self):
        self.write_scripts(a="edit")
        self.assertIn("NOT RUN  a", self.nightly(INCOMPLETE))

    def test_selected_check_counts_but_does_not_complete_its_part(self) -> None:
        self.write_scripts(mysql="pass fail", redis="pass")
        self.assertIn("1 passed, 1 not finished", self.nightly(INCOMPLETE, "--only", "sql"))
        self.nightly(GREEN)

    def test_skipped_check_is_listed_and_runs_again(self):
        self.write_scripts(a="skip pass")
        self.assertIn("SKIPPED  a", self.nightly(INCOMPLETE))
        self.nightly(GREEN)

    def test_failed_installation_is_red_until_it_succeeds(self):
        self.write_scripts(a="pass")
        (self.root / "mistyped").touch()
        self.assertIn("FAILED   setup", self.nightly(RED))
        self.nightly(RED)
        (self.root / "mistyped").unlink()
        self.nightly(GREEN)

    def test_part_without_checks_is_red(self):
        self.assertIn("no checks", self.nightly(RED))
