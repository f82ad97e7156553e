"""Turns the bytes that a task gets into records."""

from __future__ import annotations

import io
import itertools
import os
import pickle
import sys
from collections.abc import Iterable, Iterator, Sequence
from typing import IO, Any, Callable

from vivat import randomness
from vivat._records import codec
from vivat._task import reports
from vivat._task.tracebacks import Reading
from vivat.batches import Batches

_READ_BYTES = 1 << 20
# Rows of a table that are read at once.
_ROWS = 1000
# The worker sets this variable if standard input carries several files as frames. Each file is a
# JSON line with its environment variables, then its bytes in chunks. Each chunk follows a line with
# its length; length 0 ends the file.
_FRAMES = "VIVAT_FRAMES"


def records_of(kind: str, source: IO[bytes], name: str, reading: Reading) -> Iterable[Any]:
    """Returns the records of an input. `kind` is a plan's source, or `step` for an earlier step."""
    batches: Iterable[Sequence[Any]]
    if kind == "table":
        from vivat._records import arrow

        return Batches(arrow.read(source))
    if kind == "rows":
        batches = _rows(source)
    elif kind == "texts":
        batches = [[source.read().decode("utf-8-sig", "surrogateescape")]]
    elif kind == "blobs":
        batches = [[(name, source.read())]]
    elif kind == "paths":
        from vivat.folders import copied

        batches = copied(source, name)
    elif kind == "items":
        batches = _items(source.read(), name)
    elif kind == "step":
        batches = map(codec.unpacked, codec.unfolded(source))
    else:
        batches = map(_texts_of_lines, _pieces_of_files(source))
    return itertools.chain.from_iterable(map(reading.records, batches))


def _items(data: bytes, name: str) -> Iterator[list[Any]]:
    """Yields the items of a file, or those of each file in a bundle (`local_values.py`)."""
    stream = io.BytesIO(data)
    while stream.tell() < len(data):
        items = pickle.load(stream)
        if isinstance(items, tuple):
            name, pickled = items
            randomness.begin(name)
            items = pickle.loads(pickled)
        reports.name_items(items, name)
        yield items


def _pieces_of_files(source: IO[bytes]) -> Iterator[bytes]:
    """Yields the input in chunks of whole lines. A chunk never spans two files."""
    if os.environ.pop(_FRAMES, None) is None:
        yield from _pieces(source.read)
        return
    import json

    while variables := source.readline():
        # Earlier records are done, so the environment can now describe the next file.
        os.environ.update(json.loads(variables))
        if name := os.environ.get("mapreduce_map_input_file"):  # noqa: SIM112
            reports.name_input(name)
        randomness.begin_split()
        yield from _pieces(lambda _: source.read(int(source.readline())))


def _pieces(read: Callable[[int], bytes]) -> Iterator[bytes]:
    rest = b""
    while piece := read(_READ_BYTES):
        end = piece.rfind(b"\n") + 1
        if end:
            yield rest + piece[:end]
            rest = piece[end:]
        else:
            rest += piece
    if rest:
        yield rest + b"\n"


def _texts_of_lines(lines: bytes) -> list[str]:
    # `splitlines` would also split at characters that are not line ends in a file.
    return lines[:-1].decode("utf-8", "surrogateescape").split("\n")


def _rows(source: IO[bytes]) -> Iterator[list[dict[str, str]]]:
    """Yields a table's rows in batches. The input has a header, unless a variable names it."""
    import csv
    import json

    from vivat._client.tables import distinct

    told = os.environ.get("VIVAT_COLUMNS")
    csv.field_size_limit(sys.maxsize)
    text = io.TextIOWrapper(source, "utf-8" if told else "utf-8-sig", "surrogateescape", newline="")
    rows: Iterator[list[str]] = csv.reader(text) if told else filter(None, csv.reader(text))
    names = distinct(json.loads(told) if told else next(rows, []))
    while batch := list(itertools.islice(rows, _ROWS)):
        yield [_row(names, row) for row in batch]


def _row(names: Sequence[str], row: list[str]) -> dict[str, str]:
    if len(row) > len(names):
        # As in the built-in programs, further fields may be empty.
        if not any(row[len(names) :]):
            return dict(zip(names, row))
        raise ValueError(f"a row has {len(row)} fields, and the table {len(names)} columns: {row}")
    return dict(itertools.zip_longest(names, row, fillvalue=""))
