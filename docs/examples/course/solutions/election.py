#!/usr/bin/env python3
"""Step 5: elect at most one leader per term. Read `raft.py` first."""

from node import Message
from raft import Raft


class Election(Raft):
    def start_election(self) -> None:
        """Enters the next term as a candidate, votes for itself, and calls `request_vote` for each peer."""
        self.enter_term(self.term + 1)
        self.role = "candidate"
        self.voted_for = self.id
        self.votes = {self.id}
        for peer in self.peers:
            self.request_vote(peer)

    def on_request_vote(self, candidate: str, body: Message) -> None:
        """Grants the vote by `self.send(candidate, "vote", term=self.term)`, or stays silent.

        One condition is `self.log_is_up_to_date(body["last_term"], body["last_index"])`. A node that grants its vote
        postpones its own election.
        """
        if self.voted_for in (None, candidate) and self.log_is_up_to_date(body["last_term"], body["last_index"]):
            self.voted_for = candidate
            self.postpone_election()
            self.note(f"votes for {candidate} in term {self.term}")
            self.send(candidate, "vote", term=self.term)

    def on_vote(self, voter: str, body: Message) -> None:
        """Counts the vote. A candidate with a majority calls `become_leader`, once."""
        self.votes.add(voter)
        if self.role == "candidate" and len(self.votes) >= self.majority():
            self.become_leader()


if __name__ == "__main__":
    Election().run()
