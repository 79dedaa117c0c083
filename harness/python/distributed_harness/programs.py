"""The main loops of the programs that the harness calls: clients, invariants and models."""

from __future__ import annotations

import json
import os
import sys
import threading
from collections.abc import Callable, Coroutine
from contextlib import redirect_stdout
from copy import deepcopy
from dataclasses import dataclass
from functools import cache
from typing import Any, NoReturn

from .history import Op, _is_same_json, read_history


class Failed(Exception):
    """A client raises this if its op has certainly not happened."""


class Refused(Failed):
    """A client raises this if a working system has turned its op down because of the data, as when a seat is taken."""


class Violation(Exception):
    """A client or an invariant raises this with the reason. An invariant can add ops for the report to draw."""

    def __init__(self, reason: str, *ops: Op) -> None:
        super().__init__(reason)
        self.ops = ops


class Impossible(Exception):
    """A model raises this if the op cannot succeed in this state."""


@dataclass(frozen=True)
class Answer:
    """A client of a broker returns this to say more than the value."""

    value: Any = None
    #: The position of the message in its queue or log.
    offset: Any = None
    #: Whether the broker says that it has delivered the message before.
    redelivered: bool | None = None
    #: Whether the broker has answered an ack.
    confirmed: bool | None = None


def serve_client(client: object, *, has_failed: Callable[[str, Exception], bool] | None = None) -> None:
    """Carries out each op by the method of its name, with `_` for `-`, and reports what it returns.

    The arguments of an application's op are keyword arguments. Any other op passes its key, if it has one, and its
    value, if that is not null. A method may be `async`.

    An exception leaves the outcome unknown, unless it is `Failed`, or `has_failed(f, exception)` says that the op has
    certainly not happened. `Violation` makes the run invalid, and an `AssertionError` makes it unknown.
    """
    has_named_arguments = os.environ.get("HARNESS_WORKLOAD") == "application"

    def carry_out(op: dict[str, Any]) -> dict[str, Any]:
        method = getattr(client, op["f"].replace("-", "_"))
        given = [part for part in (op.get("key"), op["value"]) if part is not None]
        try:
            answer = method(**op["value"]) if has_named_arguments else method(*given)
            if isinstance(answer, Coroutine):
                answer = _wait_for(answer)
        except Refused as error:
            return {"type": "fail", "error": str(error), "refused": True}
        except Failed as error:
            return {"type": "fail", "error": str(error)}
        except Exception as error:  # noqa: BLE001 (any error of a library may come after the request was sent)
            if violation := _find(Violation, error):
                return {"type": "info", "verdict": "invalid", "error": str(violation)}
            if assertion := _find(AssertionError, error):
                return {"type": "info", "verdict": "unknown", "error": _describe(assertion)}
            # The report counts equal errors, so an expected one goes without its details.
            if has_failed and has_failed(op["f"], error):
                return {"type": "fail", "error": type(error).__name__}
            return {"type": "info", "error": f"{type(error).__name__}: {error}"}

        fields = vars(answer) if isinstance(answer, Answer) else {"value": answer}
        outcome = {"type": "ok", **{name: field for name, field in fields.items() if field is not None}}
        value = outcome.pop("value", None)
        # A read and a transaction complete their `value`. Any other op keeps it, and may have a `result`.
        if op["value"] is None or (op["f"] == "txn" and not has_named_arguments):
            outcome["value"] = value
        elif value is not None:
            outcome["result"] = value
        return outcome

    _answer_each_line(carry_out)


def check_invariant(invariant: Callable[[list[Op]], object]) -> None:
    """Calls `invariant` with the ops of the run. It holds unless it raises `Violation`, or an `assert` fails."""
    ops = read_history(os.environ["HARNESS_HISTORY"])
    try:
        returned = invariant(ops)
    except AssertionError as error:
        if _is_from_library(error):
            raise
        _print({"verdict": "invalid", "reason": _describe(error)})
        return
    except Violation as violation:
        _print({"verdict": "invalid", "reason": str(violation), "ops": [op.invoked for op in violation.ops]})
        return
    # `False`, or a generator that has not run, must not pass for success.
    if returned is not None:
        raise TypeError(f"an invariant must raise Violation or return None, not {returned!r}")
    _print({"verdict": "valid"})


def serve_model(
    first: Any, step: Callable[[Any, str, Any], tuple[Any, Any]], *, keep_dict_order: bool = True
) -> None:
    """Serves a model. `step(state, f, value)` returns the next state and the result that the op must have.

    A state is any object that `copy.deepcopy` can copy, and `step` may change the one that it gets. The result `...`
    allows any answer. Other results must be JSON, where a tuple counts as a list.

    Concurrent ops fill a dict in many orders, and the search tries each, which may take exponential time. If `step`
    never depends on the order of a dict, pass `keep_dict_order=False`. After 5,000 such states, the search then treats
    dicts with the same items as one state.
    """
    # Clients do not need it, and are started again after each timeout.
    from ._states import Shape, States

    states = States(may_merge=not keep_dict_order)

    def follow(state: Any, line: dict[str, Any]) -> tuple[Any, Any] | None:
        """The next state and the result. None if the op is impossible."""
        try:
            state, result = step(state, line["f"], deepcopy(line["value"]))
        except Impossible:
            return None
        except Exception as error:  # noqa: BLE001 (any error of the user's code)
            _exit_with(error)
        return state, result if result is ... else _as_json(result, line["f"])

    def take_step(line: dict[str, Any]) -> dict[str, Any]:
        outcome = follow(states.copy(line["state"]), line)
        for reordered in states.other_orders(line["state"]):
            one, other = (Shape.of(found, is_ordered=False) for found in (outcome, follow(reordered, line)))
            if one.key != other.key:
                sys.exit(f"`{line['f']}` depends on the order of a dict, so remove keep_dict_order=False")
        if outcome is None:
            return {"impossible": True}
        state, result = outcome
        if result is not ... and "result" in line and not _is_same_json(line["result"], result):
            return {"impossible": True}
        return {"state": states.name_of(state)}

    _print({"state": states.name_of(first)})
    _answer_each_line(take_step)


def _as_json(result: Any, f: str) -> Any:
    try:
        return json.loads(json.dumps(result))
    except (TypeError, ValueError) as error:
        sys.exit(f"the result of `{f}` must be JSON, but `step` returned {repr(result)[:200]}: {error}")


def _find(kind: type[Exception], error: BaseException) -> BaseException | None:
    """The error itself if it is of this kind, or else such an error in the group that a task group has raised."""
    if isinstance(error, kind):
        return error
    members = getattr(error, "exceptions", ())
    found = (_find(kind, member) for member in members) if isinstance(members, tuple) else ()
    return next((member for member in found if member is not None), None)


def _is_from_library(error: BaseException) -> bool:
    """An `assert` of a library says that the library was misused, and nothing about the system."""
    import traceback

    file = traceback.extract_tb(error.__traceback__)[-1].filename
    is_standard = os.path.dirname(os.__file__) in file and os.path.join("unittest", "") not in file
    return is_standard or "site-packages" in file or "dist-packages" in file


def _describe(error: BaseException) -> str:
    """One line that says where the user's code has failed, and how."""
    import traceback

    message = " ".join(f"{type(error).__name__}: {error}".split()).removesuffix(":")
    # The first frames are those of this package and of asyncio. The last ones may be those of a library.
    standard = os.path.dirname(os.__file__)
    skipped = (__file__, os.path.join(standard, "asyncio"), os.path.join(standard, "concurrent"))
    frames = [frame for frame in traceback.extract_tb(error.__traceback__) if not frame.filename.startswith(skipped)]
    own = [frame for frame in frames if frame.filename == frames[0].filename]
    # A plain `assert` has no message, but its line says what has failed.
    if own and own[-1].line and isinstance(error, AssertionError) and not error.args:
        message += f": {own[-1].line}"
    return f"{own[-1].filename}, line {own[-1].lineno}: {message}" if own else message


def _exit_with(error: Exception) -> NoReturn:
    """The harness shows only the last line of standard error, so that line says where the user's code has failed."""
    import traceback

    traceback.print_exc()
    if error.__traceback__ and not error.__traceback__.tb_next:
        sys.exit(f"`step(state, f, value)` must return the next state and the result: {_describe(error)}")
    sys.exit(_describe(error))


def _answer_each_line(answer: Callable[[dict[str, Any]], dict[str, Any]]) -> None:
    answers = sys.stdout
    # What the user's code prints must not be taken for an answer.
    with redirect_stdout(sys.stderr):
        for line in sys.stdin:
            print(json.dumps(answer(json.loads(line))), file=answers, flush=True)


def _print(line: dict[str, Any]) -> None:
    print(json.dumps(line), flush=True)


def _wait_for(coroutine: Coroutine[Any, Any, Any]) -> Any:
    # Importing asyncio takes longer than starting Python, and a client is started again after each timeout.
    import asyncio

    return asyncio.run_coroutine_threadsafe(coroutine, _event_loop()).result()


@cache
def _event_loop() -> Any:
    """It also runs between ops, so that a library can answer the pings of its server."""
    import asyncio

    loop = asyncio.new_event_loop()
    threading.Thread(target=loop.run_forever, daemon=True).start()
    return loop
