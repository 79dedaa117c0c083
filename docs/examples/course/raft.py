"""The state of a Raft node, its timers and its clients. Steps 5 to 8 add the rules. There is nothing to write here.

Nodes are never killed in this course, so nothing is written to disk.
"""

import random
import time

from node import Message, Node, Store

HEARTBEAT_INTERVAL = 0.1
ELECTION_TIMEOUT = (0.3, 0.6)


class Raft(Node):
    def __init__(self) -> None:
        super().__init__()
        self.term = 0
        self.role = "follower"  # or "candidate" or "leader"
        self.leader: str | None = None
        self.voted_for: str | None = None  # in this term
        self.votes: set[str] = set()  # for this node, in this term
        self.election_due = 0.0

        # An entry is {"term", "client", "request"}. Entry 0 is the same everywhere, so no log is empty.
        self.log: list[Message] = [{"term": 0, "client": None, "request": None}]
        self.committed = 0  # the index up to which the log is final, and applied to the store
        self.store = Store()

        # On the leader: the first entry to send to each peer, and the last one that the peer is known to have.
        self.next_index: dict[str, int] = {}
        self.matched: dict[str, int] = {}

    def start(self) -> None:
        self.postpone_election()
        self.every(HEARTBEAT_INTERVAL, self.heartbeat)
        self.every(0.03, self.check_election_timer)

    def majority(self) -> int:
        return len(self.nodes) // 2 + 1

    def receive(self, sender: str, body: Message) -> None:
        """Applies the rule of terms, so that every handler sees only messages of the current term."""
        term = body.get("term", self.term)
        if term > self.term:
            self.enter_term(term)
        if term == self.term:
            super().receive(sender, body)

    def enter_term(self, term: int) -> None:
        self.term = term
        self.role = "follower"
        self.leader = None
        self.voted_for = None
        self.votes = set()

    def postpone_election(self) -> None:
        self.election_due = time.monotonic() + random.uniform(*ELECTION_TIMEOUT)

    def check_election_timer(self) -> None:
        if self.role != "leader" and time.monotonic() >= self.election_due:
            self.postpone_election()
            self.start_election()

    def start_election(self) -> None:
        raise NotImplementedError("step 5")

    def request_vote(self, peer: str) -> None:
        self.send(peer, "request_vote", term=self.term, last_index=len(self.log) - 1, last_term=self.log[-1]["term"])

    def log_is_up_to_date(self, last_term: int, last_index: int) -> bool:
        """Whether a candidate whose log ends so may get a vote. Until step 7, any may."""
        return True

    def become_leader(self) -> None:
        self.note(f"leader of term {self.term}")
        self.role = "leader"
        self.leader = self.id
        self.next_index = dict.fromkeys(self.peers, len(self.log))
        self.matched = dict.fromkeys(self.peers, 0)
        # An entry of the new term lets the leader commit the older ones without waiting for a client.
        self.log.append({"term": self.term, "client": None, "request": None})
        self.heartbeat()

    def follow(self, leader: str) -> None:
        self.role = "follower"
        self.leader = leader
        self.postpone_election()

    def heartbeat(self) -> None:
        if self.role == "leader":
            for peer in self.peers:
                self.send_append(peer)

    def send_append(self, peer: str) -> None:
        """Sends up to 20 entries, with the index and term of the entry before them."""
        first = self.next_index[peer]
        entries = self.log[first : first + 20]
        previous = {"previous_index": first - 1, "previous_term": self.log[first - 1]["term"]}
        checksum = self.checksum(first - 1)
        self.send(
            peer, "append", term=self.term, committed=self.committed, entries=entries, checksum=checksum, **previous
        )

    def checksum(self, index: int) -> int:
        """Stands for the log up to this index. Raft needs no such thing: it lets step 6 notice logs that differ."""
        return hash(tuple([entry["term"] for entry in self.log[: index + 1]])) % 1_000_000

    def on_append(self, sender: str, body: Message) -> None:
        """Until step 6, an append only says that the leader is alive."""
        self.follow(sender)

    def advance_commit(self) -> None:
        """Until step 7, an entry is committed when all nodes have it. That is safe, but one absent node stops it."""
        self.commit(min(self.matched.values()))

    def commit(self, index: int) -> None:
        """Applies the entries up to this index. The leader answers their clients."""
        while self.committed < index:
            self.committed += 1
            entry = self.log[self.committed]
            if entry["request"] is not None:
                fields = self.store.apply(entry["request"])
                if self.role == "leader" and entry["term"] == self.term:
                    self.reply(entry["client"], entry["request"], **fields)

    def on_request(self, client: str, request: Message) -> None:
        if self.role == "leader":
            self.serve(client, request)
        elif self.leader is not None:
            self.send(self.leader, "forward", term=self.term, client=client, request=request)
        else:
            self.reply(client, request, type="error", code=11, text="no leader is known")

    on_read = on_write = on_cas = on_request

    def on_forward(self, sender: str, body: Message) -> None:
        self.on_request(body["client"], body["request"])

    def serve(self, client: str, request: Message) -> None:
        """Until step 8, every request becomes an entry, even a read."""
        self.log.append({"term": self.term, "client": client, "request": request})
        self.heartbeat()

    def on_echo(self, client: str, request: Message) -> None:
        """The clients of step 5 only ask whether a node is there."""
        self.reply(client, request, echo=request["echo"])
