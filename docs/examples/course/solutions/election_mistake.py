#!/usr/bin/env python3
"""A node does not remember that it has voted for another candidate."""

from election import Election
from node import Message


class Mistake(Election):
    def on_request_vote(self, candidate: str, body: Message) -> None:
        super().on_request_vote(candidate, body)
        if self.voted_for != self.id:
            self.voted_for = None


Mistake().run()
