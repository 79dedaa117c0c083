"""Every step in the README's table of ideas is checked, and a step passes only with the expected output."""

import io
import unittest
from contextlib import redirect_stdout
from unittest.mock import patch

from .. import demonstrations, ideas
from ..checks import SetupError
from ..ideas import Step
from ..main import ROOT
from ..walkthrough import StepError, follow

README = (ROOT / "README.md").read_text()


class Table(unittest.TestCase):
    def test_every_step_has_an_expected_output_or_is_a_demonstration(self):
        listed = demonstrations.parse((ROOT / ".ci/demonstrations.toml").read_text())
        commands = [demonstration.command for demonstration in listed]
        for step in ideas.parse(README):
            self.assertTrue(step.expected is not None or step.text in commands, step)

    def test_new_row_new_step_or_missing_table_is_rejected(self):
        new_row = README.replace(ideas.HEADER, ideas.HEADER + "| [Leases](a.md) | `raft-node` |\n")
        new_step = README.replace("`kill`", "`kill` and `wait`")
        for readme in [new_row, new_step, ""]:
            self.assertRaises(SetupError, ideas.parse, readme)


class Walkthrough(unittest.TestCase):
    def follow(self, *steps):
        with patch.object(ideas, "PROGRAMS", ("echo", "sh")), redirect_stdout(io.StringIO()):
            follow(list(steps))

    def test_command_needs_its_output_and_exit_code_0(self):
        self.follow(Step("echo leader", "leader"))
        self.assertRaises(StepError, self.follow, Step("echo follower", "leader"))
        self.assertRaises(StepError, self.follow, Step("echo leader && false", "leader"))

    def test_output_counts_for_only_one_typed_step(self):
        steps = [Step("sh", ""), Step("printf leader", "leader")]
        self.follow(*steps)
        self.assertRaises(StepError, self.follow, *steps, Step("exit", "leader"))
