#!/usr/bin/env python3
"""Step 7: commit what a majority has, and elect no leader that lacks it. This builds on your step 6."""

from log import Log


class Commit(Log):
    def advance_commit(self) -> None:
        """Calls `commit` with the last index that a majority has, if that entry is of the current term."""
        raise NotImplementedError("write this")

    def log_is_up_to_date(self, last_term: int, last_index: int) -> bool:
        """Whether a candidate whose log ends with this entry has all that may be committed in this node's log."""
        raise NotImplementedError("write this")


if __name__ == "__main__":
    Commit().run()
