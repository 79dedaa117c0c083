#!/usr/bin/env python3
"""A vote compares only the last terms of the logs, and not their lengths."""

from commit import Commit


class Mistake(Commit):
    def log_is_up_to_date(self, last_term: int, last_index: int) -> bool:
        own_last_term: int = self.log[-1]["term"]
        return last_term >= own_last_term


Mistake().run()
