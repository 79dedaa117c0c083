#!/usr/bin/env python3
"""Step 5: elect at most one leader per term. Read `raft.py` first."""

from node import Message
from raft import Raft


class Election(Raft):
    def start_election(self) -> None:
        """Enters the next term as a candidate, votes for itself, and calls `request_vote` for each peer."""
        raise NotImplementedError("write this")

    def on_request_vote(self, candidate: str, body: Message) -> None:
        """Grants the vote by `self.send(candidate, "vote", term=self.term)`, or stays silent.

        One condition is `self.log_is_up_to_date(body["last_term"], body["last_index"])`. A node that grants its vote
        postpones its own election.
        """
        raise NotImplementedError("write this")

    def on_vote(self, voter: str, body: Message) -> None:
        """Counts the vote. A candidate with a majority calls `become_leader`, once."""
        raise NotImplementedError("write this")


if __name__ == "__main__":
    Election().run()
