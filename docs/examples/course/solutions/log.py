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
        return index < len(self.log) and self.log[index]["term"] == term

    def store_entries(self, first: int, entries: list[Message]) -> None:
        """Puts the entries into the log, from the index `first` on.

        An entry of another term goes, with all that follow it. Nothing else may go: this message may be an old one.
        """
        for index, entry in enumerate(entries, start=first):
            if index < len(self.log) and self.log[index]["term"] != entry["term"]:
                del self.log[index:]
            if index == len(self.log):
                self.log.append(entry)

    def on_append_ok(self, peer: str, body: Message) -> None:
        """Notes that the peer has the log up to `body["matched"]`, and calls `advance_commit`."""
        self.matched[peer] = max(self.matched[peer], body["matched"])
        self.next_index[peer] = self.matched[peer] + 1
        self.advance_commit()

    def on_append_refused(self, peer: str, body: Message) -> None:
        """Lowers `next_index` for the next heartbeat. Up to `body["committed"]`, the two logs are certainly equal."""
        self.next_index[peer] = min(self.next_index[peer], body["committed"] + 1)


if __name__ == "__main__":
    Log().run()
