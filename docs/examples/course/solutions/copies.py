#!/usr/bin/env python3
"""Step 4: the first node is the primary, and orders all changes. Every node answers reads from its own copy."""

from node import Message, Node, Store


class Copies(Node):
    def start(self) -> None:
        self.primary = self.nodes[0]
        self.store = Store()
        self.changes: list[Message] = []  # the requests that the store has applied, in order

    def apply(self, request: Message) -> Message:
        self.changes.append(request)
        return self.store.apply(request)

    def on_write(self, client: str, request: Message) -> None:
        if self.id != self.primary:
            self.send(self.primary, "forward", client=client, request=request)
            return
        self.reply(client, request, **self.apply(request))
        for peer in self.peers:
            self.send(peer, "changes", first=len(self.changes) - 1, changes=[request])

    on_cas = on_write

    def on_forward(self, peer: str, body: Message) -> None:
        self.on_write(body["client"], body["request"])

    def on_changes(self, primary: str, body: Message) -> None:
        """Applies `body["changes"]`, the first of which has the position `body["first"]` in the primary's list.

        This copy may have some of them already, or lack earlier ones.
        """
        for position, request in enumerate(body["changes"], start=body["first"]):
            if position == len(self.changes):
                self.apply(request)

    def on_read(self, client: str, request: Message) -> None:
        """Replies with `self.store.apply(request)`, once this copy has every change that was acknowledged so far.

        Only the primary knows which those are. Add the messages that you need.
        """
        if self.id == self.primary:
            self.reply(client, request, **self.store.apply(request))
        else:
            self.send(self.primary, "catch_up", first=len(self.changes), client=client, request=request)

    def on_catch_up(self, peer: str, body: Message) -> None:
        first = body["first"]
        self.send(
            peer, "caught_up", first=first, changes=self.changes[first:], client=body["client"], request=body["request"]
        )

    def on_caught_up(self, primary: str, body: Message) -> None:
        self.on_changes(primary, body)
        self.reply(body["client"], body["request"], **self.store.apply(body["request"]))


if __name__ == "__main__":
    Copies().run()
