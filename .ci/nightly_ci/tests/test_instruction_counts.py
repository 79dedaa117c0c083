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
            self.assertEqual(workload.judge(output).status, status, (code, factor))
