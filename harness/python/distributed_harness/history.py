"""Reads the history of a run."""

from __future__ import annotations

import json
import os
from dataclasses import dataclass, replace
from typing import Any, Literal


@dataclass(frozen=True)
class Op:
    """An op with its outcome."""

    #: Its name.
    f: str
    #: Its arguments.
    value: Any
    key: Any
    process: int
    node: str | None
    #: The index of the line that invokes it.
    invoked: int
    #: The index of the line that ends it, if there is one.
    completed: int | None = None
    #: An `ok` op has happened, a `fail` op has not, and an `info` op may have, even after its end.
    type: Literal["ok", "fail", "info"] = "info"
    #: The answer to an `ok` op.
    result: Any = None
    error: Any = None

    def is_before(self, other: Op) -> bool:
        """Whether it had succeeded when the other one began."""
        return self.type == "ok" and self.completed is not None and self.completed < other.invoked


def read_history(path: str | os.PathLike[str]) -> list[Op]:
    """The ops of a `history.jsonl`, in the order of their invocations. `harness convert` writes other formats so."""
    ops: list[Op] = []
    open_ops: dict[int, int] = {}
    answers: dict[int, dict[str, Any]] = {}
    with open(path, encoding="utf-8-sig") as file:
        for number, text in enumerate(filter(str.strip, file)):
            try:
                _add(json.loads(text), number, ops, open_ops, answers)
            except (ValueError, KeyError, TypeError) as error:
                raise ValueError(f"{path}: record {number + 1} does not continue a history: {error!r}") from error
    _fill_in_results(ops, answers)
    return ops


def _fill_in_results(ops: list[Op], answers: dict[int, dict[str, Any]]) -> None:
    """A `value` that equals the argument is an answer only if other ops of that name have their answers there."""
    with_result = {ops[at].f for at, line in answers.items() if "result" in line}
    with_value = {ops[at].f for at, line in answers.items() if line.get("value") not in (None, ops[at].value)}
    for at, line in answers.items():
        op, value = ops[at], line.get("value")
        is_answer = value != op.value or (op.f in with_value and op.f not in with_result)
        ops[at] = replace(op, result=line.get("result", value if is_answer else None))


def _add(
    line: dict[str, Any], number: int, ops: list[Op], open_ops: dict[int, int], answers: dict[int, dict[str, Any]]
) -> None:
    """`open_ops` has the position in `ops` for each process with an open op, and `answers` each `ok` line by that."""
    process, index, value = line["process"], line.get("index", number), line.get("value")
    if process == "nemesis":
        return
    if line["type"] == "invoke":
        open_ops[process] = len(ops)
        ops.append(Op(line["f"], value, line.get("key"), process, line.get("node"), index))
        return
    position = open_ops.pop(process)
    op = ops[position]
    if line["type"] == "ok":
        answers[position] = line
    node = op.node or line.get("node")
    ops[position] = replace(op, node=node, completed=index, type=line["type"], error=line.get("error"))
