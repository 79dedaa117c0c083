"""Models against a brute force, with the real program in PATH. A test of the crate `harness` runs this file.

With the name of a model as its argument, this file serves that model.
"""

import enum
import itertools
import json
import os
import random
import subprocess
import sys
import tempfile
import unittest
from collections import Counter, OrderedDict, defaultdict, deque
from dataclasses import dataclass, field
from decimal import Decimal
from pathlib import Path

from distributed_harness import Impossible, _states, read_history, serve_model

HISTORIES = 300 if os.environ.get("HARNESS_NIGHT") else 12
FREE = object()


class Light(enum.Enum):
    OFF = 0
    ON = 1


@dataclass
class Shop:
    stock: Counter = field(default_factory=Counter)
    total: Decimal = Decimal(0)
    light: Light = Light.OFF


def seats(holders, f, value):
    if f == "put" and value in holders:
        raise Impossible
    return ({**holders, value: (value, b"x")}, ...) if f == "put" else (holders, value in holders)


def oldest_first(items, f, value):
    """Only the order of a dict decides."""
    if f == "put":
        items[value] = None
        return items, None
    return items, next(iter(items), -1)


def is_first(items, f, value):
    """For the item in the middle, a dict and its reverse give the same answer."""
    if f == "put":
        return {**items, value: None}, None
    return ({}, None) if f == "clear" else (items, next(iter(items), None) == value)


def keys(items, f, value):
    return ({**items, value: None}, None) if f == "put" else (items, list(items))


def broken(state, f, value):
    if f == "raise":
        return state, json.loads("no JSON")
    return (state, {value}) if f == "set" else state


def recently_used(items, f, value):
    items[value] = True
    items.move_to_end(value)
    return items, next(iter(items))


def pairs(state, f, value):
    seen, last = state
    return (seen | {(last, value)}, value) if f == "put" else state, (last, value) in seen


def shop(state, f, value):
    if f == "put":
        state.stock[value] += 1
        state.total += Decimal("0.1")
        state.light = Light.ON
    return state, [state.stock[value], state.total == Decimal("0.3"), state.light is Light.ON]


def one_list_twice(lists, f, value):
    if f == "put":
        lists["a"].append(value)
    return lists, len(lists["b"])


def holder(state, f, value):
    return ((value,) if state[0] is FREE else (FREE,)) if f == "put" else state, state[0] is FREE


def lines(state, f, value):
    state[f].append(value)
    return state, list(state["put"])


def numbers(number, f, value):
    """JSON would lose the last digits, and `==` takes 1 for 1.0."""
    after = [2**70 + value, 1, 1.0][value] if f == "put" else number
    return after, repr(number)


MODELS = {
    "seats": (dict, seats),
    "oldest-first": (dict, oldest_first),
    "recently-used": (OrderedDict, recently_used),
    "pairs": (lambda: (frozenset(), None), pairs),
    "shop": (Shop, shop),
    "one-list-twice": (lambda: dict.fromkeys("ab", []), one_list_twice),  # noqa: RUF024 (on purpose)
    "holder": (lambda: (FREE,), holder),
    "lines": (lambda: defaultdict(lambda: deque(maxlen=2)), lines),
    "numbers": (lambda: float("inf"), numbers),
    "is-first": (dict, is_first),
    "add": (int, lambda total, f, value: (total + value, total + value)),
}


def results(model, ops):
    """What each op returns if they run in this order. No state is copied or compared."""
    first, step = MODELS[model]
    state = first()
    for op in ops:
        state, result = step(state, op["f"], op["value"])
        yield result


def explains(model, order):
    if any(later["end"] < op["begin"] for op, later in itertools.combinations(order, 2)):
        return False
    try:
        return all(
            result is ... or op["type"] == "info" or json.dumps(result) == json.dumps(op["result"])
            for op, result in zip(order, results(model, order))
        )
    except Impossible:
        return False


def has_order(model, ops):
    answered = [op for op in ops if op["type"] == "ok"]
    choices = [answered, ops] if len(answered) < len(ops) else [ops]
    return any(explains(model, order) for chosen in choices for order in itertools.permutations(chosen))


def random_ops(model, rng):
    """Five ops with the answers of one order, which may contradict their times. At most one has no answer."""
    ops = [{"f": f, "value": rng.randrange(3), "type": "ok", "result": None} for f in ["put"] * 3 + ["get"] * 2]
    rng.shuffle(ops)
    try:
        for op, result in zip(ops, results(model, ops)):
            op["result"] = None if result is ... else result
    except Impossible:
        pass
    for place, op in enumerate(ops):
        op["begin"] = place + rng.uniform(-2.5, 2.5)
        op["end"] = op["begin"] + rng.uniform(0, 3)
    if rng.random() < 0.3:
        next(op for op in ops if op["f"] == "put").update(type="info", end=99)
    return ops


def lines_of(ops):
    timed = []
    for process, op in enumerate(ops):
        line = {"process": process, "f": op["f"], "value": op["value"]}
        answer = {"result": op["result"]} if op["type"] == "ok" else {}
        timed += [(op["begin"], {**line, "type": "invoke"}), (op["end"], {**line, "type": op["type"], **answer})]
    return [line for _, line in sorted(timed, key=lambda pair: pair[0])]


def in_turn(*ops):
    """The lines of ops that run one after the other. Each is its name, its argument and its result."""
    ops = [{"f": f, "value": value, "result": result, "type": "ok"} for f, value, result in ops]
    return lines_of([{**op, "begin": place, "end": place + 0.5} for place, op in enumerate(ops)])


class ModelTest(unittest.TestCase):
    def setUp(self):
        folder = tempfile.TemporaryDirectory()
        self.addCleanup(folder.cleanup)
        self.folder = Path(folder.name)

    def reports(self, model, histories):
        files = [self.folder / f"{number}.jsonl" for number in range(len(histories))]
        for file, history in zip(files, histories):
            file.write_text("".join(json.dumps(line) + "\n" for line in history))
        program = f"'{sys.executable}' '{__file__}' {model}"
        # Each step waits for another process, which takes long on a busy machine.
        command = ["harness", "check", "--json", "--time-limit", "1200", "--model-program", program, *files]
        return json.loads(subprocess.run(command, capture_output=True, check=False).stdout)["files"]

    def check(self, model, histories):
        """The verdict on each history, or why it is refused."""
        return [file.get("verdict") or file["error"] for file in self.reports(model, histories)]

    def test_verdicts_agree_with_all_orders(self):
        seen = Counter()
        for model in MODELS:
            rng = random.Random(model)
            cases = [random_ops(model, rng) for _ in range(HISTORIES)]
            for ops, verdict in zip(cases, self.check(model, [lines_of(ops) for ops in cases])):
                self.assertEqual(verdict, "valid" if has_order(model, ops) else "invalid", f"{model}: {ops}")
                seen[verdict] += 1
        self.assertGreater(min(seen["valid"], seen["invalid"]), HISTORIES)

    def test_dicts_in_different_orders_are_different_states(self):
        earlier = [("put", item, None) for item in "abc"] + [("clear", None, None)]
        later = [("put", item, None) for item in "bac"]
        histories = [in_turn(*earlier, *later, ("get", "b", answer)) for answer in (True, False)]
        self.assertEqual(self.check("is-first", histories), ["valid", "invalid"])

    def test_orders_of_a_dict_are_never_merged_by_default(self):
        """The program lowers the number of orders after which they could be merged to zero."""
        puts = [{"f": "put", "value": item, "begin": 0, "end": 1, "result": None} for item in "abc"]
        read = {"f": "keys", "value": None, "begin": 2, "end": 3, "result": list("cab")}
        history = lines_of([{**op, "type": "ok"} for op in [*puts, read]])
        self.assertEqual(self.check("keys eager", [history]), ["valid"])

    def test_failure_of_a_model_names_its_place(self):
        line = broken.__code__.co_firstlineno + 2
        reports = self.reports("broken", [in_turn((f, 1, None)) for f in ("raise", "set", "no-pair")])
        expected = [f"test_models.py, line {line}: JSONDecodeError", "`set` must be JSON", "must return the next state"]
        for report, words in zip(reports, expected):
            self.assertIn(words, report["reason"])

    @unittest.skipUnless(os.environ.get("HARNESS_NIGHT"), "night: takes long")
    def test_too_many_orders_of_one_dict_are_merged_on_request(self):
        """Twelve rounds of four concurrent bookings have 24^12 orders."""
        seats = [*range(48), 0]
        ops = [{"f": "put", "value": seat, "begin": n // 4, "end": n // 4 + 0.5} for n, seat in enumerate(seats)]
        ops = [{**op, "type": "ok", "result": None} for op in ops]
        self.assertEqual(self.check("seats merged", [lines_of(ops)]), ["invalid"])

        # A merged state cannot tell whether the keys can have this order.
        ops[-1] = {**ops[-1], "f": "keys", "value": None, "result": [seat ^ 2 for seat in range(48)]}
        self.assertIn("depends on the order of a dict", self.reports("keys", [lines_of(ops)])[0]["reason"])

    def test_answer_that_equals_its_argument_is_read_like_the_others(self):
        def adds(*pairs):
            ends = [(kind, value) for pair in pairs for kind, value in zip(["invoke", "ok"], pair)]
            return [{"process": 0, "f": "add", "type": kind, "value": value} for kind, value in ends]

        unclear, *verdicts = self.check("add", [adds((5, 5)), adds((5, 5), (2, 6)), adds((5, 5), (2, 7))])
        self.assertIn("record results in `result`", unclear)
        self.assertEqual(verdicts, ["invalid", "valid"])
        self.assertEqual([op.result for op in read_history(self.folder / "2.jsonl")], [5, 7])

        mixed = adds((2, 2), (-2, 0), (5, 5))
        mixed[1]["result"] = 2
        self.assertIn("record results in `result`", self.check("add", [mixed])[0])
        with self.assertRaisesRegex(ValueError, "index 5 ends with its argument"):
            read_history(self.folder / "0.jsonl")

        self.check("add", [adds((1, True))])
        self.assertIs(read_history(self.folder / "0.jsonl")[0].result, True)


if sys.argv[1:] == ["broken"]:
    serve_model(0, broken)
elif sys.argv[1:] == ["keys"]:
    serve_model({}, keys, keep_dict_order=False)
elif sys.argv[1:] == ["seats", "merged"]:
    serve_model({}, seats, keep_dict_order=False)
elif sys.argv[1:] == ["keys", "eager"]:
    _states.MAX_REORDERINGS = 0
    serve_model({}, keys)
elif sys.argv[1:] and sys.argv[1] in MODELS:
    first, step = MODELS[sys.argv[1]]
    serve_model(first(), step)
else:
    unittest.main()
