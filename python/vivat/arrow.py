"""Converts between Arrow and other forms of a batch, and writes Parquet. No value may change."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence
from contextlib import ExitStack
from itertools import chain
from tempfile import TemporaryFile
from typing import IO, Any

import pyarrow

from vivat.frames import has_labels
from vivat.heartbeat import counted
from vivat.schemas import note_schema
from vivat.texts import is_null_type, names_of, plain, plain_rows

_GROUP_BYTES = 32 << 20
_PIECE_BYTES = 1 << 20
_SAMPLE_ROWS = 20_000
_ADVICE = 'give each column one type and its dicts the same keys, or use format="jsonl"'
_VERSION_MIN = 14

if int(pyarrow.__version__.partition(".")[0]) < _VERSION_MIN:
    raise ImportError(
        f"tables need pyarrow {_VERSION_MIN} or later, and this is {pyarrow.__version__}: upgrade "
        f'it, or add requirements=["pyarrow>={_VERSION_MIN}"] for the workers'
    )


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
                yield from _joined(held).combine_chunks().to_batches()
                held, rows = [], 0
    if held:
        yield from _joined(held).combine_chunks().to_batches()


def converted(batch: pyarrow.RecordBatch, format: str) -> Any:
    """Returns a batch as a function wants it. Integers beside nulls do not become floats."""
    if format == "pandas":
        frame = batch.to_pandas(integer_object_nulls=True)
        for number, column in enumerate(batch.columns):
            if column.type.num_fields and _has_null_integers(column):
                frame.isetitem(number, _objects(column))
        return frame
    if format == "numpy":
        return dict(zip(batch.schema.names, map(_in_numpy, batch.columns)))
    return batch


def with_floats(table: Any) -> Any:
    """Returns a table or batch with floats in its columns of decimals."""
    # Arrow's direct cast does not always give the nearest float.
    columns = [
        column.cast("string").cast("float64") if pyarrow.types.is_decimal(column.type) else column
        for column in table.columns
    ]
    return type(table).from_arrays(columns, table.schema.names)


def _in_numpy(column: pyarrow.Array) -> Any:
    if pyarrow.types.is_dictionary(column.type):
        return _in_numpy(column.dictionary_decode())
    if pyarrow.types.is_fixed_size_list(column.type) and not column.null_count:
        items = _in_numpy(column.flatten())
        return items.reshape(len(column), column.type.list_size, *items.shape[1:])
    if _has_null_integers(column):
        return _objects(column)
    return column.to_numpy(zero_copy_only=False, writable=True)


def _has_null_integers(column: pyarrow.Array) -> bool:
    """Returns true if Arrow would convert integers to floats, at any depth."""
    if pyarrow.types.is_struct(column.type):
        return any(map(_has_null_integers, column.flatten()))
    if hasattr(column, "values"):
        return _has_null_integers(column.values)
    return bool(pyarrow.types.is_integer(column.type) and column.null_count)


def _objects(column: pyarrow.Array) -> Any:
    import numpy

    # `numpy.array` would make a matrix of lists that have one length.
    objects: Any = numpy.empty(len(column), object)
    for number, value in enumerate(column.to_pylist()):
        objects[number] = value
    return objects


def batches_of(made: Any) -> list[pyarrow.RecordBatch]:
    """Returns what a function has returned as batches."""
    if isinstance(made, pyarrow.RecordBatch):
        return [made]
    if isinstance(made, list):
        return [from_records(made, None)] if made else []
    return list(table_of(made).to_batches())


def table_of(made: Any) -> pyarrow.Table:
    """Returns a dict of columns or a data frame as a table."""
    if isinstance(made, dict):
        made = _columns(made)
    elif hasattr(made, "iloc"):
        made = made.reset_index() if has_labels(made) else made
        made = pyarrow.Table.from_pandas(made, preserve_index=False).replace_schema_metadata()
    elif hasattr(made, "to_arrow"):
        made = made.to_arrow()
    return pyarrow.table(made)


def stored(table: pyarrow.Table) -> bytes:
    """Returns a small table as a Parquet file."""
    from pyarrow import parquet

    file = pyarrow.BufferOutputStream()
    parquet.write_table(table, file)
    return bytes(file.getvalue())


def _columns(made: dict[str, Any]) -> dict[str, Any]:
    """Returns the columns of a dict. A single value holds for every row, as in pandas."""
    columns = {name: _column(name, it) for name, it in made.items() if not _is_single(it)}
    lengths = {name: len(column) for name, column in columns.items()}
    if made and len(set(lengths.values())) != 1:
        found = f"have the lengths {lengths}" if lengths else "are single values"
        raise ValueError(
            f"the columns {list(made)} {found}: return lists or arrays of one length, or a list "
            "of records"
        )
    rows = max(lengths.values(), default=0)
    return {
        name: columns[name] if name in columns else _repeated(name, value, rows)
        for name, value in made.items()
    }


def _is_single(value: Any) -> bool:
    is_scalar = isinstance(value, (str, bytes, bytearray, dict, pyarrow.Scalar))
    return is_scalar or not hasattr(value, "__iter__") or getattr(value, "ndim", 1) == 0


def _repeated(name: str, value: Any, rows: int) -> pyarrow.Array:
    if not isinstance(value, pyarrow.Scalar):
        is_numpy = hasattr(value, "dtype")
        value = (pyarrow.array(value.reshape(1)) if is_numpy else _exact(name, [value], None))[0]
    return pyarrow.repeat(value, rows)


def _column(name: str, values: Any) -> Any:
    if isinstance(values, (set, frozenset)):
        raise TypeError(f"the column {name!r} is a set, which has no order: make it a list")
    values = values if hasattr(values, "__len__") else list(values)
    if isinstance(values, list):
        kinds = set(map(type, values)) - {type(None)}
        # Arrow would add keys to dicts, cut times to dates, and turn texts into bytes.
        is_mixed = len(kinds) > 1 and not kinds <= {int, float}
        if dict in kinds or is_mixed or any(map(is_null_type, kinds)):
            return _exact(name, plain(values), None)
    return _array(values)


def _array(values: Any) -> Any:
    """Returns a matrix as a column with a list for each of its rows."""
    if getattr(values, "ndim", 1) < 2:
        return values
    items = pyarrow.array(_array(values.reshape(-1, *values.shape[2:])))
    return pyarrow.FixedSizeListArray.from_arrays(items, values.shape[1])


def from_records(records: Sequence[Any], columns: Sequence[str] | None) -> pyarrow.RecordBatch:
    """Returns records as a batch from which they can be read back equal."""
    return from_rows(list(plain_rows(records, columns)))


def from_rows(rows: Sequence[dict[str, Any]]) -> pyarrow.RecordBatch:
    """Returns plain rows as a batch. A key that a row lacks is null."""
    names = names_of(rows)
    if not names:
        # This keeps the number of rows, for the columns of other batches.
        return pyarrow.RecordBatch.from_struct_array(pyarrow.array(rows, pyarrow.struct([])))
    arrays = [_exact(name, [row.get(name) for row in rows], None) for name in names]
    return pyarrow.RecordBatch.from_arrays(arrays, names)


def _exact(name: str, values: list[Any], type: pyarrow.DataType | None) -> pyarrow.Array:
    try:
        array = pyarrow.array(values, type)
    except (pyarrow.ArrowException, OverflowError, TypeError, UnicodeError) as error:
        raise ValueError(f"column {name!r} cannot be stored ({error}): {_ADVICE}") from None
    stored = array.to_pylist()
    for given, found in zip(values, stored) if stored != values else ():
        if not _is_same(given, found):
            raise ValueError(f"in {name!r}, {given!r:.80} would become {found!r:.80}: {_ADVICE}")
    return array


def _is_same(given: Any, found: Any) -> bool:
    if isinstance(given, dict) and isinstance(found, dict):
        return given.keys() == found.keys() and all(_is_same(given[it], found[it]) for it in given)
    if isinstance(given, list) and isinstance(found, list):
        return len(given) == len(found) and all(map(_is_same, given, found))
    # NaN differs from itself.
    return bool(given == found or (given != given and found != found))


def _common(schemas: Sequence[pyarrow.Schema]) -> pyarrow.Schema:
    return schemas[0] if all(schema == schemas[0] for schema in schemas) else united(schemas)


def _widened(batch: pyarrow.RecordBatch, schema: pyarrow.Schema) -> pyarrow.RecordBatch:
    if batch.schema == schema:
        return batch

    def column(field: pyarrow.Field) -> pyarrow.Array:
        if field.name not in batch.schema.names:
            return pyarrow.nulls(batch.num_rows, field.type)
        found = batch.column(field.name)
        is_same = found.type == field.type
        return found if is_same else _exact(field.name, found.to_pylist(), field.type)

    return pyarrow.RecordBatch.from_arrays(list(map(column, schema)), schema=schema)


def united(found: Sequence[pyarrow.Schema]) -> pyarrow.Schema:
    """Returns the schema that holds the rows of several files or batches."""
    try:
        schema = pyarrow.unify_schemas(found, promote_options="permissive")
    except pyarrow.ArrowException as error:
        raise ValueError(f"{error}: {_ADVICE}") from None
    partial = {name for it in found for name in schema.names if name not in it.names}
    return pyarrow.schema(it.with_nullable(it.nullable or it.name in partial) for it in schema)


def converted_file(data: bytes, schema: pyarrow.Schema) -> Iterator[bytes]:
    """Yields a Parquet file with the same rows and this schema."""
    from pyarrow import parquet

    batches = parquet.ParquetFile(pyarrow.BufferReader(data)).iter_batches()
    nothing = pyarrow.RecordBatch.from_pylist([], schema)
    return parquet_file(chain([nothing], (_widened(it, schema) for it in counted(batches))))


def _joined(batches: Sequence[pyarrow.RecordBatch]) -> pyarrow.Table:
    schema = _common([batch.schema for batch in batches])
    return pyarrow.Table.from_batches([_widened(batch, schema) for batch in batches])


def _row_groups(batches: Iterable[pyarrow.RecordBatch]) -> Iterator[pyarrow.Table]:
    held, size = [], 0
    for batch in batches:
        held.append(batch)
        size += batch.nbytes
        if size >= _GROUP_BYTES:
            yield _joined(held)
            held, size = [], 0
    if held:
        yield _joined(held)


def _repeating(group: pyarrow.Table) -> bool | list[str]:
    """Returns the columns that get a dictionary. Trying one in vain doubles the time to write."""
    if group.num_rows < 4 * _SAMPLE_ROWS or any(it.type.num_fields for it in group.schema):
        return True

    def is_distinct(column: pyarrow.ChunkedArray) -> bool:
        types = pyarrow.types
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
        for group in _row_groups(batches):
            schema = _common([writer.schema, group.schema]) if writer else group.schema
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
