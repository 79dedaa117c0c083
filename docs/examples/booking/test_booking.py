"""Tests of the booking service. Install the harness's wheel and pytest, and run `pytest` in this folder."""

from pathlib import Path

SYSTEM = Path(__file__).with_name("system.toml")


def test_service_survives_faults(harness):
    harness.run(SYSTEM, nemesis=["partition", "kill"], time_limit=20, set={"defect": "none"}).assert_valid()


def test_race_is_noticed(harness):
    harness.run(SYSTEM, fail_fast=True, set={"defect": "race"}).assert_invalid("no seat is sold twice")
