"""Converts between Arrow and other forms of a batch, and writes Parquet. No value may change."""

from __future__ import annotations

from collections.abc import Container, Iterable, Iterator, Sequence
from contextlib import ExitStack, suppress
from itertools import chain, groupby
from operator import attrgetter
from tempfile import TemporaryFile
from typing import IO, Any, Callable

import pyarrow
from pyarrow import types

from vivat._client.frames import has_labels
from vivat._records import columns
from vivat._records.arrow_types import (
    contains,
    deserialized,
    is_extension,
    is_list,
    needs_of,
    united,
)
from vivat._records.schemas import note_schema
from vivat._records.texts import is_null_type, names_of, plain, plain_rows
from vivat._task.heartbeat import counted

_GROUP_BYTES = 32 << 20
_PIECE_BYTES = 1 << 20
_SAMPLE_ROWS = 20_000
# Each small batch costs memory beyond that of its values.
_BATCHES_MAX = 4096


def read(source: IO[bytes]) -> Iterator[pyarrow.RecordBatch]:
    """Yields the batches of a stream. The first is empty, and tells the columns."""
    reader = pyarrow.ipc.open_stream(source)
    nothing = [pyarrow.nulls(0, field.type) for field in reader.schema]
    yield pyarrow.RecordBatch.from_arrays(nothing, schema=reader.schema)
    yield from reader


def resized(
    batches: Iterable[pyarrow.RecordBatch], size: int | None
) -> Iterator[pyarrow.RecordBatch]:
    """Yields batches of this many rows, or as they are. None is empty."""
    held: list[pyarrow.RecordBatch] = []
    rows = 0
    for batch in batches:
        while batch.num_rows:
            held.append(batch.slice(0, size and size - rows))
            rows += held[-1].num_rows
            batch = batch.slice(held[-1].num_rows)
            if rows >= (size or 0):
                yield from joined(held).combine_chunks().to_batches()
                held, rows = [], 0
    if held:
        yield from joined(held).combine_chunks().to_batches()


def converted(batch: pyarrow.RecordBatch, format: str) -> Any:
    """Returns a batch as a function wants it. Integers beside nulls do not become floats."""
    if format == "pandas":
        return _in_pandas(batch)
    if format == "numpy":
        return dict(zip(batch.schema.names, map(_in_numpy, batch.columns)))
    return batch


def with_floats(table: Any) -> Any:
    """Returns a table or batch with floats in its columns of decimals."""
    # Arrow's direct cast does not always give the nearest float.
    arrays = [
        column.cast("string").cast("float64") if types.is_decimal(column.type) else column
        for column in table.columns
    ]
    return type(table).from_arrays(arrays, table.schema.names)


def _in_numpy(column: pyarrow.Array) -> Any:
    if types.is_dictionary(column.type):
        return _in_numpy(column.dictionary_decode())
    if types.is_fixed_size_list(column.type) and not column.null_count:
        items = _in_numpy(column.flatten())
        return items.reshape(len(column), column.type.list_size, *items.shape[1:])
    if _has_nulls(column, types.is_integer):
        return objects(column)
    return column.to_numpy(zero_copy_only=False, writable=True)


def _in_pandas(batch: pyarrow.RecordBatch) -> Any:
    arrays, replaced = batch.columns, {}
    for number, column in enumerate(arrays):
        if column.type.num_fields and needs_objects(column):
            arrays[number], replaced[number] = pyarrow.nulls(len(column)), objects(column)
    frame = _with_columns(batch, arrays).to_pandas(integer_object_nulls=True)
    for number, values in replaced.items():
        frame.isetitem(number, values)
    return frame


def needs_objects(column: pyarrow.Array) -> bool:
    """Returns true for a nested column or an extension that Arrow would change for pandas."""
    if loses_values_in_pandas(column.type):
        return True
    if column.type.num_fields and _has_nulls(column, types.is_integer):
        return True
    return contains(column.type, types.is_map) and _has_nulls(column, types.is_floating)


def loses_values_in_pandas(type: pyarrow.DataType) -> bool:
    """Returns true if Arrow's conversion would fail or change values, even without nulls."""
    return contains(type, _is_lost_in_pandas) if type.num_fields else is_extension(type)


def _is_lost_in_pandas(type: pyarrow.DataType) -> bool:
    """Returns true if Arrow refuses a type's members, drops their zones, or makes them numbers."""
    if is_list(type):
        has_zone = bool(getattr(type.value_type, "tz", None))
        return has_zone or contains(type, types.is_fixed_size_binary)
    if types.is_struct(type):
        return contains(type, lambda member: getattr(member, "unit", "") == "ns")
    if types.is_map(type):
        return contains(type, types.is_temporal) or contains(type, types.is_fixed_size_binary)
    return is_extension(type)


def _has_nulls(column: pyarrow.Array, is_wanted: Callable[[pyarrow.DataType], bool]) -> bool:
    """Returns true if values of some kind have a null, at any depth. NumPy would get NaN for it."""
    if types.is_struct(column.type):
        return any(_has_nulls(member, is_wanted) for member in column.flatten())
    if hasattr(column, "values"):
        return _has_nulls(column.values, is_wanted)
    return bool(is_wanted(column.type) and column.null_count)


def objects(column: pyarrow.Array) -> Any:
    """Returns a NumPy array of a column's Python values."""
    import numpy

    # `numpy.array` would make a matrix of lists that have one length.
    values: Any = numpy.empty(len(column), object)
    for number, value in enumerate(column.to_pylist()):
        values[number] = value
    return values


def batches_of(made: Any) -> list[pyarrow.RecordBatch]:
    """Returns what a function has returned as batches."""
    if isinstance(made, pyarrow.RecordBatch):
        return [made]
    if isinstance(made, list):
        return [from_rows(list(plain_rows(made, None)))] if made else []
    return list(table_of(made).to_batches())


def table_of(made: Any) -> pyarrow.Table:
    """Returns a dict of columns or a data frame as a table."""
    if isinstance(made, dict):
        made = _columns(made)
    elif hasattr(made, "iloc"):
        return _from_pandas(made.reset_index() if has_labels(made) else made)
    elif hasattr(made, "to_arrow"):
        made = made.to_arrow()
    return pyarrow.table(made)


def _from_pandas(frame: Any) -> pyarrow.Table:
    names = frame.columns.tolist()
    if set(map(type, names)) != {str} or len(set(names)) < len(names):
        return pyarrow.Table.from_pandas(frame, preserve_index=False).replace_schema_metadata()
    known = columns.carried_types(names)
    arrays = [_from_series(name, series, known[name]) for name, series in frame.items()]
    return pyarrow.Table.from_arrays(arrays, names)


def _from_series(name: str, series: Any, known: Sequence[pyarrow.DataType]) -> Any:
    """Converts a column of a data frame. Objects have no type, so a carried one may apply."""
    if series.dtype != object:
        # Arrow takes long to find the values of a series. Those of a time have no zone.
        has_zone = hasattr(series.dtype, "tz")
        is_plain = series.dtype.kind in "biufM" and not has_zone
        return pyarrow.array(series.values if is_plain else series, from_pandas=True)
    if any(contains(type, _is_lost_in_pandas) or contains(type, types.is_map) for type in known):
        with suppress(*columns.REFUSALS):
            return columns.from_values(name, _values_of(series), known)
    try:
        array = pyarrow.array(series)
    except columns.REFUSALS:
        return columns.from_values(name, _values_of(series), known)
    if _has_numpy_numbers(series):
        # The function has chosen the type of the numbers, but cannot choose the kind of list.
        items = getattr(array.type, "value_type", None)
        known = [type for type in known if is_list(type) and type.value_type == items]
    kept = columns.restored(array, known)
    return array if kept is None else kept


def _has_numpy_numbers(values: Iterable[Any]) -> bool:
    first = next((value for value in values if value is not None), None)
    return getattr(getattr(first, "dtype", None), "kind", "") in ("i", "u", "f")


def untyped_names(made: Any) -> list[str]:
    """Returns the columns of a function's result that are Python objects, and so have no type."""
    if isinstance(made, list):
        return names_of(made)
    if not isinstance(made, dict) and not hasattr(made, "iloc"):
        return []
    return [name for name, values in made.items() if _is_untyped(values)]


def _is_untyped(values: Any) -> bool:
    if _is_single(values) or isinstance(values, (pyarrow.Array, pyarrow.ChunkedArray)):
        return False
    if isinstance(values, Iterator):
        return True
    return str(getattr(values, "dtype", "object")) == "object" and not _has_numpy_numbers(values)


def _values_of(series: Any) -> list[Any]:
    return [None if is_null else plain(value) for value, is_null in zip(series, series.isna())]


def stored(table: pyarrow.Table) -> bytes:
    """Returns a small table as a Parquet file."""
    from pyarrow import parquet

    file = pyarrow.BufferOutputStream()
    parquet.write_table(table, file)
    return bytes(file.getvalue())


def _columns(made: dict[str, Any]) -> dict[str, Any]:
    """Returns the columns of a dict. A single value holds for every row, as in pandas."""
    known = columns.carried_types(made)
    arrays = {
        name: _column(name, values, known[name])
        for name, values in made.items()
        if not _is_single(values)
    }
    lengths = {name: len(array) for name, array in arrays.items()}
    if made and len(set(lengths.values())) != 1:
        found = f"have the lengths {lengths}" if lengths else "are single values"
        raise ValueError(
            f"the columns {list(made)} {found}: return lists or arrays of one length, or a list "
            "of records"
        )
    rows = max(lengths.values(), default=0)
    return {
        name: arrays[name] if name in arrays else _repeated(name, value, rows)
        for name, value in made.items()
    }


def _is_single(value: Any) -> bool:
    is_scalar = isinstance(value, (str, bytes, bytearray, dict, pyarrow.Scalar))
    return is_scalar or not hasattr(value, "__iter__") or getattr(value, "ndim", 1) == 0


def _repeated(name: str, value: Any, rows: int) -> pyarrow.Array:
    if hasattr(value, "dtype"):
        value = pyarrow.array(value.reshape(1))[0]
    elif not isinstance(value, pyarrow.Scalar):
        value = columns.from_values(name, [value], ())[0]
    return pyarrow.repeat(value, rows)


def _column(name: str, values: Any, known: Sequence[pyarrow.DataType]) -> Any:
    if isinstance(values, (set, frozenset)):
        raise TypeError(f"the column {name!r} is a set, which has no order: make it a list")
    values = values if hasattr(values, "__len__") else list(values)
    if isinstance(values, list):
        kinds = set(map(type, values)) - {type(None)}
        # Arrow would add keys to dicts, cut times to dates, and turn texts into bytes.
        is_mixed = len(kinds) > 1 and not kinds <= {int, float}
        if dict in kinds or is_mixed or any(map(is_null_type, kinds)):
            return columns.from_values(name, plain(values), known)
    elif getattr(values, "dtype", None) != "object" or values.ndim != 1:
        return _array(values)
    if hasattr(values, "iloc"):
        return _from_series(name, values, known)
    return _from_objects(name, values, known)


def _from_objects(name: str, values: Any, known: Sequence[pyarrow.DataType]) -> pyarrow.Array:
    if known and not any(hasattr(value, "dtype") for value in values):
        with suppress(*columns.REFUSALS):
            return columns.from_values(name, plain(list(values)), known)
    try:
        return pyarrow.array(values)
    except columns.REFUSALS:
        return columns.from_values(name, plain(list(values)), known)


def _array(values: Any) -> Any:
    """Returns a matrix as a column with a list for each of its rows."""
    if getattr(values, "ndim", 1) < 2:
        return values
    items = pyarrow.array(_array(values.reshape(-1, *values.shape[2:])))
    return pyarrow.FixedSizeListArray.from_arrays(items, values.shape[1])


def from_rows(rows: Sequence[dict[str, Any]]) -> pyarrow.RecordBatch:
    """Returns plain rows as a batch. A key that a row lacks is null."""
    names = names_of(rows)
    if not names:
        # This keeps the number of rows, for the columns of other batches.
        return pyarrow.RecordBatch.from_struct_array(pyarrow.array(rows, pyarrow.struct([])))
    arrays = [
        columns.from_values(name, [row.get(name) for row in rows], known)
        for name, known in columns.carried_types(names).items()
    ]
    return pyarrow.RecordBatch.from_arrays(arrays, names)


def as_records(
    batch: pyarrow.RecordBatch, names: Container[str] | None = None
) -> pyarrow.RecordBatch:
    """Gives the named columns, or all, the types of their Python values, like int64 for int8."""
    arrays = [
        columns.as_records(column) if names is None or name in names else column
        for name, column in zip(batch.schema.names, batch.columns)
    ]
    return _with_columns(batch, arrays)


def changed_types(own: pyarrow.Schema, given: pyarrow.Schema, format: str) -> dict[str, Any]:
    """Returns the types in which untouched columns come back from a function, if not their own."""
    returned = given.types
    if format == "pandas":
        returned = [pyarrow.large_string() if type == "string" else type for type in returned]
    return {field.name: type for field, type in zip(own, returned) if type != field.type}


def restored(batch: pyarrow.RecordBatch, names: Container[str]) -> pyarrow.RecordBatch:
    """Gives the columns with these names their carried types, if a function has kept them."""
    known = columns.carried_types(batch.schema.names)
    arrays = batch.columns
    for number, name in enumerate(batch.schema.names):
        if name in names and (kept := columns.restored(arrays[number], known[name])) is not None:
            arrays[number] = kept
    return _with_columns(batch, arrays)


def _with_columns(batch: pyarrow.RecordBatch, arrays: list[pyarrow.Array]) -> pyarrow.RecordBatch:
    if [array.type for array in arrays] == batch.schema.types:
        return batch
    return pyarrow.RecordBatch.from_arrays(arrays, batch.schema.names)


def _widened(batch: pyarrow.RecordBatch, schema: pyarrow.Schema) -> pyarrow.RecordBatch:
    if batch.schema == schema:
        return batch

    def column(field: pyarrow.Field) -> pyarrow.Array:
        if field.name not in batch.schema.names:
            return pyarrow.nulls(batch.num_rows, field.type)
        found = batch.column(field.name)
        is_same = found.type == field.type
        return found if is_same else columns.exact(field.name, found.to_pylist(), field.type)

    return pyarrow.RecordBatch.from_arrays(list(map(column, schema)), schema=schema)


def converted_file(data: bytes, schema: pyarrow.Schema) -> Iterator[bytes]:
    """Yields a Parquet file with the same rows and this schema."""
    from pyarrow import parquet

    batches = parquet.ParquetFile(pyarrow.BufferReader(data)).iter_batches()
    nothing = pyarrow.RecordBatch.from_pylist([], schema)
    return parquet_file(chain([nothing], (_widened(it, schema) for it in counted(batches))))


def joined(batches: Sequence[pyarrow.RecordBatch]) -> pyarrow.Table:
    """Returns batches as one table, whose types hold the values of all."""
    schema = united([batch.schema for batch in batches], map(needs_of, batches))
    return pyarrow.Table.from_batches([_widened(batch, schema) for batch in batches])


def _copied(batch: pyarrow.RecordBatch) -> pyarrow.RecordBatch:
    """Returns a batch without dictionaries, whose indices may be too small for several batches."""
    arrays = [
        column.dictionary_decode()
        if isinstance(column, pyarrow.DictionaryArray)
        else pyarrow.concat_arrays([column])
        for column in batch.columns
    ]
    return pyarrow.RecordBatch.from_arrays(arrays, batch.schema.names) if arrays else batch


def coalesced(batches: Iterable[pyarrow.RecordBatch]) -> Iterator[pyarrow.RecordBatch]:
    """Yields fewer and larger batches, of which none is empty."""
    # Arrow shares the memory of a frame or an array, which a function may fill again.
    for _, run in groupby(map(_copied, filter(len, batches)), attrgetter("schema")):
        for table in _row_groups(run):
            yield from table.combine_chunks().to_batches()


def _row_groups(batches: Iterable[pyarrow.RecordBatch]) -> Iterator[pyarrow.Table]:
    held, size = [], 0
    for batch in batches:
        held.append(batch)
        size += batch.nbytes
        if size >= _GROUP_BYTES or len(held) >= _BATCHES_MAX:
            yield joined(held)
            held, size = [], 0
    if held:
        yield joined(held)


def _repeating(group: pyarrow.Table) -> bool | list[str]:
    """Returns the columns that get a dictionary. Trying one in vain doubles the time to write."""
    if group.num_rows < 4 * _SAMPLE_ROWS or any(it.type.num_fields for it in group.schema):
        return True

    def is_distinct(column: pyarrow.ChunkedArray) -> bool:
        kinds = (types.is_integer, types.is_float64, types.is_timestamp, types.is_string)
        is_countable = any(is_kind(column.type) for is_kind in kinds)
        return is_countable and len(column[:_SAMPLE_ROWS].unique()) > 0.99 * _SAMPLE_ROWS

    return [name for name, it in zip(group.schema.names, group.columns) if not is_distinct(it)]


def parquet_file(batches: Iterable[pyarrow.RecordBatch]) -> Iterator[bytes]:
    """Yields the bytes of a file, or none if not even its columns are known.

    It is written to the disk first, because a later batch may need wider types than the first.
    """
    from pyarrow import parquet

    with ExitStack() as stack:
        file: Any = None
        writer: Any = None
        needs: set[bytes] = set()
        for group in _row_groups(batches):
            needs.update(needs_of(batch).serialize().to_pybytes() for batch in group.to_batches())
            found = [writer.schema, group.schema] if writer else [group.schema]
            schema = united(found, map(deserialized, sorted(needs)))
            if group.num_rows and not schema.names:
                raise ValueError('no row has a key: name them in columns=, or use format="jsonl"')
            if writer is None or schema != writer.schema:
                earlier: Iterable[pyarrow.RecordBatch] = ()
                if writer:
                    writer.close()
                    earlier = counted(parquet.ParquetFile(file).iter_batches())
                file = stack.enter_context(TemporaryFile())
                writer = parquet.ParquetWriter(file, schema, use_dictionary=_repeating(group))
                stack.enter_context(writer)
                for batch in earlier:
                    writer.write_batch(_widened(batch, schema))
            widened = [_widened(batch, schema) for batch in group.to_batches()]
            writer.write_table(pyarrow.Table.from_batches(widened, schema))
        if writer:
            writer.close()
            note_schema(parquet.read_schema(file))
            file.seek(0)
            yield from iter(lambda: file.read(_PIECE_BYTES), b"")
        else:
            note_schema(None)
