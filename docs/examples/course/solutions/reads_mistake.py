#!/usr/bin/env python3
"""A leader answers a read at once."""

from node import Message
from reads import Reads


class Mistake(Reads):
    def serve_read(self, client: str, request: Message) -> None:
        self.reply(client, request, **self.store.apply(request))


Mistake().run()
