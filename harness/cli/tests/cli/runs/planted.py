#!/usr/bin/env python3
"""The Raft of the course with one bug, which the argument names. It belongs into the folder of the solutions."""

import sys
import time
from typing import Any

from node import Message
from reads import Reads


class AckTooMuch(Reads):
    """A follower acknowledges its whole log, and not what it has matched."""

    def send(self, receiver: str, type: str, **fields: Any) -> None:
        if type == "append_ok":
            fields["matched"] = len(self.log) - 1
        super().send(receiver, type, **fields)


class OldReply(Reads):
    """A reply of an older term counts."""

    def receive(self, sender: str, body: Message) -> None:
        if body["type"] in ("vote", "append_ok"):
            body["term"] = max(body["term"], self.term)
        super().receive(sender, body)


class CommitOldTerm(Reads):
    """An entry of an older term is committed by counting its copies."""

    def advance_commit(self) -> None:
        last_indexes = sorted([len(self.log) - 1, *self.matched.values()], reverse=True)
        self.commit(last_indexes[self.majority() - 1])


class VoteTwice(Reads):
    """A follower forgets its vote."""

    def on_request_vote(self, candidate: str, body: Message) -> None:
        super().on_request_vote(candidate, body)
        if self.voted_for != self.id:
            self.voted_for = None


class EarlyConfirmation(Reads):
    """Any confirmation answers all reads that wait."""

    def start(self) -> None:
        super().start()
        self.waiting: list[tuple[str, Message]] = []
        self.confirmed: set[str] = set()

    def serve_read(self, client: str, request: Message) -> None:
        super().serve_read(client, request)
        if (client, request["msg_id"]) in self.confirmations:
            self.waiting.append((client, request))

    def on_confirm_ok(self, peer: str, body: Message) -> None:
        self.confirmed.add(peer)
        if len(self.confirmed) + 1 >= self.majority():
            for client, request in self.waiting:
                self.reply(client, request, **self.store.apply(request))
            self.waiting, self.confirmed = [], set()


class KeepConflict(Reads):
    """A follower keeps an entry of another term."""

    def store_entries(self, first: int, entries: list[Message]) -> None:
        self.log.extend(entries[len(self.log) - first :])


class ForwardTwice(Reads):
    """A follower sends its last request again to a new leader."""

    last: tuple[str, Message] | None = None

    def on_request(self, client: str, request: Message) -> None:
        if self.role == "follower" and self.leader is not None and request["type"] != "read":
            self.last = (client, request)
        super().on_request(client, request)

    on_read = on_write = on_cas = on_request

    def follow(self, leader: str) -> None:
        if self.leader != leader and self.last:
            self.send(leader, "forward", term=self.term, client=self.last[0], request=self.last[1])
            self.last = None
        super().follow(leader)


class ReplyOfReplacement(Reads):
    """A client waits for an index, whichever entry ends up there."""

    def start(self) -> None:
        super().start()
        self.waiting: dict[int, tuple[str, Message]] = {}

    def serve(self, client: str, request: Message) -> None:
        if request["type"] != "read":
            self.waiting[len(self.log)] = (client, request)
        super().serve(client, request)

    def commit(self, index: int) -> None:
        while self.committed < index:
            self.committed += 1
            request = self.log[self.committed]["request"]
            fields = self.store.apply(request) if request else {}
            if request and self.committed in self.waiting:
                self.reply(*self.waiting.pop(self.committed), **fields)


class TimersDie(Reads):
    """The timers stop silently when its node starts an election without having heard from the last leader."""

    def start_election(self) -> None:
        if self.role == "follower" and self.leader is None and self.voted_for is not None:
            self.timers.clear()
            return
        super().start_election()


class NoThirdElection(Reads):
    """After two elections within a second, a node starts no other."""

    last_election = -9.0
    is_tired = False

    def start_election(self) -> None:
        if not self.is_tired:
            self.is_tired = time.monotonic() - self.last_election < 1
            self.last_election = time.monotonic()
            super().start_election()


class NeedsAllLater(Reads):
    """From 5 s after its start on, a leader commits only what all nodes have."""

    deadline = time.monotonic() + 5

    def advance_commit(self) -> None:
        if time.monotonic() < self.deadline:
            super().advance_commit()
        else:
            self.commit(min(self.matched.values()))


class StepBack(Reads):
    """No bug: as in the paper, the leader steps back one entry for each refusal."""

    def on_append_refused(self, peer: str, body: Message) -> None:
        self.next_index[peer] = max(1, self.next_index[peer] - 1)


globals()[sys.argv[1]]().run()
