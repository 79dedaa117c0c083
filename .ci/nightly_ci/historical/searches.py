"""Reads the findings of every failed run in a search directory.

The search's summary isn't enough. It describes one run for each name, but different bugs can share a name.
"""

import json
from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from datetime import UTC, datetime
from pathlib import Path

from ..checks import SetupError


@dataclass(frozen=True)
class Occurrence:
    """A finding in one run."""

    name: str
    precondition: str | None
    # The finding's sentence and output, and the requests that were involved.
    evidence: str
    seed: int
    # The time from the start of the search, including its calibration, to the end of the run.
    seconds: float
    # The version that the system reported.
    version: str | None
    nodes: int
    flags: Sequence[str]
    faults: frozenset[str]

    @property
    def plain_name(self) -> str:
        return self.name.removesuffix(f" ({self.precondition})") if self.precondition else self.name


@dataclass(frozen=True)
class Search:
    directory: Path
    command: str
    seed: int
    verdict: str
    runs: int
    conclusive_runs: int
    doubts: Sequence[str]
    # The earliest comes first.
    occurrences: Sequence[Occurrence]


def read(directory: Path) -> Search:
    """Reads a finished search. Its times come from the files, so a copy must keep their modification times."""
    try:
        return _read(directory.resolve())
    except (OSError, ValueError, KeyError) as error:
        raise SetupError(f"{directory} is not the directory of a finished search: {error!r}") from error


def _read(directory: Path) -> Search:
    results = json.loads((directory / "results.json").read_text())
    # Only the name of the directory records when the search began.
    stamp = directory.name[: len("YYYYMMDDTHHMMSS")]
    began = datetime.strptime(stamp, "%Y%m%dT%H%M%S").replace(tzinfo=UTC).timestamp()

    occurrences = []
    for name, group in results["failures"].items():
        for seed in group["seeds"]:
            # A seed has several runs if the search repeated it.
            files = directory.glob(f"seed-{seed}/**/results.json")
            found = [one for file in files for one in _occurrences(file, began) if one.name == name]
            if not found:
                raise SetupError(f"{directory} lacks the run of seed {seed}, which found `{name}`")
            occurrences.append(min(found, key=lambda one: one.seconds))

    return Search(
        directory=directory,
        command=results["search"]["command"],
        seed=results["search"]["seeds"]["start"],
        verdict=results["verdict"],
        runs=results["runs"],
        conclusive_runs=results["conclusive"],
        doubts=[*results["unknown"], *results["doubts"]],
        occurrences=sorted(occurrences, key=lambda one: one.seconds),
    )


def _occurrences(file: Path, began: float) -> Iterator[Occurrence]:
    run = json.loads(file.read_text())
    requests = [request for op in run.get("sent", []) for request in op["requests"]]
    for finding in run["findings"]:
        yield Occurrence(
            name=finding["name"],
            precondition=finding.get("precondition"),
            evidence="\n".join([finding["sentence"], finding.get("evidence", ""), *requests]),
            seed=run["seed"],
            seconds=file.stat().st_mtime - began,
            version=run["program"]["version"],
            nodes=len(run["nodes"]),
            flags=run["case"]["flags"],
            faults=frozenset(fault["fault"] for fault in run["faults"]),
        )
