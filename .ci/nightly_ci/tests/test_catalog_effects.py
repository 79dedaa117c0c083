import tempfile
import tomllib
import unittest
from pathlib import Path

from nightly_ci import catalog_effects
from nightly_ci.catalog_effects import Effects, first_settings, maintenance_commands
from nightly_ci.shell import Output

ROOT = Path(__file__).parents[3]


class CatalogEffectsTest(unittest.TestCase):
    def test_every_setting_and_command_has_evidence(self):
        listed = {effects.system: set(effects.evidence) for effects in catalog_effects.load(ROOT)}
        files = [*ROOT.glob("harness/runner/catalogue/*/system.toml"), *ROOT.glob("docs/examples/*/system.toml")]
        for file in files:
            description = tomllib.loads(file.read_text())
            names = {*first_settings(description), *maintenance_commands(description)}
            self.assertEqual(listed.get(file.parent.name, set()), names, file)

    def test_evidence_must_appear_only_with_its_setting(self):
        effects = Effects("db", {"small-log": "^rotated", "vacuum": "^vacuumed"})
        with tempfile.TemporaryDirectory() as directory:
            run = Path(directory)
            (run / "results.json").touch()
            (run / "nodes.log").write_text("started\nrotated\n")

            def judge(expected, unexpected):
                result = effects.judge(Output(0, "", ""), run, expected, unexpected)
                return result and result.detail

            self.assertIsNone(judge({"small-log"}, set()))
            self.assertEqual(judge({"vacuum"}, set()), "no evidence for ['vacuum']")
            self.assertEqual(judge(set(), {"small-log"}), "the evidence appears even without ['small-log']")
