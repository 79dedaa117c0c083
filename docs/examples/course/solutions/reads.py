#!/usr/bin/env python3
"""Step 8: answer reads without an entry in the log. This builds on your step 7."""

from commit import Commit
from node import Message


class Reads(Commit):
    def serve(self, client: str, request: Message) -> None:
        if request["type"] == "read":
            self.serve_read(client, request)
        else:
            super().serve(client, request)

    def serve_read(self, client: str, request: Message) -> None:
        """Replies with `self.store.apply(request)`, once the store is certain to have every acknowledged write.

        This node believes that it leads. Add the state and the messages that you need; give each message the `term`.
        A read that cannot be served may be refused: `self.reply(client, request, type="error", code=11)`.
        """
        if self.log[self.committed]["term"] != self.term:
            self.reply(client, request, type="error", code=11, text="the leader has not committed anything yet")
            return
        self.confirmations[client, request["msg_id"]] = {self.id}
        for peer in self.peers:
            self.send(peer, "confirm", term=self.term, client=client, request=request)

    def start(self) -> None:
        super().start()
        # For each read that waits: the nodes that have been in this term since it arrived.
        self.confirmations: dict[tuple[str, int], set[str]] = {}

    def on_confirm(self, leader: str, body: Message) -> None:
        self.send(leader, "confirm_ok", term=self.term, client=body["client"], request=body["request"])

    def on_confirm_ok(self, peer: str, body: Message) -> None:
        client, request = body["client"], body["request"]
        read = (client, request["msg_id"])
        if read not in self.confirmations:
            return
        self.confirmations[read].add(peer)
        if len(self.confirmations[read]) >= self.majority():
            del self.confirmations[read]
            self.reply(client, request, **self.store.apply(request))


if __name__ == "__main__":
    Reads().run()
