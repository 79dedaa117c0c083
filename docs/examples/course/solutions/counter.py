#!/usr/bin/env python3
"""Step 3: a counter to which every node can add, even while it is cut off."""

from node import Message, Node


class Counter(Node):
    def start(self) -> None:
        """Sets up the state, and a timer that calls `spread`."""
        self.counts = dict.fromkeys(self.nodes, 0)
        self.every(0.3, self.spread)

    def on_add(self, client: str, request: Message) -> None:
        """Adds `request["delta"]`, which is never negative, and replies."""
        self.counts[self.id] += request["delta"]
        self.reply(client, request)

    def on_read(self, client: str, request: Message) -> None:
        """Replies with `value`: the sum of all additions that this node knows of."""
        self.reply(client, request, value=sum(self.counts.values()))

    def spread(self) -> None:
        """Sends the state to all peers, in a message of the type `state`."""
        for peer in self.peers:
            self.send(peer, "state", counts=self.counts)

    def on_state(self, peer: str, body: Message) -> None:
        """Merges the state of a peer. An old state, or one that was seen before, must do no harm."""
        for node, count in body["counts"].items():
            self.counts[node] = max(self.counts[node], count)


if __name__ == "__main__":
    Counter().run()
