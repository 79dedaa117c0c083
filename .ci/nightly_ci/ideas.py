"""Reads the README's table of ideas, and says what the output of each step must show.

Each code span in a row is a step. A step that starts with the name of a program is a shell command, and any other
step is typed into the program that was started last. `walkthrough` executes the steps.
"""

import re
from dataclasses import dataclass

from .checks import SetupError

HEADER = "| Idea | Try it |\n|---|---|\n"
PROGRAMS = ("harness", "raft-node", "cache-server", "event-store", "redis-cli")
READY = "the cluster is ready"

# One regular expression for each step of a row. `.` also matches a newline. None marks a real run of the harness,
# which can have bad luck, so its expected result is in demonstrations.toml.
EXPECTED: dict[str, list[str | None]] = {
    "elections": [READY, r"(n\d) was killed.*(?!\1)n\d is the leader in term \d+"],
    "Membership changes": [r"n\d started", r"n4 is a follower", r"n1 has left the cluster", ""],
    # The new leader's entries replace those that n1 appended while it was cut off.
    "Log replication": [r"n1 log \[1@t1 2@t1 3@t1 4@t1\] commit=1.*n1 log \[1@t1 2@t2 3@t2\] commit=3"],
    # Entry 2 of term 1 stays uncommitted, so a later leader may overwrite it.
    "The Raft paper's scenarios": [r"n1 log \[1@t1 2@t1 3@t3\] commit=0.*n2 log \[1@t1 2@t2 3@t4\] commit=3"],
    "consistent hashing": [READY, "n5 started", r"rebalancing moved \d+ of \d+ copies \((1[5-9]|2[0-5])%\)", ""],
    "Sync replication": [None, None],
    "Async replication": [None],
    "TTLs": ["cache-server listens at", r'"20"\n\(nil\)'],
    "Invalidation": ["", "OK", r"\(nil\)", "OK", "invalidate: 'price'"],
    "projections": [READY, "revenue: created"],
    "CQRS": ["appended at position 2", '"cents":500,"orders":1'],
    "Temporal queries": ["appended at position 3", '"cents":500,"orders":1'],
    # The node may be a follower that has yet to apply the last append.
    "Snapshots": ["saved the state at position [23]"],
    "Replay": [r"replaying all events from the start(.*rebuilt on n\d up to position 4, with 1 record){3}"],
}


@dataclass(frozen=True)
class Step:
    text: str
    expected: str | None

    @property
    def is_typed(self) -> bool:
        return self.text.split()[0] not in PROGRAMS

    @property
    def keeps_running(self) -> bool:
        """True for a command that starts a server, a cluster or an interactive client."""
        words = self.text.split()
        return words[1:2] == ["cluster"] or all(word.startswith("-") for word in words[1:])


def parse(readme: str) -> list[Step]:
    """Returns the steps in order. Raises SetupError unless the table has exactly the steps of `EXPECTED`."""
    table = readme.partition(HEADER)[2].partition("\n\n")[0]
    rows = table.splitlines()

    # An idea's name is the text of the link to its page.
    names = [row.partition("[")[2].partition("]")[0] for row in rows]
    if names != list(EXPECTED):
        raise SetupError(f"the README has the ideas {names}, but ideas.py expects {list(EXPECTED)}")

    steps: list[Step] = []
    for name, row in zip(names, rows, strict=True):
        spans = re.findall(r"`([^`]+)`", row)
        if len(spans) != len(EXPECTED[name]):
            raise SetupError(f"ideas.py needs one expected output for each step of `{name}`: {spans}")
        steps.extend(map(Step, spans, EXPECTED[name]))
    return steps
