"""The main loops of the programs that the harness calls: clients, invariants and models."""

import json
import os
import sys
from collections.abc import Callable
from contextlib import redirect_stdout
from typing import Any

from .history import Op, read_history


class Failed(Exception):
    """A client raises this if its op has certainly not happened."""


class Violation(Exception):
    """An invariant raises this with the reason, and with the ops that the report should draw."""

    def __init__(self, reason: str, *ops: Op) -> None:
        super().__init__(reason)
        self.ops = ops


class Impossible(Exception):
    """A model raises this if the op cannot succeed in this state."""


def serve_client(client: object) -> None:
    """Carries out each op by the method of its name, with `_` for `-`, and reports what it returns.

    The arguments of an application's op are keyword arguments. Any other op passes its key, if it has one, and its
    value, if that is not null. Each exception but `Failed` leaves the outcome unknown.
    """
    has_named_arguments = os.environ.get("HARNESS_WORKLOAD") == "application"

    def carry_out(op: dict[str, Any]) -> dict[str, Any]:
        method = getattr(client, op["f"].replace("-", "_"))
        given = [part for part in (op.get("key"), op["value"]) if part is not None]
        try:
            answer = method(**op["value"]) if has_named_arguments else method(*given)
        except Failed as error:
            return {"type": "fail", "error": str(error)}
        except Exception as error:  # noqa: BLE001 (any error of a library may come after the request was sent)
            return {"type": "info", "error": f"{type(error).__name__}: {error}"}
        if op["value"] is None:
            return {"type": "ok", "value": answer}
        return {"type": "ok"} if answer is None else {"type": "ok", "result": answer}

    _answer_each_line(carry_out)


def check_invariant(invariant: Callable[[list[Op]], object]) -> None:
    """Calls `invariant` with the ops of the run. It holds unless it raises `Violation`."""
    try:
        returned = invariant(read_history(os.environ["HARNESS_HISTORY"]))
    except Violation as violation:
        _print({"verdict": "invalid", "reason": str(violation), "ops": [op.invoked for op in violation.ops]})
        return
    # `False`, or a generator that has not run, must not pass for success.
    if returned is not None:
        raise TypeError(f"an invariant must raise Violation or return None, not {returned!r}")
    _print({"verdict": "valid"})


def serve_model(first: Any, step: Callable[[Any, str, Any], tuple[Any, Any]]) -> None:
    """Serves a model. `step(state, f, value)` returns the next state and the result that the op must have.

    The result `...` allows any answer. States and results are JSON, so a tuple counts as a list.
    """

    def take_step(line: dict[str, Any]) -> dict[str, Any]:
        try:
            state, result = step(line["state"], line["f"], line["value"])
        except Impossible:
            return {"impossible": True}
        if "result" in line and result is not ... and line["result"] != json.loads(json.dumps(result)):
            return {"impossible": True}
        return {"state": state}

    _print({"state": first})
    _answer_each_line(take_step)


def _answer_each_line(answer: Callable[[dict[str, Any]], dict[str, Any]]) -> None:
    for line in sys.stdin:
        # What the user's code prints must not be taken for an answer.
        with redirect_stdout(sys.stderr):
            reply = answer(json.loads(line))
        _print(reply)


def _print(line: dict[str, Any]) -> None:
    print(json.dumps(line), flush=True)
