"""The package with the real program, which must be in PATH. A test of the crate `harness` runs this file."""

import io
import json
import os
import re
import subprocess
import sys
import tempfile
import traceback
import unittest
from datetime import timedelta
from pathlib import Path
from unittest import mock

from distributed_harness import (
    Answer,
    CheckFlags,
    CrashFlags,
    Harness,
    HarnessError,
    Refused,
    RunFlags,
    SearchFlags,
    Violation,
    check_invariant,
    read_history,
    serve_client,
)
from distributed_harness.flags import _words_of

ROOT = Path(__file__).resolve().parents[3]

SYSTEM = """
protocol = "command"
nodes = 1
start = ["python3", "-m", "http.server", "--bind", "{host}", "{port}"]
client = ["python3", "program.py", "client"]
timeouts = { op = "60s", client = "60s" }
defaults = { concurrency = 1, rate = 100 }
options.step.default = 1
op.take-ticket.arguments.size = { min = 1, max = 2 }
invariant = [
    { name = "tickets differ", command = ["python3", "program.py", "invariant"] },
    { name = "tickets count up", model = ["python3", "program.py", "model"] },
]
"""

PROGRAM = """
import os, sys
from distributed_harness import *

class Client:
    last = 0
    def take_ticket(self, size):
        print("this is no answer")
        if size == 2:
            raise Failed("too large")
        self.last += int(os.environ["HARNESS_STEP"])
        return self.last

def tickets_differ(ops):
    first, second, *_ = [op for op in ops if op.type == "ok"]
    assert first.is_before(second)
    if first.result == second.result:
        raise Violation("the same ticket", first, second)

if sys.argv[1] == "client":
    serve_client(Client())
elif sys.argv[1] == "invariant":
    check_invariant(tickets_differ)
else:
    serve_model(0, lambda state, f, value: (state + 1, state + 1))
"""


class PackageTest(unittest.TestCase):
    def setUp(self):
        folder = tempfile.TemporaryDirectory()
        self.addCleanup(folder.cleanup)
        self.folder = Path(folder.name)
        self.harness = Harness(out=self.folder / "runs")

    def run_tickets(self, step):
        system = self.folder / "system.toml"
        system.write_text(SYSTEM)
        (self.folder / "program.py").write_text(PROGRAM)
        with mock.patch.dict(os.environ):
            # A stalled machine can leave a run without ops. The gate's budget does not count repetitions.
            for _ in range(3):
                result = self.harness.run(system, time_limit=2, set={"step": step}, fail_fast=False)
                if result.verdict != "unknown":
                    break
                os.environ.pop("HARNESS_RUN_LOG", None)
        return result

    def test_client_invariant_and_model_decide_a_run(self):
        result = self.run_tickets(step=2)
        result.assert_invalid("tickets count up")
        verdicts = {finding.name: finding.verdict for finding in result.invariants}
        self.assertEqual(verdicts, {"tickets differ": "valid", "tickets count up": "invalid"})
        with self.assertRaises(AssertionError):
            result.assert_invalid("tickets differ")
        with self.assertRaisesRegex(AssertionError, r"(?s)invalid\nreason: .*\npage: .*\nrepeat: "):
            result.assert_valid()
        self.assertNotIn(" -- ", result.repeat)
        ops = read_history(result.page.with_name("history.jsonl"))
        self.assertEqual({(op.type, op.error) for op in ops}, {("ok", None), ("fail", "too large")})

    @unittest.skipUnless(os.environ.get("HARNESS_NIGHT"), "night: real run")
    def test_correct_application_is_valid(self):
        result = self.run_tickets(step=1)
        if result.verdict == "invalid":
            self.fail(f"\nfalse alarm: {result.reason}")
        result.assert_valid()

    @unittest.skipUnless(os.environ.get("HARNESS_NIGHT"), "night: real run")
    def test_violation_of_an_invariant_is_the_reason(self):
        with self.assertRaisesRegex(AssertionError, "reason: .*the same ticket"):
            self.run_tickets(step=0).assert_valid()

    def test_client_reports_each_kind_of_outcome(self):
        class Client:
            async def dequeue(self):
                return Answer(0, offset=0, redelivered=False)

            async def enqueue(self, message):
                raise ConnectionRefusedError if message == 1 else TimeoutError("late")

            def read(self, key):
                return None

            def cas(self, key, values):
                return False

            def txn(self, steps):
                return [["r", "k", 1]]

        cases = [
            ({"f": "dequeue", "value": None}, {"type": "ok", "value": 0, "offset": 0, "redelivered": False}),
            ({"f": "enqueue", "value": 1}, {"type": "fail", "error": "ConnectionRefusedError"}),
            ({"f": "enqueue", "value": 2}, {"type": "info", "error": "TimeoutError: late"}),
            ({"f": "read", "key": "k", "value": None}, {"type": "ok", "value": None}),
            ({"f": "cas", "key": "k", "value": [1, 2]}, {"type": "ok", "result": False}),
            ({"f": "txn", "value": [["r", "k", None]]}, {"type": "ok", "value": [["r", "k", 1]]}),
        ]
        ops, answers = io.StringIO("".join(json.dumps(op) + "\n" for op, _ in cases)), io.StringIO()
        with mock.patch.multiple(sys, stdin=ops, stdout=answers):
            serve_client(Client(), has_failed=lambda f, error: isinstance(error, ConnectionRefusedError))
        self.assertEqual(list(map(json.loads, answers.getvalue().splitlines())), [outcome for _, outcome in cases])

    def test_client_does_not_take_a_failed_check_for_a_lost_answer(self):
        class Group(Exception):
            exceptions = (TimeoutError(), Violation("nested"))

        class Client:
            async def write(self, value):
                assert value != 0
                raise [Refused("taken"), Violation("negative"), Group()][value - 1]

        ops = io.StringIO("".join(json.dumps({"f": "write", "value": value}) + "\n" for value in range(4)))
        answers = io.StringIO()
        with mock.patch.multiple(sys, stdin=ops, stdout=answers):
            serve_client(Client(), has_failed=lambda f, error: True)
        assertion, *others = map(json.loads, answers.getvalue().splitlines())
        self.assertEqual(assertion["verdict"], "unknown")
        self.assertRegex(assertion["error"], r"test_package.py, line \d+: AssertionError")
        self.assertEqual(others[0], {"type": "fail", "error": "taken", "refused": True})
        self.assertEqual(others[1], {"type": "info", "verdict": "invalid", "error": "negative"})
        self.assertEqual(others[2]["error"], "nested")

    def test_check_gives_the_reason(self):
        result = self.harness.check(ROOT / "histories/corpus/bad/stale-read.jsonl", html=self.folder / "page.html")
        result.assert_invalid("read")
        self.assertTrue(result.page.exists())
        self.assertFalse(result)
        self.assertTrue(self.harness.check(ROOT / "histories/corpus/good/two-keys.jsonl"))

    def test_keywords_are_the_flags_of_the_program(self):
        commands = {"run": RunFlags, "search": SearchFlags, "check": CheckFlags, "crash": CrashFlags}
        for command, keywords in commands.items():
            usage = subprocess.check_output(["harness", command, "--help"], text=True)
            flags = set(re.findall(r"(?m)^ {2,6}(?:-\w, )?--([\w-]+)", usage))
            flags -= {"help", "json", "verbose", "system", "check", "part"}
            # The keywords of search include those of run, but its help leaves out two that don't apply to it.
            flags |= {"replay", "fail-on-crash"} if command == "search" else set()
            self.assertEqual({name.rstrip("_").replace("_", "-") for name in keywords.__annotations__} - {"env"}, flags)

    def test_values_are_written_as_their_flags_need(self):
        second = timedelta(seconds=1)
        flags = {"for_": 60 * second, "link_delay": second, "interval": [second, 2], "nemesis": [], "seeds": range(3)}
        self.assertEqual(
            list(_words_of(flags)), ["--for=60000ms", "--link-delay=1000", "--interval=1.0,2", "--seeds=0..3"]
        )

    @unittest.skipUnless(os.environ.get("HARNESS_NIGHT"), "night: real runs")
    def test_seeds_and_search_have_one_verdict(self):
        result = self.harness.run("raft", seeds=range(2), time_limit=timedelta(seconds=2), nemesis=[])
        self.assertEqual([run.report["seed"] for run in result.runs], [0, 1])
        result = self.harness.search("raft", reads="local", workload="register", fail_fast=True, no_shrink=True)
        result.assert_invalid(result.findings[0].name)
        self.assertTrue(result.reason and result.repeat and result.page.exists())

    def test_assert_in_an_invariant_is_a_violation(self):
        def invariant(ops):
            assert not ops

        history, output = str(ROOT / "histories/corpus/bad/stale-read.jsonl"), io.StringIO()
        with mock.patch.dict(os.environ, HARNESS_HISTORY=history), mock.patch.object(sys, "stdout", output):
            check_invariant(invariant)
        answer = json.loads(output.getvalue())
        self.assertEqual(answer["verdict"], "invalid")
        self.assertRegex(answer["reason"], r"line \d+: AssertionError: assert not ops")

    def test_invariant_cannot_hold_by_returning_false(self):
        history = str(ROOT / "histories/corpus/bad/stale-read.jsonl")
        with mock.patch.dict(os.environ, HARNESS_HISTORY=history), self.assertRaises(TypeError):
            check_invariant(lambda ops: False)

    def test_wrong_input_has_no_verdict(self):
        with self.assertRaisesRegex(HarnessError, "unknown system `nope`"):
            self.harness.run("nope")
        with self.assertRaisesRegex(HarnessError, "--time-limt"):
            self.harness.run("raft", time_limt=1)

    def test_traceback_has_no_password(self):
        url = "postgres://user:s3cr@localhost/db?no=1"
        for harness, flags in [(self.harness, {}), (self.harness, {"check": True}), (Harness("/no/harness"), {})]:
            # `assertRaises` would clear the frames.
            try:
                harness.run(url, **flags)
            except (HarnessError, TypeError, OSError) as error:
                frames = [frame for frame, _ in traceback.walk_tb(error.__traceback__.tb_next)]
                self.assertNotIn("s3cr", repr([error, *(frame.f_locals for frame in frames)]))
            else:
                self.fail("there is no error")

    @unittest.skipUnless(os.environ.get("HAS_FUSE"), "needs /dev/fuse")
    def test_crash_finds_the_missing_sync(self):
        examples = ROOT / "docs/examples/power-failure"
        program = [sys.executable, examples / "save.py", "{data}", "no-sync"]
        result = self.harness.crash(program, check=f"python3 '{examples}/check.py' {{data}} {{output}}")
        result.assert_invalid()
        self.assertTrue(result.reason and result.page.exists())


unittest.main()
