"""Writes and reads what a reducer hands to a later step, with the seed of its random numbers.

Such parts have no names, but no two have the same keys. So the seed is a hash of the first records.
It ignores their schemas and how they are divided among lines, so that seeded scripts draw the same
numbers as in release 0.5.0.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from itertools import chain
from typing import IO, Any

from vivat._records import carried, codec
from vivat.batches import lists
from vivat.randomness import blake2b
from vivat.shuffles import Group, Slice, chunks_of
from vivat.sinks import Between

# Begins a first line that names the seed. Without it, the seed is the hash of the first line.
_SEED = b"#"
# The hash covers so many records, but only the first of the lines that they are folded into.
_HASHED_RECORDS = 1000
# Records of this size are more than enough to fill that line.
_HASHED_BYTES = 8 << 20


def of_records(records: Iterable[Any]) -> Iterator[bytes]:
    """Yields the lines of a part."""
    for number, batch in enumerate(lists(records, _HASHED_RECORDS)):
        if not number and carried.noted():
            yield _seed_line(batch)
        yield Between.line(batch)


def of_groups(groups: Iterable[Group]) -> Iterator[bytes]:
    """Yields the lines of a part for `map_groups`. It holds only a few large groups at a time."""
    chunks = chunks_of(groups)
    yield from _first_lines(chunks)
    yield from map(Between.line, chunks)


def _first_lines(chunks: Iterator[list[Group]]) -> Iterator[bytes]:
    groups, lines = [], []
    for chunk in chunks:
        groups += chunk
        lines.append(Between.line(chunk))
        if type(groups[0][1][0]) is Slice:
            # Equal slices may differ in their padding, so only the key is hashed.
            groups = [(groups[0][0], [])]
            break
        # A list of one group is pickled in another way than the start of a longer list.
        is_full = len(groups) > 1 and sum(map(len, lines)) > _HASHED_BYTES
        if is_full or len(groups) >= _HASHED_RECORDS:
            break
    if groups:
        yield _seed_line(groups[:_HASHED_RECORDS])
        yield from lines


def _seed_line(records: list[Any]) -> bytes:
    lines = codec.folded(codec.packed(records))
    return b"%b%b\n" % (_SEED, blake2b(lines[: lines.index(b"\n") + 1]).hexdigest().encode())


def read(part: IO[bytes]) -> tuple[str, Iterable[bytes]]:
    """Returns the seed of a part, and the lines of its records."""
    first = part.readline()
    if first.startswith(_SEED):
        return first[len(_SEED) :].decode().strip(), part
    return blake2b(first).hexdigest(), chain([first] if first else [], part)
