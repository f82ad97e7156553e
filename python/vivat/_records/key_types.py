"""Finds keys of a join whose types keep them from matching.

The kinds of a side are pairs of a position and a word. The key `("a", 1)` has `("key", "a tuple of
2")`, `("key[0]", "text")` and `("key[1]", "a number")`. In a shuffle no task sees both sides, so
tasks report kinds as counters, and the script compares them.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable, Iterator
from typing import Any

from vivat.counters import add_detail, count

Kinds = set[tuple[str, str]]
# A position, and the kinds that the left and the right side have there.
Mismatch = tuple[str, str, str]

_GROUP = "join-keys"
# A job has room for only so many counters.
_FIELDS_MAX = 8
_TEXT, _NUMBER, _FLOAT, _DECIMAL = "text", "a number", "a float", "a decimal"
_NUMBERS = {_NUMBER, _FLOAT, _DECIMAL}
# The kind of a key that may equal those of any other kind.
_UNKNOWN = "an object"
# Classes are known by their names, so that no task has to import them.
_KINDS = {
    **dict.fromkeys(("int", "integer", "bool", "bool_", "Fraction", "complex"), _NUMBER),
    **dict.fromkeys(("float", "floating"), _FLOAT),
    **dict.fromkeys(("timedelta", "timedelta64"), "a duration"),
    "str": _TEXT,
    "bytes": "bytes",
    "Decimal": _DECIMAL,
    "datetime": "a timestamp",
    "date": "a date",
    "time": "a time of day",
    "tuple": "a tuple",
    "frozenset": "a set",
    "UUID": "a UUID",
    "PurePath": "a path",
    "_BaseAddress": "an IP address",
    "Enum": "an enum",
}


def kinds_of(keys: Collection[Any], position: str = "key") -> Kinds:
    """Returns the kinds of keys. Missing values have none."""
    found: Kinds = set()
    for cls in set(map(type, keys)) - {type(None)}:
        names = (base.__name__ for base in cls.__mro__)
        kind = next((_KINDS[name] for name in names if name in _KINDS), _UNKNOWN)
        present = _present(keys, cls)
        if kind == "a tuple":
            found |= _kinds_of_tuples(list(present), position)
        elif kind == "a timestamp":
            zones = {"without" if key.tzinfo is None else "with" for key in present}
            found |= {(position, f"{kind} {word} a time zone") for word in zones}
        elif kind == _DECIMAL:
            # Decimals like 2 and 0.5 do equal their floats.
            found.add((position, kind if any(key != float(key) for key in present) else _NUMBER))
        elif kind != _FLOAT or next(present, None) is not None:
            found.add((position, kind))
    return found


def _present(keys: Iterable[Any], cls: type) -> Iterator[Any]:
    """Yields the keys of a class, except for NaN and NaT."""
    return (key for key in keys if type(key) is cls and key == key)


def _kinds_of_tuples(keys: list[tuple[Any, ...]], position: str) -> Kinds:
    lengths = set(map(len, keys))
    if len(lengths) != 1:
        return {(position, _UNKNOWN)}
    (length,) = lengths
    found = {(position, f"a tuple of {length}")}
    for number in range(min(length, _FIELDS_MAX)):
        found |= kinds_of([key[number] for key in keys], f"{position}[{number}]")
    return found


def mismatch(left: Kinds, right: Kinds) -> Mismatch | None:
    """Returns the first position at which the keys of two sides cannot be equal."""
    for position in sorted(dict(left).keys() & dict(right).keys()):
        lefts, rights = ({kind for at, kind in side if at == position} for side in (left, right))
        for one, other in ((_DECIMAL, _FLOAT), (_FLOAT, _DECIMAL)):
            if one in lefts and other in rights:
                return position, one, other
        are_numbers = lefts & _NUMBERS and rights & _NUMBERS
        if lefts.isdisjoint(rights) and not are_numbers and _UNKNOWN not in lefts | rights:
            return position, min(lefts), min(rights)
    return None


def report_side(side: str, kinds: Kinds) -> None:
    """Reports the kinds that a task has seen on the `left` or the `right` side of a shuffle."""
    for position, kind in kinds:
        count(f"{side}: {position}: {kind}", group=_GROUP)


def report_mismatch(found: Mismatch) -> None:
    """Reports what a task with both sides has found."""
    add_detail("remarks", "key-types")
    count(": ".join(("mismatch", *found)), group=_GROUP)


def warnings_of(counters: Iterable[str]) -> list[str]:
    """Returns the warnings about a job's joins, from the names of its counters."""
    reported: dict[tuple[str, int], set[Any]] = {}
    for counter in counters:
        group, _, name = counter.partition(".")
        if group == _GROUP:
            subject, *fields = name.split(": ")
            reported.setdefault((subject, len(fields)), set()).add(tuple(fields))
    of_shuffle = mismatch(reported.get(("left", 2), set()), reported.get(("right", 2), set()))
    found = {of_shuffle, *reported.get(("mismatch", 3), ())}
    return sorted(_warning(*fields) for fields in found if fields)


def _warning(position: str, left: str, right: str) -> str:
    found = f"the {position} of a join is {left} on the left and {right} on the right"
    if {left, right} == {_DECIMAL, _FLOAT}:
        return (
            f'{found}, and Decimal("0.1") does not match 0.1; convert the decimals, as in '
            'key_by(lambda row: float(row["price"]))'
        )
    if _TEXT in (left, right):
        return (
            f'{found}, so it is text on one side only, and "1" does not match 1; vivat.rows gives '
            "texts, so read with vivat.table, or convert the key in key_by"
        )
    return f"{found}, and those are never equal; convert one of them in key_by"
