#!/usr/bin/env python3
"""A follower cuts its log at every append, even at one that comes late."""

from log import Log
from node import Message


class Mistake(Log):
    def store_entries(self, first: int, entries: list[Message]) -> None:
        self.log[first:] = entries


Mistake().run()
