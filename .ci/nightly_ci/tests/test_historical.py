"""A search gets credit for a historical bug only if one of its runs fits that bug."""

import io
import json
import os
import shutil
import tempfile
import unittest
from contextlib import redirect_stdout
from dataclasses import replace
from pathlib import Path
from unittest.mock import patch

from ..checks import SetupError, Status
from ..historical import bugs, searches
from ..historical.benchmark import Benchmark
from ..historical.score import Score
from ..main import ROOT

SYSTEMS = bugs.load(ROOT)
ETCD = SYSTEMS["etcd"]
REDIS = SYSTEMS["redis"]
LOST = "history: lost write"
POSIX = "in the posix crash model"


def run(name, *, nodes=1, faults=("power",), flags=(), sentence="", requests=(), precondition=None, version=None):
    full_name = f"{name} ({precondition})" if precondition else name
    return {
        "findings": [{"name": full_name, "sentence": sentence, "precondition": precondition}],
        "program": {"version": version},
        "nodes": [{}] * nodes,
        "case": {"flags": flags},
        "faults": [{"fault": fault} for fault in faults],
        "sent": [{"requests": requests}],
    }


UNSYNCED = run(LOST, flags=["--crash-model=posix"], precondition=POSIX)


class Historical(unittest.TestCase):
    def write_search(self, *runs, **keys):
        """Writes a search that began at the time 60. Seed 1 ends after 90 s, seed 2 after 80 s, and so on."""
        directory = Path(self.enterContext(tempfile.TemporaryDirectory())) / "19700101T000100"
        directory.mkdir()
        failures = {}
        for seed, results in enumerate(runs, 1):
            file = directory / f"seed-{seed}/group/run/results.json"
            file.parent.mkdir(parents=True)
            file.write_text(json.dumps({**results, "seed": seed}))
            os.utime(file, (0, 160 - 10 * seed))
            failures.setdefault(results["findings"][0]["name"], {"seeds": []})["seeds"].append(seed)
        summary = {"verdict": "invalid", "runs": 9, "conclusive": 9, "failures": failures, "unknown": {}, "doubts": []}
        summary["search"] = {"command": "search --for 600", "seeds": {"start": 1}}
        (directory / "results.json").write_text(json.dumps(summary | keys))
        return directory

    def score(self, system, *runs, fixed=False, **keys):
        search = searches.read(self.write_search(*runs, **keys))
        return Score(system, system.fixed if fixed else system.affected, search)

    def test_report_has_the_earliest_matching_run_the_misses_and_other_findings(self):
        loss, snapshot, progress = ETCD.bugs[:3]
        panic = run("crash: panic", nodes=3, sentence="state.commit 145 is out of range [11, 12]")
        score = self.score(replace(ETCD, bugs=ETCD.bugs[:3]), run(LOST), run(LOST), run(LOST, nodes=3), panic)
        expected = [
            f"  found   {loss.title} ({loss.link}), by symptom only",
            "          after 80 s (seed 2, 2 runs in all): history: lost write",
            f"  found   {snapshot.title} ({snapshot.link})",
            "          after 60 s (seed 4, 1 run in all): crash: panic",
            f"  missed  {progress.title} ({progress.link})",
            "  other   after 70 s (seed 3, 1 run in all): history: lost write",
        ]
        self.assertEqual(score.report().splitlines()[3:], expected)

    def test_one_name_counts_for_one_bug(self):
        system = replace(ETCD, bugs=[bugs.Bug("single", "", [LOST], cluster=False), bugs.Bug("any", "", [LOST])])
        runs = [run(LOST, nodes=3), run(LOST, nodes=3, precondition=POSIX), run(LOST)]
        self.assertEqual(list(self.score(system, *runs).found), ["single"])

    def test_redelivery_counts_as_a_lost_ack_only_if_no_deposed_leader_keeps_running(self):
        name = "history: message delivered after ack"
        for fault in ["partition", "pause", "packets", "slow-disk"]:
            with self.subTest(fault):
                self.assertFalse(self.score(SYSTEMS["nats"], run(name, nodes=3, faults=["kill", fault])).found)
        for fault in ["kill", "restart"]:
            with self.subTest(fault):
                self.assertTrue(self.score(SYSTEMS["nats"], run(name, nodes=3, faults=[fault])).found)

    def test_same_symptom_with_another_cause_does_not_count(self):
        out_of_range = "state.commit 902 is out of range [263, 266]"
        impostors = [
            ("etcd", run(LOST, precondition="after a flipped bit")),
            ("etcd", run(LOST, faults=["pause"])),
            ("etcd", run("crash: panic", nodes=3, sentence="nil pointer")),
            ("etcd", run("crash: panic", nodes=3, sentence=out_of_range, precondition=POSIX)),
            ("redis", run(LOST)),
            ("redis", run("failed restart: exit 1: Bad file format", flags=["--crash-model=posix"])),
            ("nats", run("history: message delivered after ack", nodes=3, faults=["kill", "power"])),
        ]
        for name, impostor in impostors:
            self.assertFalse(self.score(SYSTEMS[name], impostor).found, impostor)

    def test_write_skews_are_told_apart_by_their_statements(self):
        def counts(*requests):
            sentence = "T1 read k1 before T2 wrote it, and T2 read k2 before T1 wrote it"
            return self.score(SYSTEMS["postgres"], run("history: G2-item", sentence=sentence, requests=requests)).found

        no_row = "SELECT value FROM t WHERE id = 'k2' -- no row"
        self.assertTrue(counts(no_row))
        self.assertFalse(counts("SELECT value FROM t WHERE id = 'k2' -- 7", no_row.replace("k2", "k22")))
        self.assertFalse(counts(no_row, "-- stays open while others commit, 3000 at most"))
        self.assertFalse(counts(no_row, "INSERT INTO t VALUES ('k1', '') ON CONFLICT … -- changes nothing"))

    def test_affected_version_must_show_enough_bugs(self):
        self.assertIs(self.score(REDIS, UNSYNCED).judge().status, Status.PASSED)
        self.assertIs(self.score(REDIS, run("nodes differ")).judge().status, Status.UNLUCKY)

    def test_fixed_version_must_be_tested_and_show_no_listed_bug(self):
        self.assertIs(self.score(REDIS, run("nodes differ"), fixed=True).judge().status, Status.PASSED)
        self.assertIs(self.score(REDIS, UNSYNCED, fixed=True).judge().status, Status.FAILED)
        self.assertIs(self.score(REDIS, fixed=True, conclusive=1).judge().status, Status.UNLUCKY)

    def test_runs_of_a_fixed_version_add_up_over_its_attempts(self):
        def results(*scores):
            check = Benchmark(None, Path("harness"), REDIS, REDIS.fixed).check()
            search = patch.object(Benchmark, "search", side_effect=scores)
            with patch.object(Benchmark, "install"), search, redirect_stdout(io.StringIO()):
                return [check.attempt().status for _ in scores]

        two_runs = self.score(REDIS, fixed=True, conclusive=2)
        with_bug = self.score(REDIS, UNSYNCED, fixed=True, conclusive=3)
        self.assertEqual(results(two_runs, two_runs, two_runs), [Status.UNLUCKY, Status.UNLUCKY, Status.PASSED])
        self.assertEqual(results(two_runs, with_bug), [Status.UNLUCKY, Status.FAILED])

    def test_failure_of_the_harness_fails_the_check(self):
        score = self.score(REDIS, UNSYNCED, unknown={"the harness has failed": {}})
        self.assertIs(score.judge().status, Status.FAILED)

    def test_other_version_is_rejected(self):
        self.score(ETCD, run(LOST, version="etcd Version: 3.4.7"))
        with self.assertRaisesRegex(SetupError, "expected etcd 3.4.7"):
            self.score(ETCD, run(LOST, version="3.4.70"))

    def test_deleted_run_is_an_error_and_not_a_miss(self):
        directory = self.write_search(UNSYNCED)
        shutil.rmtree(directory / "seed-1")
        with self.assertRaisesRegex(SetupError, "lacks the run of seed 1"):
            searches.read(directory)

    def test_published_score_lists_every_bug(self):
        page = (ROOT / "docs/testing/search.md").read_text()
        links = [bug.link for system in SYSTEMS.values() for bug in system.bugs]
        self.assertEqual([link for link in links if f"({link})" not in page], [])
