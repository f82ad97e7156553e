"""Tells from a job's counters whether the files of its result have one schema.

Each file adds a number that stands for its schema, and the square of that number. The two sums show
whether all numbers are equal. A counter for each schema would crowd out those of the user.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from hashlib import blake2b
from itertools import islice
from typing import Any

from vivat.counters import count

# Workers keep the counters of this group with an input's record, and add them when they reuse it.
_GROUP = "schema"
# The squares of a million such numbers fit into a counter. More only cause a needless check.
_BITS = 22


def number_of(schema: Any) -> int:
    """Returns the number of an Arrow schema, or of the header of a CSV file."""
    text = schema if isinstance(schema, bytes) else repr([str(it) for it in schema]).encode()
    return int.from_bytes(blake2b(text).digest(), "little") % (1 << _BITS) + 1


def note_schema(schema: Any) -> None:
    """Counts the result of one input. It has no schema if it is empty."""
    if schema is None:
        count("empty", group=_GROUP)
        return
    number = number_of(schema)
    for name, amount in (("files", 1), ("sum", number), ("squares", number**2)):
        count(name, amount, _GROUP)


def noted_header(lines: Iterator[bytes]) -> Iterator[bytes]:
    """Yields the lines of a CSV file, and counts it."""
    header = list(islice(lines, 1))
    yield from header
    yield from lines
    note_schema(header[0] if header else None)


def has_schema(counters: Mapping[str, int]) -> bool:
    """Returns true if the counters prove that some file has columns."""
    return counters.get(f"{_GROUP}.files", 0) > 0


def is_uniform(counters: Mapping[str, int]) -> bool:
    """Returns true if the counters prove that all files have one schema."""
    files, empty, total, squares = (
        counters.get(f"{_GROUP}.{name}", 0) for name in ("files", "empty", "sum", "squares")
    )
    # Older workers keep no counters for the files that they reuse.
    reused = counters.get("task.inputs.reused", 0)
    inputs = reused and reused + counters.get("task.inputs.succeeded", 0)
    return files + empty >= max(inputs, 1) and files * squares == total**2
