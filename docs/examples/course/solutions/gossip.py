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
        for peer in self.peers:
            missing = self.values - self.known_to[peer]
            if missing:
                self.send(peer, "gossip", values=sorted(missing))

    def on_gossip(self, peer: str, body: Message) -> None:
        """Keeps the values. Add a method `on_TYPE` for any other type of message that you need."""
        self.values.update(body["values"])
        self.send(peer, "gossip_ok", values=body["values"])

    def on_gossip_ok(self, peer: str, body: Message) -> None:
        self.known_to[peer].update(body["values"])


if __name__ == "__main__":
    Gossip().run()
