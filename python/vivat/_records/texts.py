"""Writes records as text, JSON lines or CSV. A value is written in full, or refused."""

from __future__ import annotations

import io
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import fields, is_dataclass
from itertools import chain, islice
from typing import Any

from vivat._records import carried
from vivat._records.record_remarks import note_tab

_SCALARS = (str, int, float, bool, type(None))
# The other classes that the rows of a table have.
_OF_TABLES = frozenset(
    ("date", "datetime", "time", "timedelta", "Timestamp", "Timedelta", "Decimal", "UUID")
)
# Rows of CSV wait in memory up to this size, and then on the disk.
_HELD_BYTES_MAX = 8 << 20
_HELD_ROWS = 100


def text_line(record: Any) -> bytes:
    """Formats a record as a readable line. The fields of a tuple are separated by tabs."""
    line = "\t".join(map(_field, record if isinstance(record, tuple) else (record,)))
    if "\n" in line:
        raise ValueError(
            f"{line!r:.100} has a line end, so it would be read back as several records: "
            'save it with format="jsonl"'
        )
    if isinstance(record, tuple) and line.count("\t") >= len(record) > 0:
        note_tab()
    return (line + "\n").encode("utf-8", "surrogateescape")


def _field(value: Any) -> str:
    if isinstance(value, _SCALARS):
        return str(value)
    if isinstance(value, (dict, list, tuple)) or (
        _is_array(value) and getattr(value, "ndim", True)
    ):
        import json

        return json.dumps(value, ensure_ascii=False, default=_in_json)
    return _whole_text(value)


def is_null_type(kind: type) -> bool:
    """Returns true for the types of `None`, and of `NaT` and `NA` of pandas."""
    return kind.__name__ in ("NoneType", "NaTType", "NAType")


def _is_array(value: Any) -> bool:
    """Returns true for NumPy's values and their like. A series of pandas also has labels."""
    return hasattr(value, "tolist") and not hasattr(value, "iloc")


def _in_json(value: Any) -> Any:
    if _is_array(value):
        return value.tolist()
    return list(value) if isinstance(value, (set, frozenset)) else _whole_text(value)


def _whole_text(value: Any) -> str:
    """Returns `str(value)`, unless that leaves out data."""
    if isinstance(value, (bytes, bytearray, memoryview)):
        raise TypeError('bytes are not text: decode them, or save them with format="parquet"')
    text, name = str(value), type(value).__name__
    if getattr(value, "shape", ()):
        raise TypeError(
            f"a {name} is not one record: return it from map_batches, or yield its rows"
        )
    # Large arrays are printed without their middle.
    if " at 0x" in text or ", ...," in text or " ... " in text:
        raise TypeError(f"the text of a {name} lacks its data: turn it into a dict, list or str")
    return text


def plain(value: Any) -> Any:
    """Returns a value with lists for its tuples and arrays, and dicts for its data classes."""
    if type(value) in _SCALARS:
        return value
    if isinstance(value, dict):
        for key in value:
            if not isinstance(key, str):
                raise TypeError(f"the key {key!r:.100} would become a text: use str() on it")
        return {key: plain(item) for key, item in value.items()}
    if is_null_type(type(value)):
        return None
    if hasattr(value, "_asdict") or is_dataclass(value):
        return plain(as_row(value, None))
    if isinstance(value, (list, tuple)):
        return [plain(item) for item in value]
    if getattr(getattr(value, "dtype", None), "kind", "") in ("m", "M"):
        raise TypeError("NumPy's times would become numbers: return them from map_batches")
    return plain(value.tolist()) if _is_array(value) else value


def as_row(record: Any, columns: Sequence[str] | None) -> dict[Any, Any]:
    """Returns a record as a row of a table. Its own names come before those of `columns`."""
    if isinstance(record, dict):
        row = record
    elif hasattr(record, "_asdict"):
        row = record._asdict()
    elif is_dataclass(record):
        row = {field.name: getattr(record, field.name) for field in fields(record)}
    else:
        values = record if isinstance(record, tuple) else (record,)
        names = columns or {1: ("value",), 2: ("key", "value")}.get(len(values), ())
        if len(names) != len(values):
            raise ValueError(f"{record!r:.100} needs {len(values)} names: use dicts, or columns=")
        return dict(zip(names, values))
    if columns is None:
        return row
    if unknown := [name for name in row if name not in columns]:
        raise ValueError(f"{unknown[0]!r} is not among {list(columns)}: name all in columns=")
    return {name: row.get(name) for name in columns}


def plain_rows(records: Iterable[Any], columns: Sequence[str] | None) -> Iterator[dict[str, Any]]:
    """Copies each record as it arrives, because a generator may change it and yield it again."""
    # Most rows are flat, and have only the names and classes of earlier ones.
    names: set[str] = set()
    flat: set[type] = set(_SCALARS)
    for record in records:
        row = as_row(record, columns)
        if names.issuperset(row) and flat.issuperset(map(type, row.values())):
            yield dict(row)
            continue
        copied = plain(row)
        names.update(copied)
        flat.update(type(value) for value in copied.values() if type(value).__name__ in _OF_TABLES)
        yield copied


def names_of(rows: Iterable[dict[str, Any]]) -> list[str]:
    """Returns the keys that any of the rows has, in the order of their first appearance."""
    return list(dict.fromkeys(chain.from_iterable(rows)))


def json_lines(records: Iterable[Any], is_typed: bool) -> Iterator[bytes]:
    """Yields a line for each record. The times and decimals of a typed table become texts."""
    import json

    def other(value: Any) -> str:
        name = type(value).__name__
        if is_typed or (name in _OF_TABLES and carried.noted()):
            return str(value.isoformat()) if hasattr(value, "isoformat") else _whole_text(value)
        raise TypeError(f'JSON has no {name}: turn it into a str or list, or use format="parquet"')

    encode = json.JSONEncoder(ensure_ascii=False, default=other).encode
    for record in records:
        # Bytes of the input that were not UTF-8 become escapes, which Python reads back.
        yield (encode(plain(record)) + "\n").encode("utf-8", "backslashreplace")


def csv_lines(records: Iterable[Any], columns: Sequence[str] | None) -> Iterator[bytes]:
    """Yields a header, and a row for each record. A key that a record lacks is an empty field."""
    import csv

    text = io.StringIO()
    writer = csv.writer(text)

    def line(values: Iterable[Any]) -> bytes:
        text.seek(text.truncate(0))
        # Only with its own line end does the writer quote both of its characters.
        writer.writerow("" if is_null_type(type(value)) else _field(value) for value in values)
        return (text.getvalue()[:-2] + "\n").encode("utf-8", "surrogateescape")

    names: dict[Any, None] = dict.fromkeys(columns or ())

    def row_line(record: Any) -> tuple[int, bytes]:
        # A plain tuple takes the names of the rows before it.
        row = as_row(record, columns or (list(names) if type(record) is tuple else None))
        if not row.keys() <= names.keys():
            names.update(dict.fromkeys(row))
        values = list(map(row.get, names)) or [None]
        return len(values), line(values)

    # The last row may still add a column to the header.
    rows = (row_line(record) for record in records)
    for number, (width, row) in enumerate(rows if columns else _after_the_last(rows)):
        if not number:
            yield line(names)
        yield row if width == len(names) else row[:-1] + b"," * (len(names) - width) + b"\n"


def _after_the_last(rows: Iterator[tuple[int, bytes]]) -> Iterator[tuple[int, bytes]]:
    """Yields the rows, but only when all have been made."""
    import pickle
    from tempfile import SpooledTemporaryFile

    with SpooledTemporaryFile(_HELD_BYTES_MAX) as held:
        batches = 0
        while batch := list(islice(rows, _HELD_ROWS)):
            pickle.dump(batch, held)
            batches += 1
        held.seek(0)
        for _ in range(batches):
            yield from pickle.load(held)
