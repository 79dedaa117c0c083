"""Keeps the states of a model as Python's objects. The harness gets only a name for each.

A search ends in time only if equal states have one name, and is right only if states with one name behave alike. A
step can look at the order of a dict, so that order is part of a state. But concurrent ops fill a dict in exponentially
many orders, so the user may declare that the order is irrelevant. Once a search has met too many orders, dicts with the
same items then count as equal, as they do for `==`. From then on, each step is also tried on two other orders, and a
step that they change ends the search.
"""

from __future__ import annotations

import types
from collections import OrderedDict
from collections.abc import Hashable, Iterator
from copy import deepcopy
from typing import Any

#: How many values all states may contain together. It bounds the memory at about a gigabyte.
MAX_VALUES = 5_000_000
#: How many states may differ from an earlier one only in the order of dicts, before such states are merged.
MAX_REORDERINGS = 5_000
#: The length of a name, apart from the number that makes it unique.
NAME_LENGTH = 200

SCALARS = (type(None), bool, int, str, bytes)
#: These are not copied, and equal only themselves.
SHARED = (type, types.FunctionType, types.BuiltinFunctionType)


class Shape:
    """The content of a state. Two states with the same `key` behave alike."""

    def __init__(self, state: object, *, is_ordered: bool) -> None:
        self.size = 0
        #: Its dicts with several items whose order is not in the key.
        self.dicts: list[dict[Any, Any]] = []
        #: Its instances of plain `object`, which are compared by `is`, by their ids.
        self.sentinels: dict[int, Any] = {}
        self._is_ordered = is_ordered
        self._has_aliases = False
        # The objects are kept, since the id of a temporary one could be used again.
        self._visited: dict[int, tuple[int, object]] = {}
        self.key = self._key_of(state)

    @staticmethod
    def of(state: object, *, is_ordered: bool) -> Shape:
        """A second reference to an object has the number of the first, which depends on the order of dicts."""
        shape = Shape(state, is_ordered=is_ordered)
        return Shape(state, is_ordered=True) if shape._has_aliases and not is_ordered else shape

    def _key_of(self, value: Any) -> Hashable:
        self.size += 1
        kind: Any = type(value)
        if kind in SCALARS or isinstance(value, SHARED):
            return kind, value
        if kind is object:
            self.sentinels[id(value)] = value
            return kind, value
        if kind is float:
            return kind, repr(value)
        if kind is tuple:
            return kind, tuple(map(self._key_of, value))
        if kind is frozenset:
            return kind, frozenset(map(self._key_of, value))

        # Any other object may change, so it matters whether two references lead to the same one.
        if id(value) in self._visited:
            self._has_aliases = True
            return "alias", self._visited[id(value)][0]
        is_value = kind.__hash__ not in (None, object.__hash__)
        if not is_value:
            self._visited[id(value)] = len(self._visited), value
        if kind is list:
            return kind, tuple(map(self._key_of, value))
        if kind is set:
            return kind, frozenset(map(self._key_of, value))
        if isinstance(value, dict):
            extras = getattr(value, "default_factory", None), getattr(value, "__dict__", None)
            return kind, self._key_of_items(value), self._key_of(extras)
        return kind, self._key_of_object(value)

    def _key_of_items(self, value: dict[Any, Any]) -> Hashable:
        items = [(self._key_of(key), self._key_of(item)) for key, item in value.items()]
        if self._is_ordered or isinstance(value, OrderedDict):
            return tuple(items)
        if len(items) > 1:
            self.dicts.append(value)
        return frozenset(items)

    def _key_of_object(self, value: Any) -> Hashable:
        """The parts from which `copy` would build it."""
        parts = value.__reduce_ex__(4)
        if isinstance(parts, str):
            return parts
        create, *rest = parts
        return getattr(create, "__qualname__", None), *(
            self._key_of(tuple(part) if hasattr(part, "__next__") else part) for part in rest
        )


class States:
    """All states that a model has returned."""

    def __init__(self, *, may_merge: bool) -> None:
        self._may_merge = may_merge
        #: By the content of a state: with the order of its dicts, and without.
        self._names: dict[Hashable, str] = {}
        self._names_in_any_order: dict[Hashable, str] = {}
        self._states: dict[str, tuple[Any, Shape]] = {}
        self._size = 0

    @property
    def _reorderings(self) -> int:
        """The number of states that differ from an earlier one only in the order of dicts."""
        return len(self._names) - len(self._names_in_any_order)

    @property
    def merges(self) -> bool:
        """Whether a name also stands for the same dicts in other orders."""
        return self._may_merge and self._reorderings >= MAX_REORDERINGS

    def name_of(self, state: object) -> str:
        """The report shows this name."""
        shape = Shape.of(state, is_ordered=True)
        if shape.key in self._names:
            return self._names[shape.key]
        content = Shape.of(state, is_ordered=False).key
        if self.merges and content in self._names_in_any_order:
            return self._names_in_any_order[content]

        self._size += shape.size
        if self._size > MAX_VALUES:
            hint = "check each key by itself"
            if not self._may_merge and self._reorderings >= MAX_REORDERINGS:
                hint = "if the order of dicts doesn't matter to `step`, pass keep_dict_order=False"
            raise MemoryError(f"the states have more than {MAX_VALUES} values; {hint}")
        name = repr(state)[:NAME_LENGTH]
        if name in self._states:
            name = f"{name} #{len(self._states)}"
        self._names[shape.key] = name
        self._names_in_any_order.setdefault(content, name)
        self._states[name] = state, shape
        return name

    def other_orders(self, name: str) -> Iterator[Any]:
        """Copies of a state that its name stands for, too: with all dicts reversed, and with their first items last."""
        if not self.merges:
            return
        for moved in (slice(None, None, -1), slice(1)):
            state = self.copy(name)
            dicts = Shape.of(state, is_ordered=False).dicts
            for mapping in dicts:
                for key in list(mapping)[moved]:
                    dict.__setitem__(mapping, key, dict.pop(mapping, key))
            if dicts:
                yield state

    def copy(self, name: str) -> Any:
        """A step may change its state, and the search comes back to the original."""
        state, shape = self._states[name]
        return deepcopy(state, dict(shape.sentinels))
