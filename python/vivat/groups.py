"""The functions behind `key_by("column")`, `distinct` and `map_groups`."""

from __future__ import annotations

import copy
import sys
from collections.abc import Iterable, Iterator, Mapping, Sequence
from contextlib import nullcontext
from dataclasses import fields, is_dataclass
from functools import partial
from itertools import chain
from operator import is_
from typing import Any, Callable

from vivat._records.object_columns import check_summaries
from vivat._records.record_remarks import watched
from vivat._task.garbage import lasting_objects
from vivat._task.heartbeat import counted
from vivat.batches import Batches, Parts
from vivat.shuffles import Group, Grouping, Slice, together

# A function of `key_by` gets a table's rows as dicts, so many at a time.
_ROWS = 8192
# A record is searched for `pandas.NA` up to this depth, because it may contain itself.
_DEPTH_MAX = 16
_PLAIN = frozenset(("str", "int", "float", "int64", "float64", "NoneType"))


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


class RowGrouping(Grouping):
    """The shuffle of `map_groups`. It groups records, or slices of a table."""

    def __init__(self, key: Callable[[Any], Any]):
        super().__init__(together)
        self.key = key

    def keyed(self, records: Iterable[Any]) -> Iterator[tuple[Any, Any]]:
        """Yields the pairs that `add` takes."""
        key_of = self.key
        return ((key_of(record), record) for record in counted(records))

    def sliced(self, table: Batches) -> Iterator[tuple[Any, Slice]]:
        """Yields keys with slices of their rows."""
        from vivat._records.group_slices import sliced

        return sliced(table.batches, self._keys_of)

    def _keys_of(self, batch: Any) -> tuple[Iterable[Any], Any]:
        """Returns the keys of a batch, and its rows as the key's function has left them."""
        key_of, names = self.key, batch.schema.names
        if isinstance(key_of, partial) and key_of.func in (column, columns):
            wanted = key_of.args if key_of.func is column else key_of.args[0]
            if wanted and all(names.count(name) == 1 for name in wanted):
                values = [batch.column(name).to_pylist() for name in wanted]
                return values[0] if key_of.func is column else zip(*values), batch
        from vivat._records import arrow

        is_nested = any(type.num_fields for type in batch.schema.types)
        keys, parts = [], []
        for part in arrow.resized([batch], _ROWS):
            rows = part.to_pylist()
            before = part.to_pylist() if is_nested else list(map(dict, rows))
            keys += [key_of(row) for row in counted(rows)]
            # The function may be `lambda row: row.pop("shop")`.
            parts += [part] if rows == before else arrow.batches_of(rows)
        (batch,) = arrow.joined(parts).combine_chunks().to_batches()
        return keys, batch


class GroupMapping:
    """Calls a function with the rows of each key as a data frame."""

    def __init__(self, function: Callable[[Any], Any], has_floats: bool, nulls: str | None = None):
        self.function = function
        self.has_floats = has_floats
        self.nulls = nulls

    def __call__(self, groups: Iterable[Group], track: Callable[[Any], Any] = iter) -> Parts:
        """`track` sees each key when its turn comes, because groups are read ahead."""
        frames = counted(track(self._frames(iter(groups))))
        return Parts(part for _, frame in frames for part in _parts(self.function(frame)))

    def _frames(self, groups: Iterator[Group]) -> Iterator[tuple[Any, Any]]:
        # A task without groups saves the time to import pandas.
        for first in groups:
            # A warm process must still collect the garbage of its earlier inputs.
            with nullcontext() if "pandas" in sys.modules else lasting_objects():
                from vivat._records import arrow, group_frames

            for table, sizes in group_frames.tables_of(chain([first], groups)):
                if self.has_floats:
                    table = arrow.with_floats(table)
                check_summaries(self.function, table, has_nullable_types=True)
                yield from group_frames.frames_of(table, sizes, self.nulls)


def mapped(
    function: Callable[[Any], Any], group: Group, floats: bool = False, nulls: str | None = None
) -> Iterable[Any]:
    """Returns the records that a function makes of one group."""
    return GroupMapping(function, floats, nulls)([group])


def _parts(made: Any) -> Iterator[Any]:
    """Yields what a function has returned as batches, and as lists of records."""
    if made is None:
        return
    for part in watched(made) if isinstance(made, (list, Iterator)) else [made]:
        if hasattr(part, "columns") and hasattr(part, "shape"):
            from vivat._records.arrow import batches_of

            yield from batches_of(part)
        else:
            # A series is a row, as in the `apply` of pandas.
            yield [_without_na(part.to_dict() if hasattr(part, "iloc") else part)]


def _without_na(value: Any, depth: int = 0) -> Any:
    """Returns a record with `None` for `pandas.NA` and `NaT`. It copies only what it changes."""
    kind = type(value)
    if kind.__name__ in _PLAIN or depth > _DEPTH_MAX:
        return value
    if kind.__name__ in ("NAType", "NaTType"):
        return None
    if kind.__name__ in ("IntegerArray", "FloatingArray", "BooleanArray"):
        return value.to_numpy(object, na_value=None)
    if isinstance(value, dict):
        if _PLAIN.issuperset(type(member).__name__ for member in chain(value, value.values())):
            return value
        members = list(value.items())
    elif kind in (list, tuple, set, frozenset) or hasattr(kind, "_make"):
        members = list(value)
    elif is_dataclass(kind):
        members = [(field.name, getattr(value, field.name, None)) for field in fields(value)]
    else:
        return value

    cleaned = [_without_na(member, depth + 1) for member in members]
    return value if all(map(is_, cleaned, members)) else _rebuilt(value, cleaned)


def _rebuilt(value: Any, members: list[Any]) -> Any:
    if isinstance(value, (list, tuple, set, frozenset)):
        return getattr(value, "_make", type(value))(members)
    value = copy.copy(value)
    if isinstance(value, dict):
        value.clear()
        value.update(dict(members))
    else:
        for name, member in members:
            object.__setattr__(value, name, member)
    return value
