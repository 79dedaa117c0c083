#!/usr/bin/env python3
"""Step 3: a counter to which every node can add, even while it is cut off."""

from node import Message, Node


class Counter(Node):
    def start(self) -> None:
        """Sets up the state, and a timer that calls `spread`."""
        raise NotImplementedError("write this")

    def on_add(self, client: str, request: Message) -> None:
        """Adds `request["delta"]`, which is never negative, and replies."""
        raise NotImplementedError("write this")

    def on_read(self, client: str, request: Message) -> None:
        """Replies with `value`: the sum of all additions that this node knows of."""
        raise NotImplementedError("write this")

    def spread(self) -> None:
        """Sends the state to all peers, in a message of the type `state`."""
        raise NotImplementedError("write this")

    def on_state(self, peer: str, body: Message) -> None:
        """Merges the state of a peer. An old state, or one that was seen before, must do no harm."""
        raise NotImplementedError("write this")


if __name__ == "__main__":
    Counter().run()
