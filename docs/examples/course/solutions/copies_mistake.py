#!/usr/bin/env python3
"""A copy answers a read at once."""

from copies import Copies
from node import Message


class Mistake(Copies):
    def on_read(self, client: str, request: Message) -> None:
        self.reply(client, request, **self.store.apply(request))


Mistake().run()
