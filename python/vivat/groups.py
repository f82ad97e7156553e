"""The functions behind `key_by("column")`, `distinct` and `map_groups`."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import fields, is_dataclass
from typing import Any, Callable

from vivat.batches import Batches


def column(name: str, record: Any) -> Any:
    """Returns a column of a dict, or a field of a data class or named tuple."""
    try:
        return record[name]
    except (KeyError, TypeError):
        if isinstance(record, Mapping):
            reason = f"it has {list(record)}"
        elif is_dataclass(record) or hasattr(record, "_fields"):
            return getattr(record, name)
        else:
            reason = f"it is a {type(record).__name__}, so give key_by a function"
    raise LookupError(f"the record has no column {name!r}: {reason}")


def columns(names: Sequence[str], record: Any) -> tuple[Any, ...]:
    """Returns several columns as one key."""
    return tuple(column(name, record) for name in names)


def as_key(record: Any) -> Any:
    """Returns a key that is equal for equal records, also for those that cannot be hashed."""
    if type(record) in (str, int, float):
        return record
    if isinstance(record, dict):
        return "dict", frozenset((name, as_key(value)) for name, value in record.items())
    if isinstance(record, (list, tuple)):
        return ("list" if isinstance(record, list) else "tuple", *map(as_key, record))
    if isinstance(record, set):
        return frozenset(record)
    if is_dataclass(record):
        values = [getattr(record, field.name) for field in fields(record) if field.compare]
        return "class", type(record).__qualname__, as_key(values)
    return ("array", as_key(record.tolist())) if getattr(record, "ndim", 0) else record


def earlier(first: Any, _second: Any) -> Any:
    """Folds equal records into the first of them."""
    return first


def mapped(
    function: Callable[[Any], Any], group: tuple[Any, list[Any]], floats: bool = False
) -> Iterable[Any]:
    """Calls a function with the rows of a key as a data frame, and returns its records."""
    from vivat import arrow

    rows = arrow.from_records(group[1], None)
    made = function(arrow.converted(arrow.with_floats(rows) if floats else rows, "pandas"))
    if made is None:
        return
    for part in made if isinstance(made, (list, Iterator)) else [made]:
        if hasattr(part, "columns") and hasattr(part, "shape"):
            yield from Batches(arrow.batches_of(part))
        else:
            # A series is a row, as in the `apply` of pandas.
            yield part.to_dict() if hasattr(part, "iloc") else part
