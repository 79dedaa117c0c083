#!/usr/bin/env python3
"""A node for all of Maelstrom's workloads, with bugs to switch on: `node.py WORKLOAD [BUG]`.

It keeps its whole state in one key of the service lin-kv. That is slow, and correct under any timing.
"""

import copy
import json
import sys
from collections import deque
from collections.abc import Iterator
from itertools import count
from typing import Any, TextIO

Json = dict[str, Any]

WORKLOAD, BUG = [*sys.argv[1:], ""][:2]


def transact(state: Json, steps: list[list[Any]]) -> list[list[Any]]:
    done = []
    for f, key, value in steps:
        if f == "append":
            state[str(key)] = [*state.get(str(key), []), value]
        elif f == "w":
            state[str(key)] = value
        done.append([f, key, state.get(str(key), 0 if BUG == "zero" else None) if f == "r" else value])
    return done[:1] if BUG == "first-step" else done


def register(state: Json, body: Json) -> Json:
    key = str(body["key"])
    is_forgotten = BUG == "forgets" and body["msg_id"] % 3 == 0
    if body["type"] != "write" and (key not in state or is_forgotten):
        return {"type": "error", "code": 20}
    if body["type"] == "read":
        return {"value": state[key]}
    if body["type"] == "cas" and state[key] != body["from"]:
        return {"type": "error", "code": 22}
    state[key] = body.get("to", body.get("value"))
    return {}


def log(state: Json, body: Json) -> Json:
    if body["type"] == "send":
        state.setdefault(body["key"], []).append(body["msg"])
        return {"offset": len(state[body["key"]]) - 1}
    if body["type"] == "poll":
        step = 2 if BUG == "skips" else 1
        return {"msgs": {key: list(enumerate(state.get(key, [])))[at::step] for key, at in body["offsets"].items()}}
    return {"offsets": {}} if body["type"] == "list_committed_offsets" else {}


def collection(state: Json, body: Json) -> Json:
    added = state.setdefault("added", [])
    if body["type"] != "read":
        added.append(body.get("message", body.get("element", body.get("delta"))))
        return {}
    # Only until the third add, so that no final read is wrong.
    shown = [*added, 1000000] if BUG == "invents" and len(added) < 3 else added
    if WORKLOAD.endswith("counter"):
        return {"value": sum(shown)}
    # Go writes an empty list as null.
    return {"messages": shown or None} if WORKLOAD == "broadcast" else {"value": shown}


def apply(state: Json, body: Json) -> Json:
    """Carries out a request, and returns the fields of its reply."""
    if WORKLOAD == "echo":
        return {"echo": body["echo"].upper() if BUG == "shouts" else body["echo"]}
    if WORKLOAD == "unique-ids":
        state["last"] = state.get("last", 0) + 1
        return {"id": 2**100 + state["last"]}
    if WORKLOAD.startswith("txn"):
        return {"txn": transact(state, body["txn"])}
    return {"lin-kv": register, "kafka": log}.get(WORKLOAD, collection)(state, body)


class Node:
    def __init__(self, out: TextIO) -> None:
        self.out = out
        self.name = ""
        self.ids = count(1)
        self.waiting: deque[Json] = deque()
        self.own_state: Json = {}

    def send(self, dest: str, body: Json) -> None:
        self.out.write(json.dumps({"src": self.name, "dest": dest, "body": body}) + "\n")
        if BUG != "buffers":
            self.out.flush()

    def requests(self) -> Iterator[Json]:
        while self.waiting or (line := sys.stdin.readline()):
            yield self.waiting.popleft() if self.waiting else json.loads(line)

    def ask(self, body: Json) -> Json:
        self.send("lin-kv", {**body, "key": "state", "msg_id": next(self.ids)})
        while (message := json.loads(sys.stdin.readline()))["src"] != "lin-kv":
            self.waiting.append(message)
        return dict(message["body"])

    def execute(self, body: Json) -> Json:
        if BUG == "local" or (BUG == "blind" and self.name == "n0" and body["type"] == "read"):
            return apply(self.own_state, body)
        if BUG == "conflicts" and self.name == "n0" and body["type"] in ("write", "cas"):
            return {"type": "error", "code": 30}
        while True:
            before = self.ask({"type": "read"}).get("value", {})
            after = copy.deepcopy(before)
            fields = apply(after, body)
            swap = {"type": "cas", "from": before, "to": after, "create_if_not_exists": True}
            if after == before or self.ask(swap)["type"] == "cas_ok":
                return fields

    def misbehave(self, request: Json, reply: Json) -> None:
        if BUG == "prints":
            self.out.write("got a request\n")
        elif BUG == "crashes":
            raise KeyError("the planted crash")
        elif BUG == "stranger":
            self.send("n9", {"type": "hello"})
        elif BUG == "storm":
            while True:
                self.send(self.name, {"type": "gossip"})
        elif BUG == "refuses":
            self.send("lin-kv", {"type": "hello"})
            sys.stderr.write("Traceback (most recent call last):\n  File\nKeyError: 7\n")
            reply.update(type="error", code=11)
        elif BUG == "tires":
            # One malformed reply, and only errors a little later.
            if reply["in_reply_to"] == 2:
                reply["extra"] = 1
            elif reply["in_reply_to"] > 5:
                reply.clear()
                reply.update(type="error", code=11, in_reply_to=request["msg_id"])
        elif BUG == "extra":
            reply["extra"] = 1
        elif BUG == "anonymous":
            del reply["in_reply_to"]

    def run(self) -> None:
        for request in self.requests():
            body = request["body"]
            if request["src"] == self.name:
                continue
            reply = {"type": body["type"] + "_ok", "in_reply_to": body["msg_id"]}
            if body["type"] == "init":
                self.name = body["node_id"]
                sys.stderr.write(f"I am </script>{self.name}\n")
            elif body["type"] != "topology":
                reply.update(self.execute(body))
                self.misbehave(body, reply)
            self.send(request["dest" if BUG == f"keeps-{body['type']}" else "src"], reply)


# It has a buffer, whatever PYTHONUNBUFFERED says.
with open(sys.stdout.fileno(), "w", encoding="utf-8", closefd=False) as stdout:
    Node(stdout).run()
