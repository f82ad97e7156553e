"""Rules about Arrow types: which ones records have, and which one holds the values of several."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence
from contextlib import suppress
from functools import cache, lru_cache
from typing import Any, Callable

import pyarrow
from pyarrow import types

ADVICE = 'give each column one type and its dicts the same keys, or use format="jsonl"'
INT64_MAX = (1 << 63) - 1

_NANOSECONDS = {"s": 10**9, "ms": 10**6, "us": 10**3}
# Marks a column with values beyond the range of int64, or beyond that of times in nanoseconds.
_NEEDS_RANGE = {b"needs": b"range"}
_VERSION_MIN = 14

if int(pyarrow.__version__.partition(".")[0]) < _VERSION_MIN:
    raise ImportError(
        f"tables need pyarrow {_VERSION_MIN} or later, and this is {pyarrow.__version__}: upgrade "
        f'it, or add requirements=["pyarrow>={_VERSION_MIN}"] for the workers'
    )


def is_list(type: pyarrow.DataType) -> bool:
    """Returns true for lists of any layout, but not for maps."""
    return bool(types.is_list(type) or types.is_large_list(type) or types.is_fixed_size_list(type))


def is_extension(type: pyarrow.DataType) -> bool:
    """Returns true for a type that gives a meaning to another, as UUID does to 16 bytes."""
    return isinstance(type, pyarrow.BaseExtensionType)


def storage_of(type: pyarrow.DataType) -> pyarrow.DataType:
    """Returns the type with the same layout that has no extension at any depth."""
    return type.storage_type if is_extension(type) else _with_members(type, storage_of)


def _with_members(
    type: pyarrow.DataType, change: Callable[[pyarrow.DataType], pyarrow.DataType]
) -> pyarrow.DataType:
    if is_list(type):
        return _with_items(type, change(type.value_type))
    if types.is_struct(type):
        return pyarrow.struct(field.with_type(change(field.type)) for field in type)
    if types.is_map(type):
        key = type.key_field.with_type(change(type.key_type))
        item = type.item_field.with_type(change(type.item_type))
        return pyarrow.map_(key, item, type.keys_sorted)
    return type


def as_carried(type: pyarrow.DataType) -> pyarrow.DataType:
    """Returns the type that travels with a column's values."""
    # Values do not tell the order of their categories.
    if types.is_dictionary(type):
        return as_carried(type.value_type)
    if _is_of_pandas(type) or types.is_large_string(type):
        return of_records(type)
    if types.is_fixed_size_list(type) and not _stores_null_vectors():
        type = pyarrow.list_(type.value_field)
    return _with_members(type, as_carried)


def _is_of_pandas(type: pyarrow.DataType) -> bool:
    """Returns true for periods and intervals, which are integers and dicts in a row."""
    return is_extension(type) and type.extension_name.startswith("pandas.")


@cache
def _stores_null_vectors() -> bool:
    """Returns false if this pyarrow fails on Parquet with a null for a list of a fixed size."""
    from pyarrow import parquet

    file, nulls = pyarrow.BufferOutputStream(), pyarrow.nulls(1, pyarrow.list_(pyarrow.int8(), 2))
    try:
        parquet.write_table(pyarrow.Table.from_arrays([nulls], ["vector"]), file)
        parquet.ParquetFile(file.getvalue()).read()
    except pyarrow.ArrowException:
        return False
    return True


def contains(type: pyarrow.DataType, is_wanted: Callable[[pyarrow.DataType], bool]) -> bool:
    """Returns true if a type, or one at any depth within it, passes a test."""
    inner = (type.field(number).type for number in range(type.num_fields))
    return is_wanted(type) or any(contains(member, is_wanted) for member in inner)


def of_records(type: pyarrow.DataType) -> pyarrow.DataType:
    """Returns the type that Arrow infers from the Python values of a type, like int64 for int8."""
    if types.is_integer(type):
        return pyarrow.int64()
    if types.is_floating(type):
        return pyarrow.float64()
    if types.is_timestamp(type):
        return pyarrow.timestamp("us", type.tz)
    if types.is_duration(type):
        return pyarrow.duration("us")
    if types.is_time(type):
        return pyarrow.time64("us")
    if types.is_date(type):
        return pyarrow.date32()
    if types.is_dictionary(type):
        return of_records(type.value_type)
    if _is_of_pandas(type):
        return of_records(type.storage_type)
    if is_list(type):
        return pyarrow.list_(of_records(type.value_type))
    if types.is_struct(type):
        return pyarrow.struct([(field.name, of_records(field.type)) for field in type])
    # Older versions of pyarrow know no views.
    if str(type) in ("large_string", "string_view"):
        return pyarrow.string()
    if str(type) in ("large_binary", "binary_view") or types.is_fixed_size_binary(type):
        return pyarrow.binary()
    return type


@lru_cache(64)
def deserialized(schema: bytes) -> pyarrow.Schema:
    """Returns a schema from its serialized form."""
    return pyarrow.ipc.read_schema(pyarrow.py_buffer(schema))


def promoted(found: Iterable[pyarrow.DataType], name: str) -> pyarrow.DataType:
    """Returns the widest of a column's types. Raises `ValueError` if there is none."""
    schemas = [pyarrow.schema([(name, type)]) for type in found]
    try:
        return pyarrow.unify_schemas(schemas, promote_options="permissive").types[0]
    except pyarrow.ArrowException as error:
        raise ValueError(f"{error}: {ADVICE}") from None


def _fields_by_name(schemas: Iterable[pyarrow.Schema]) -> dict[str, list[pyarrow.Field]]:
    fields: dict[str, list[pyarrow.Field]] = {}
    for schema in schemas:
        if len(set(schema.names)) < len(schema):
            raise ValueError(f"the columns {schema.names} repeat a name: rename one of them")
        for field in schema:
            fields.setdefault(field.name, []).append(field)
    return fields


def conflicts(schemas: Iterable[pyarrow.Schema]) -> list[str]:
    """Returns the columns that have several types, apart from that of nulls."""
    return [
        name
        for name, fields in _fields_by_name(schemas).items()
        if len({field.type for field in fields} - {pyarrow.null()}) > 1
    ]


def united(found: Sequence[pyarrow.Schema], needs: Iterable[pyarrow.Schema]) -> pyarrow.Schema:
    """Returns the schema that holds the rows of several files or batches.

    Types alone cannot settle a conflict. A batch with only nulls has the type of its source, even
    if a function has converted the column. And neither int64 nor uint64 holds all of the other. So
    `needs` has what `needs_of` says about the values. It is read only if there is a conflict.
    """
    if all(schema == found[0] for schema in found):
        return found[0]
    in_conflict = conflicts(found)
    needed = _fields_by_name(needs) if in_conflict else {}

    columns = []
    for name, fields in _fields_by_name(found).items():
        own = [field.type for field in fields]
        if name in in_conflict and name in needed:
            type = _settled(name, own, needed[name])
        else:
            type = promoted(own, name)
        is_nullable = len(fields) < len(found) or any(field.nullable for field in fields)
        columns.append(fields[0].with_type(type).with_nullable(is_nullable))
    return pyarrow.schema(columns)


def _settled(
    name: str, found: Sequence[pyarrow.DataType], needs: Sequence[pyarrow.Field]
) -> pyarrow.DataType:
    type = promoted((need.type for need in needs), name)
    if contains(type, types.is_null):
        with suppress(ValueError):
            type = promoted(found, name)
    elif contains(type, types.is_decimal128):
        # Decimals keep their spare digits, unless that takes more than the 38 that queries read.
        with suppress(ValueError):
            wider = promoted(found, name)
            type = wider if contains(wider, types.is_decimal128) else type
    for need in needs:
        if need.metadata == _NEEDS_RANGE:
            type = _with_range(type, need.type)
    return type


def _with_range(type: pyarrow.DataType, needed: pyarrow.DataType) -> pyarrow.DataType:
    """Takes back the promotions that lose range: from uint64 to int64, and to nanoseconds."""
    if is_list(type) and is_list(needed):
        return _with_items(type, _with_range(type.value_type, needed.value_type))
    if types.is_struct(type) and types.is_struct(needed):
        inner = {field.name: field.type for field in needed}
        return pyarrow.struct(
            field.with_type(_with_range(field.type, inner.get(field.name, field.type)))
            for field in type
        )
    if getattr(type, "unit", "") == "ns" and _is_coarse_time(needed):
        return of_records(type)
    return needed if types.is_int64(type) and types.is_uint64(needed) else type


def _with_items(type: pyarrow.DataType, items: pyarrow.DataType) -> pyarrow.DataType:
    field = type.value_field.with_nullable(type.value_field.nullable or types.is_null(items))
    if types.is_large_list(type):
        return pyarrow.large_list(field.with_type(items))
    return pyarrow.list_(field.with_type(items), getattr(type, "list_size", -1))


def _is_coarse_time(type: pyarrow.DataType) -> bool:
    return bool(types.is_timestamp(type) or types.is_duration(type)) and type.unit in _NANOSECONDS


def needs_of(batch: pyarrow.RecordBatch) -> pyarrow.Schema:
    """Returns the types that a batch's values need, such as null for none. Marks wide ranges."""
    fields = []
    for name, column in zip(batch.schema.names, batch.columns):
        mark = _NEEDS_RANGE if any(map(_needs_range, _leaves(column))) else None
        fields.append(pyarrow.field(name, _used_type(column), metadata=mark))
    return pyarrow.schema(fields)


def _used_type(column: pyarrow.Array) -> pyarrow.DataType:
    type = column.type
    if column.null_count == len(column):
        return pyarrow.null()
    if types.is_decimal128(type):
        digits = _magnitude(column).adjusted() + 1 + type.scale
        return pyarrow.decimal128(min(max(digits, type.scale, 1), type.precision), type.scale)
    if types.is_struct(type):
        members = zip(type, column.flatten())
        return pyarrow.struct([(field.name, _used_type(values)) for field, values in members])
    if is_list(type):
        items = _items(column)
        return _with_items(type, _used_type(items)) if len(items) else pyarrow.null()
    return pyarrow.null() if types.is_map(type) and not len(column.values) else type


def _items(lists: pyarrow.Array) -> pyarrow.Array:
    try:
        return lists.flatten()
    except pyarrow.ArrowNotImplementedError:
        # Arrow cannot build the empty result if the items hold an extension.
        return lists.values[:0]


def _leaves(column: pyarrow.Array) -> Iterator[pyarrow.Array]:
    if types.is_struct(column.type):
        for member in column.flatten():
            yield from _leaves(member)
    elif is_list(column.type):
        yield from _leaves(_items(column))
    else:
        yield column


def _needs_range(values: pyarrow.Array) -> bool:
    limit = INT64_MAX
    if _is_coarse_time(values.type):
        limit //= _NANOSECONDS[values.type.unit]
        values = values.view(pyarrow.int64())
    elif not types.is_uint64(values.type):
        return False
    return bool(_magnitude(values) > limit)


def _magnitude(values: pyarrow.Array) -> Any:
    from pyarrow import compute

    ends = compute.min_max(values).as_py().values()
    return max((abs(end) for end in ends if end is not None), default=0)
