#!/usr/bin/env python3
"""A value counts as known to a peer as soon as it is sent."""

from gossip import Gossip


class Mistake(Gossip):
    def spread(self) -> None:
        super().spread()
        for peer in self.peers:
            self.known_to[peer].update(self.values)


Mistake().run()
