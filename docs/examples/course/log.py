#!/usr/bin/env python3
"""Step 6: make the log of each follower equal to the leader's. This builds on your step 5."""

from election import Election
from node import Message


class Log(Election):
    def on_append(self, leader: str, body: Message) -> None:
        self.follow(leader)
        if not self.has_entry(body["previous_index"], body["previous_term"]):
            self.send(leader, "append_refused", term=self.term, committed=self.committed)
            return
        assert self.checksum(body["previous_index"]) == body["checksum"], "an append was accepted after other entries"
        self.store_entries(body["previous_index"] + 1, body["entries"])
        assert len(self.log) > self.committed, "a committed entry was removed from the log"
        # Beyond these entries, this log may still differ from the leader's.
        matched = body["previous_index"] + len(body["entries"])
        self.commit(min(body["committed"], matched))
        self.send(leader, "append_ok", term=self.term, matched=matched)

    def has_entry(self, index: int, term: int) -> bool:
        """Whether this log has the entry that precedes the new ones in the leader's log."""
        raise NotImplementedError("write this")

    def store_entries(self, first: int, entries: list[Message]) -> None:
        """Puts the entries into the log, from the index `first` on.

        An entry of another term goes, with all that follow it. Nothing else may go: this message may be an old one.
        """
        raise NotImplementedError("write this")

    def on_append_ok(self, peer: str, body: Message) -> None:
        """Notes that the peer has the log up to `body["matched"]`, and calls `advance_commit`."""
        raise NotImplementedError("write this")

    def on_append_refused(self, peer: str, body: Message) -> None:
        """Lowers `next_index` for the next heartbeat. Up to `body["committed"]`, the two logs are certainly equal."""
        raise NotImplementedError("write this")


if __name__ == "__main__":
    Log().run()
