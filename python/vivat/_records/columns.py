"""Makes an Arrow column of Python values. No value may change.

A column is kept if it has the name of a carried column, and that column's type holds its values as
they are. It then gets that type. The type of any other column is inferred from its values.
"""

from __future__ import annotations

from collections.abc import Collection, Mapping, Sequence
from contextlib import suppress
from datetime import datetime
from decimal import Decimal
from functools import lru_cache
from itertools import chain
from typing import Any
from uuid import UUID

import pyarrow
from pyarrow import types

from vivat._records import carried
from vivat._records.arrow_types import (
    ADVICE,
    INT64_MAX,
    as_carried,
    contains,
    deserialized,
    is_extension,
    is_list,
    of_records,
    promoted,
    storage_of,
)
from vivat._records.texts import names_of

# What pyarrow raises for values that it cannot convert.
REFUSALS = (pyarrow.ArrowException, OverflowError, TypeError, ValueError)


def note(schema: pyarrow.Schema) -> None:
    """Says that the next records are rows of this schema."""
    carried.note([_encoded(schema.serialize().to_pybytes())])


@lru_cache(64)
def _encoded(schema: bytes) -> bytes:
    columns = {}
    for field in deserialized(schema):
        type = pyarrow.schema([("", as_carried(field.type))]).serialize().to_pybytes()
        columns[field.name] = (type, not contains(field.type, types.is_map))
    return carried.encoded(columns)


@lru_cache(64)
def _decoded(schema: bytes) -> Mapping[str, pyarrow.DataType]:
    columns = carried.decoded(schema).items()
    return {name: deserialized(type).types[0] for name, (type, _) in columns}


def carried_types(names: Collection[str]) -> dict[str, list[pyarrow.DataType]]:
    """Returns the types that each column of a row may have had in its table.

    Both sides of a join may have a name. A table with exactly the row's names then decides.
    """
    schemas = list(map(_decoded, carried.noted()))
    schemas = [schema for schema in schemas if schema.keys() == set(names)] or schemas
    return {name: [schema[name] for schema in schemas if name in schema] for name in names}


def from_values(name: str, values: list[Any], known: Sequence[pyarrow.DataType]) -> pyarrow.Array:
    """Returns plain values as a column. It has one of the `known` types if it was kept."""
    kept = _kept(values, known)
    if kept is not None:
        return kept
    if carried.noted() and _has_dicts(values):
        # They may be whole rows, as after `group` and `reduce`.
        with suppress(*REFUSALS):
            return exact(name, values, _inferred(values))
    try:
        return exact(name, values, None)
    except ValueError:
        with suppress(*REFUSALS):
            return exact(name, values, _inferred(values))
        raise


def _has_dicts(values: list[Any]) -> bool:
    for value in values:
        if isinstance(value, dict):
            return True
        if value is not None and value != []:
            return isinstance(value, list) and _has_dicts(value)
    return False


def _kept(values: list[Any], known: Sequence[pyarrow.DataType]) -> pyarrow.Array | None:
    """Returns the values with the widest of the types that hold them as they are, if any does."""
    fitting = []
    for type in dict.fromkeys(known):
        with suppress(*REFUSALS):
            array, stored = _converted("", values, type)
            if _have_same_kinds(values, stored):
                fitting.append(array)
    return _widest(fitting)


def _widest(arrays: Sequence[pyarrow.Array]) -> pyarrow.Array | None:
    if len(arrays) > 1:
        with suppress(ValueError):
            widest = promoted((array.type for array in arrays), "")
            arrays = [array for array in arrays if array.type == widest] or arrays
    return arrays[0] if arrays else None


def _have_same_kinds(given: list[Any], stored: list[Any]) -> bool:
    """Tells equal values apart that a function has converted: 1 and 1.0, or two time zones."""
    sample = next((value for value in stored if value is not None), None)
    if sample is None:
        return True
    given = [value for value in given if value is not None]
    if isinstance(sample, (dict, list, tuple)):
        stored = [value for value in stored if value is not None]
        if isinstance(sample, list):
            return _have_same_kinds(list(chain(*given)), list(chain(*stored)))
        places = sample if isinstance(sample, dict) else range(len(sample))
        return all(
            _have_same_kinds([value[at] for value in given], [value[at] for value in stored])
            for at in places
        )

    if isinstance(sample, datetime):
        # Offsets would not do: London has that of UTC all winter.
        by_zone = {id(value.tzinfo): value for value in (sample, *given)}
        return len({pyarrow.infer_type([value]).tz for value in by_zone.values()}) == 1
    if isinstance(sample, (int, float, Decimal)) and set(map(type, given)) != {type(sample)}:
        return False
    return not isinstance(sample, Decimal) or all(map(sample.same_quantum, given))


def _inferred(values: list[Any]) -> pyarrow.DataType:
    """Infers a type. Unlike Arrow, it knows uint64, nanoseconds, and carried rows and maps."""
    values = [value for value in values if value is not None]
    kinds = set(map(type, values))
    if kinds == {int} and max(values) > INT64_MAX:
        return pyarrow.uint64()
    if kinds in ({dict}, {list}):
        return _inferred_nested(values)

    found = pyarrow.infer_type(values)
    if types.is_timestamp(found) and any(getattr(value, "nanosecond", 0) for value in values):
        return pyarrow.timestamp("ns", found.tz)
    if types.is_duration(found) and any(getattr(value, "nanoseconds", 0) for value in values):
        return pyarrow.duration("ns")
    return found


def _inferred_nested(values: list[Any]) -> pyarrow.DataType:
    schemas = list(map(_decoded, carried.noted()))
    maps = [type for schema in schemas for type in schema.values() if contains(type, types.is_map)]
    renamed = _kept(values, maps) if any(values) else None
    if renamed is not None:
        # Pairs that need no map may be a function's own, and repeat a key.
        with suppress(ValueError):
            return exact("", values, None).type
        return renamed.type
    if isinstance(values[0], list):
        return pyarrow.list_(_inferred(list(chain(*values))))

    names = names_of(values)
    is_row = any(schema.keys() <= set(names) for schema in schemas)
    fields = []
    for name, known in carried_types(names).items():
        members = [value.get(name) for value in values]
        kept = _kept(members, known) if is_row else None
        fields.append((name, _inferred(members) if kept is None else kept.type))
    return pyarrow.struct(fields)


def exact(name: str, values: list[Any], type: pyarrow.DataType | None) -> pyarrow.Array:
    """Returns a column that reads back equal, or raises `ValueError`."""
    return _converted(name, values, type)[0]


def _converted(
    name: str, values: list[Any], type: pyarrow.DataType | None
) -> tuple[pyarrow.Array, list[Any]]:
    """Returns the column, and the values that it reads back as."""
    try:
        if type is not None and contains(type, types.is_map):
            values = [_with_pairs(value, type) for value in values]
        if type is not None and contains(type, is_extension):
            # Arrow builds no extension within another type.
            array = pyarrow.array(_with_bytes(values), storage_of(type)).cast(type)
            array.validate()
        else:
            array = pyarrow.array(values, type)
    except REFUSALS as error:
        raise _refusal(name, values, f"column {name!r} cannot be stored ({error})") from None
    stored = array.to_pylist()
    for given, found in zip(values, stored) if stored != values else ():
        if not _is_same(given, found):
            raise _refusal(name, values, f"in {name!r}, {given!r:.80} would become {found!r:.80}")
    return array, stored


def _refusal(name: str, values: Sequence[Any], cause: str) -> ValueError:
    def is_match(value: Any) -> bool:
        return isinstance(value, list) and len(value) == 2 and isinstance(value[0], dict)

    if name != "value" or not all(map(is_match, values)):
        return ValueError(f"{cause}: {ADVICE}")
    # The merge comes first, because a long message loses its end.
    return ValueError(
        "if these are the pairs of a join, merge each into one row with "
        f".map(lambda pair: {{**pair[1][0], **(pair[1][1] or {{}})}}); {cause}: {ADVICE}"
    )


def _with_bytes(value: Any) -> Any:
    """Replaces UUIDs with their bytes."""
    if isinstance(value, dict):
        return {name: _with_bytes(member) for name, member in value.items()}
    if isinstance(value, (list, tuple)):
        return type(value)(map(_with_bytes, value))
    return value.bytes if isinstance(value, UUID) else value


def _with_pairs(value: Any, type: pyarrow.DataType) -> Any:
    """Makes tuples of the entries of maps, as Arrow wants them. Plain values have only lists."""
    if isinstance(value, list) and types.is_map(type):
        if not all(isinstance(entry, (list, tuple)) for entry in value):
            raise TypeError("a map consists of pairs")
        return [(key, _with_pairs(item, type.item_type)) for key, item in value]
    if isinstance(value, list) and is_list(type):
        return [_with_pairs(item, type.value_type) for item in value]
    if isinstance(value, dict) and types.is_struct(type):
        fields = [field for field in type if field.name in value]
        return value | {field.name: _with_pairs(value[field.name], field.type) for field in fields}
    return value


def _is_same(given: Any, found: Any) -> bool:
    if isinstance(given, dict) and isinstance(found, dict):
        return given.keys() == found.keys() and all(_is_same(given[it], found[it]) for it in given)
    if isinstance(given, (list, tuple)) and type(found) is type(given):
        return len(given) == len(found) and all(map(_is_same, given, found))
    # NaN differs from itself.
    return bool(given == found or (given != given and found != found))


def as_records(column: pyarrow.Array) -> pyarrow.Array:
    """Returns a column with the type that its Python values have, unless a value would change.

    Functions compute with that type, so that a column of int8 does not overflow in their hands.
    """
    type = of_records(column.type)
    if type == column.type:
        return column
    with suppress(*REFUSALS):
        # Arrow's cast gives nested columns of the null type a wrong length.
        if not contains(type, types.is_null):
            with suppress(pyarrow.ArrowNotImplementedError):
                # Neither Python nor pandas has a time of day with nanoseconds.
                return column.cast(type, safe=not types.is_time(type))
        return exact("", column.to_pylist(), type)
    return column


def restored(column: pyarrow.Array, known: Sequence[pyarrow.DataType]) -> pyarrow.Array | None:
    """Returns a function's column with one of the `known` types, if the function has kept it."""
    fitting = (_restored_as(column, type) for type in dict.fromkeys(known))
    return _widest([array for array in fitting if array is not None])


def _restored_as(column: pyarrow.Array, type: pyarrow.DataType) -> pyarrow.Array | None:
    if type == column.type:
        return column
    if not type.num_fields and of_records(type) == of_records(column.type):
        with suppress(*REFUSALS):
            cast = column.cast(type)
            if cast.cast(column.type).equals(column):
                return cast
    return _kept(column.to_pylist(), [type])
