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
    _fill_in_results(ops, answers, path)
    return ops


def _fill_in_results(ops: list[Op], answers: dict[int, dict[str, Any]], path: str | os.PathLike[str]) -> None:
    """A `value` that equals the argument is an answer only if other ops of that name have their answers there."""
    with_result = {ops[at].f for at, line in answers.items() if "result" in line}
    values = {at: line.get("value") for at, line in answers.items() if "result" not in line}
    repeating = {at for at, value in values.items() if value is not None and _is_same_json(value, ops[at].value)}
    with_value = {ops[at].f for at, value in values.items() if value is not None and at not in repeating}
    for at, line in answers.items():
        op = ops[at]
        if at in repeating and op.f in with_value and op.f in with_result:
            raise ValueError(
                f"{path}: the `{op.f}` at index {op.completed} ends with its argument as `value`, which may or may not "
                "be its answer: record all answers in `result`"
            )
        has_answer = at not in repeating or op.f in with_value
        ops[at] = replace(op, result=line.get("result", line.get("value") if has_answer else None))


def _is_same_json(one: Any, other: Any) -> bool:
    """For `==`, `true` would be 1."""
    if isinstance(one, list) and isinstance(other, list):
        return len(one) == len(other) and all(map(_is_same_json, one, other))
    if isinstance(one, dict) and isinstance(other, dict):
        return one.keys() == other.keys() and all(_is_same_json(one[key], other[key]) for key in one)
    return bool(one == other) and isinstance(one, bool) == isinstance(other, bool)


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
