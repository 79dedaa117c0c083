#!/usr/bin/env python3
"""Nodes exchange their totals, and keep the greater one."""

from counter import Counter
from node import Message


class Mistake(Counter):
    def on_state(self, peer: str, body: Message) -> None:
        total = max(sum(self.counts.values()), sum(body["counts"].values()))
        self.counts = dict.fromkeys(self.nodes, 0) | {self.id: total}


Mistake().run()
