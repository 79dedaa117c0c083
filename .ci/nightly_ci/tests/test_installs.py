"""Installations that concurrent parts share."""

import tempfile
import unittest
from pathlib import Path
from types import SimpleNamespace

from ..installs import install_once
from ..shell import Shell, StoppedError


class Installs(unittest.TestCase):
    def test_second_part_waits_for_an_installation_and_can_be_interrupted(self):
        target = Path(self.enterContext(tempfile.TemporaryDirectory()))
        context = SimpleNamespace(target=target, shell=Shell(target, target))

        def install(directory):
            directory.mkdir(parents=True)
            context.shell.stop()
            with self.assertRaises(StoppedError):
                install_once(context, "package", self.fail)

        directory = install_once(context, "package", install)
        self.assertEqual(install_once(context, "package", self.fail), directory)
