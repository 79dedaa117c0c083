#!/usr/bin/env python3
"""Step 2: every value that a client gives to one node must reach all nodes."""

from node import Message, Node


class Gossip(Node):
    def start(self) -> None:
        self.values: set[int] = set()
        self.known_to: dict[str, set[int]] = {peer: set() for peer in self.peers}
        self.every(0.3, self.spread)

    def on_topology(self, client: str, request: Message) -> None:
        self.reply(client, request)

    def on_broadcast(self, client: str, request: Message) -> None:
        self.values.add(request["message"])
        self.reply(client, request)

    def on_read(self, client: str, request: Message) -> None:
        self.reply(client, request, messages=sorted(self.values))

    def spread(self) -> None:
        """Sends each peer the values that it may lack: `self.send(peer, "gossip", values=[...])`."""
        raise NotImplementedError("write this")

    def on_gossip(self, peer: str, body: Message) -> None:
        """Keeps the values. Add a method `on_TYPE` for any other type of message that you need."""
        raise NotImplementedError("write this")


if __name__ == "__main__":
    Gossip().run()
