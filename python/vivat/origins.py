"""Lets staged records remember their input, so that `keep_going` leaves out just that input.

A job with `keep_going` writes a marker before the records of each input: a line like
`#["side-1f", "logs/b.jsonl"]`. Its parts have many inputs, and a worker leaves out only whole
files. So `Splitting` makes a file for each marker before further functions read the records.
"""

from __future__ import annotations

import json
import os
from collections.abc import Iterable, Iterator
from itertools import chain, groupby
from operator import itemgetter
from typing import Any

from vivat import sinks
from vivat._task.heartbeat import counted
from vivat._task.serving import NamedFile

# No line of records begins with it, because those are base64.
MARK = b"#"

# The task's current input, its lines if it was staged, and the marker that was read last.
_input = ""
_lines: Iterator[bytes] = iter(())
_marker = b""


def begin(name: str) -> None:
    """Notes the input that the task begins."""
    global _input, _marker
    _input, _marker = name, b""


def unmarked(source: Iterable[bytes]) -> Iterator[bytes]:
    """Returns the other lines of a staged input. Its first marker is noted at once."""
    global _lines
    rest = iter(source)
    first = next(rest, b"")
    _note_marker(first)
    _lines = chain([first] if first else [], rest)
    return (line for line in _lines if not _note_marker(line))


def _note_marker(line: bytes) -> bool:
    """Notes a line and returns true if it is a marker."""
    global _marker
    if not line.startswith(MARK):
        return False
    _marker = line
    return True


class Marking(sinks.Everything):
    """Stages records after a marker. Those that were staged before keep theirs."""

    def __init__(self, side: str):
        self._side = side

    def add(self, records: Iterable[Any]) -> Iterator[bytes]:
        yield _marker or MARK + json.dumps([self._side, _input]).encode() + b"\n"
        yield from sinks.Between().add(records)


class Named(sinks.File):
    """Stages each input as a file. Workers replace its suffix, so a result has the input's name."""

    def __init__(self, sink: sinks.Sink):
        super().__init__(".txt", None)
        self._sink = sink

    def add(self, records: Iterable[Any]) -> Iterator[bytes]:
        return iter(self._sink.add(records))


class Splitting(sinks.File):
    """Copies the lines of each marker to a file. The names keep the order of the inputs."""

    def __init__(self) -> None:
        super().__init__("", None)

    def add(self, records: Iterable[Any]) -> Iterator[bytes]:
        branch, part = os.path.split(_input)
        count = 0
        for line in counted(_lines):
            if line.startswith(MARK):
                name = f"part-{int(branch):04}-{part.removeprefix('part-')}-{count:07}"
                yield NamedFile(name.encode())
                count += 1
            yield line


class Listing(sinks.Everything):
    """Gives `(file, side, input)` for each staged file, instead of its records."""

    def add(self, records: Iterable[Any]) -> Iterator[bytes]:
        return super().add([(_input.partition("/")[2], *json.loads(_marker[1:]))])


# The rest takes the markers of a join's left side through the shuffle.


def with_markers(tagged: Iterable[Any]) -> Iterator[Any]:
    """Pairs each tagged record with its marker."""
    return ((key, is_left, (_marker, record)) for key, is_left, record in tagged)


def keyed_by_marker(joined: Iterable[Any]) -> Iterator[Any]:
    """Yields `(marker, (key, (left, right)))`."""
    return ((marker, (key, (left, right))) for key, ((marker, left), right) in joined)


def ungrouped(marker: bytes, records: Iterator[Any]) -> Iterator[Any]:
    """Reduces without holding the records."""
    return ((marker, record) for record in records)


class Remarking(sinks.Everything):
    """Stages pairs that are grouped by their markers."""

    def add(self, records: Iterable[Any]) -> Iterator[bytes]:
        for marker, pairs in groupby(records, itemgetter(0)):
            yield marker
            yield from sinks.Between().add(map(itemgetter(1), pairs))
