#!/usr/bin/env python3
"""A follower checks that its log is long enough, and not the term of the entry."""

from log import Log


class Mistake(Log):
    def has_entry(self, index: int, term: int) -> bool:
        return index < len(self.log)


Mistake().run()
