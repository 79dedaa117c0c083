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
        raise NotImplementedError("write this")


if __name__ == "__main__":
    Reads().run()
