#!/usr/bin/env python3
"""The longer log counts as more up to date, whatever its last term."""

from commit import Commit


class Mistake(Commit):
    def log_is_up_to_date(self, last_term: int, last_index: int) -> bool:
        return last_index >= len(self.log) - 1


Mistake().run()
