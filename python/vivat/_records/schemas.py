"""Tells from a job's details whether the files of its result have one schema.

Each file adds a number that stands for its schema, and the square of that number. The two sums show
whether all numbers are equal. Workers add them again when they reuse a file.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from hashlib import blake2b
from itertools import islice
from typing import Any

from vivat.counters import add_detail

_KIND = "schemas"
# The squares of a million such numbers fit into 64 bits. More only cause a needless check.
_BITS = 22


def number_of(schema: Any) -> int:
    """Returns the number of an Arrow schema, or of the header of a CSV file."""
    text = schema if isinstance(schema, bytes) else repr([str(it) for it in schema]).encode()
    return int.from_bytes(blake2b(text).digest(), "little") % (1 << _BITS) + 1


def note_schema(schema: Any) -> None:
    """Counts the result of one input. It has no schema if it is empty."""
    if schema is None:
        add_detail(_KIND, "empty")
        return
    number = number_of(schema)
    for name, amount in (("files", 1), ("sum", number), ("squares", number**2)):
        add_detail(_KIND, name, amount)


def noted_header(lines: Iterator[bytes]) -> Iterator[bytes]:
    """Yields the lines of a CSV file, and counts it."""
    header = list(islice(lines, 1))
    yield from header
    yield from lines
    note_schema(header[0] if header else None)


def noted_lines(lines: Iterator[bytes]) -> Iterator[bytes]:
    """Yields JSON lines, and counts their file. All files with records count as one schema."""
    first = list(islice(lines, 1))
    yield from first
    yield from lines
    note_schema(b"" if first else None)


def has_schema(job: Mapping[str, Any]) -> bool:
    """Returns true if the job's details prove that some file has columns."""
    return bool(job.get(_KIND, {}).get("files"))


def is_unconfirmed(job: Mapping[str, Any]) -> bool:
    """Returns true if the job has kept files that were converted to fit an input that ran again."""
    return bool(job.get(_KIND, {}).get("unconfirmed"))


def is_uniform(job: Mapping[str, Any]) -> bool:
    """Returns true if the job's details prove that all files have one schema."""
    sums: Mapping[str, int] = job.get(_KIND, {})
    files, empty, total, squares = (
        sums.get(name, 0) for name in ("files", "empty", "sum", "squares")
    )
    # Older workers keep no sums for the files that they reuse.
    counts: Mapping[str, int] = job.get("input_counts") or {}
    inputs = counts["reused"] + counts["succeeded"] if counts.get("reused") else 0
    return files + empty >= max(inputs, 1) and files * squares == total**2
