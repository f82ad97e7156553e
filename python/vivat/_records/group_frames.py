"""Makes the data frames that the function of `map_groups` gets.

Converting a table to pandas takes as long for ten rows as for thousands. So consecutive groups of
one schema are converted together, and each gets its rows of that frame.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from contextlib import suppress
from itertools import chain, groupby
from typing import Any

import numpy
import pandas
import pyarrow
from pyarrow import types

from vivat._records import arrow, group_slices, record_remarks
from vivat._records.arrow_types import contains
from vivat._records.texts import plain_rows
from vivat.shuffles import Group, Slice, chunks_of

# NumPy has no null for these types. Objects would be left out of summaries, and floats lose digits.
_NULLABLE = {
    pyarrow.int64(): pandas.Int64Dtype(),
    pyarrow.uint64(): pandas.UInt64Dtype(),
    pyarrow.bool_(): pandas.BooleanDtype(),
}
_COPIES_ON_WRITE = int(pandas.__version__.partition(".")[0]) >= 3

# A table, and the key and number of rows of each group in it.
Chunk = tuple[pyarrow.Table, list[tuple[Any, int]]]


def tables_of(groups: Iterable[Group]) -> Iterator[Chunk]:
    """Yields the rows of the groups as tables."""
    for chunk in chunks_of(groups):
        for schema, run in groupby(chunk, _schema_of):
            if schema:
                yield _from_slices(list(run))
            else:
                yield from _from_others(list(run))


def _schema_of(group: Group) -> bytes | None:
    """Returns the schema of a group that consists of slices with the same one."""
    schemas = {value.schema if type(value) is Slice else None for value in group[1]}
    return schemas.pop() if len(schemas) == 1 else None


def _from_slices(groups: list[Group]) -> Chunk:
    batches, sizes = [], []
    for key, slices in groups:
        own = list(group_slices.batches_of(slices))
        batches += own
        sizes.append((key, sum(map(len, own))))
    return pyarrow.Table.from_batches(batches).combine_chunks(), sizes


def _from_others(groups: list[Group]) -> Iterator[Chunk]:
    rows = list(chain.from_iterable(values for _, values in groups))
    table = None
    if _are_uniform(rows):
        with suppress(TypeError, ValueError):
            table = arrow.joined([_from_records(rows)])
    if table is not None:
        yield table, [(key, len(values)) for key, values in groups]
        return

    for key, values in groups:
        batches: list[pyarrow.RecordBatch] = []
        for are_slices, run in groupby(values, lambda value: type(value) is Slice):
            part = list(run)
            batches += group_slices.batches_of(part) if are_slices else [_from_records(part)]
        table = arrow.joined(batches)
        yield table, [(key, len(table))]


def _from_records(records: Iterable[Any]) -> pyarrow.RecordBatch:
    return arrow.as_records(arrow.from_rows(list(plain_rows(records, None))))


def _are_uniform(rows: list[Any]) -> bool:
    """Returns true if no group would get other columns or types from the rows of its neighbours."""
    if set(map(type, rows)) != {dict} or len(set(map(tuple, rows))) > 1:
        return False
    for name in rows[0]:
        values = [row[name] for row in rows if row[name] is not None]
        if not values:
            continue
        first = values[0]
        is_nested = hasattr(first, "__len__") and not isinstance(first, (str, bytes))
        if is_nested or len(set(map(type, values))) > 1:
            return False
        if hasattr(first, "tzinfo") and any(value.tzinfo != first.tzinfo for value in values):
            return False
        if hasattr(first, "same_quantum") and not all(map(first.same_quantum, values)):
            return False
    return True


def frames_of(
    table: pyarrow.Table, sizes: Iterable[tuple[Any, int]], nulls: str | None
) -> Iterator[tuple[Any, Any]]:
    """Yields each key with its frame. `nulls` is the keyword of `map_groups`."""
    varying: dict[int, _Nullable | _Nested | _Texts | _WithNan] = {}
    has_nan = nulls == "nan"
    for number, (name, column) in enumerate(zip(table.schema.names, table.columns)):
        if column.type in _NULLABLE and column.null_count:
            varying[number] = _WithNan(name, column) if has_nan else _Nullable(name, column, nulls)
            filled = column.fill_null(False if types.is_boolean(column.type) else 0)
        elif types.is_string(column.type) and column.null_count and not has_nan:
            varying[number], filled = _Texts(column), column
        elif any(map(arrow.needs_objects, column.chunks)):
            is_converted = has_nan and _returns_from_pandas(column.type)
            varying[number] = _WithNan(name, column) if is_converted else _Nested(column)
            filled = pyarrow.nulls(len(column))
        else:
            continue
        table = table.set_column(number, name, filled)

    whole, start = table.to_pandas(), 0
    for key, size in sizes:
        frame = whole.iloc[start : start + size]
        if not _COPIES_ON_WRITE:
            frame = frame.copy()
        frame.index = pandas.RangeIndex(size)
        record_remarks.begin_frame()
        for number, source in varying.items():
            if (values := source.of_group(start, size)) is not None:
                frame.isetitem(number, values)
        yield key, frame
        start += size


def _returns_from_pandas(type: pyarrow.DataType) -> bool:
    """Returns true if a function can return a nested column as Arrow has converted it."""
    return not arrow.loses_values_in_pandas(type) and not contains(type, types.is_map)


class _Nullable:
    """A column of integers or booleans. It has a nullable type in the groups with a null."""

    def __init__(self, name: str, column: pyarrow.ChunkedArray, nulls: str | None):
        self._name, self._is_chosen = name, nulls is not None
        self._values = column.to_pandas(types_mapper=_NULLABLE.get).array
        self._nulls_before = numpy.concatenate([[0], self._values.isna().cumsum()])

    def of_group(self, start: int, size: int) -> Any:
        if self._nulls_before[start] == self._nulls_before[start + size]:
            return None
        if not self._is_chosen:
            record_remarks.note_nullable(self._name)
        return self._values[start : start + size].copy()


class _WithNan:
    """A column as Arrow converts each group's part. Integers beside a null become floats."""

    def __init__(self, name: str, column: pyarrow.ChunkedArray):
        self._name, self._column = name, column

    def of_group(self, start: int, size: int) -> Any:
        values = self._column.slice(start, size)
        if not values.type.num_fields and not values.null_count:
            return None
        values = pyarrow.concat_arrays(values.chunks)
        for integer in _integers_beside_nulls(values):
            if integer is not None and float(integer) != integer:
                raise ValueError(
                    f"the column {self._name!r} has a null, and {integer}, which a float cannot "
                    'hold: give nulls="nullable" to map_groups, or drop the column before'
                )
        return values.to_numpy(zero_copy_only=False, writable=True)


def _integers_beside_nulls(values: pyarrow.Array) -> Iterator[int | None]:
    """Yields those that Arrow converts to floats, at any depth."""
    if types.is_struct(values.type):
        for member in values.flatten():
            yield from _integers_beside_nulls(member)
    elif values.type.num_fields:
        yield from _integers_beside_nulls(values.values)
    elif types.is_integer(values.type) and values.null_count:
        yield from values.to_pylist()


class _Texts:
    """A column of texts. A group with only nulls gets `None`, so that a null key is not NaN."""

    def __init__(self, column: pyarrow.ChunkedArray):
        self._column = column

    def of_group(self, start: int, size: int) -> Any:
        has_text = self._column.slice(start, size).null_count < size
        return None if has_text else numpy.full(size, None)


class _Nested:
    """A column that has Python objects in the groups whose values NumPy would change."""

    def __init__(self, column: pyarrow.ChunkedArray):
        self._column = column

    def of_group(self, start: int, size: int) -> Any:
        values = pyarrow.concat_arrays(self._column.slice(start, size).chunks)
        return arrow.objects(values) if arrow.needs_objects(values) else values.to_pandas().values
