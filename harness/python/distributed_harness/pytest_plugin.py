"""The fixture `harness` for pytest. Only pytest imports this module."""

from pathlib import Path

import pytest

from .commands import Harness


def _harness(tmp_path: Path) -> Harness:
    """The harness, with the folders of its runs in the test's temporary folder."""
    return Harness(out=tmp_path / "runs")


harness = pytest.fixture(_harness, name="harness")
