import tempfile
import unittest
from pathlib import Path

from .. import instruction_counts
from ..checks import Status
from ..shell import Output


class InstructionCounts(unittest.TestCase):
    def test_only_a_successful_run_near_the_baseline_passes(self):
        workload = instruction_counts.load(Path(__file__).parents[3])[0]
        for code, factor, status in [
            (0, 1.09, Status.PASSED),
            (0, 0.91, Status.PASSED),
            (0, 1.11, Status.FAILED),
            (0, 0, Status.FAILED),
            (1, 1, Status.FAILED),
        ]:
            output = Output(code, "", f"==7== Collected : {round(workload.instructions * factor)}\n")
            self.assertEqual(workload.judge(output, Path("unused")).status, status, (code, factor))

    def test_every_listed_function_must_be_counted(self):
        output = Output(0, "", "==7== Collected : 100\n")
        with tempfile.TemporaryDirectory() as directory:
            profile = Path(directory, "profile")
            profile.write_text("fn=(1) step\ncfn=(2) flush_frames\n")
            for inside, status in [(["step"], Status.PASSED), (["step", "flush"], Status.FAILED)]:
                workload = instruction_counts.Workload("node", "", 100, inside)
                self.assertEqual(workload.judge(output, profile).status, status, inside)
