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
        raise NotImplementedError("write this")

    def on_read(self, client: str, request: Message) -> None:
        """Replies with `self.store.apply(request)`, once this copy has every change that was acknowledged so far.

        Only the primary knows which those are. Add the messages that you need.
        """
        raise NotImplementedError("write this")


if __name__ == "__main__":
    Copies().run()
