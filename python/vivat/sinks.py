"""Sinks turn the records that a task produces into lines of output."""

from __future__ import annotations

import heapq
from collections.abc import Iterable, Iterator
from itertools import chain, islice
from typing import Any, Callable, Protocol

from vivat import codec

# Records on one line of a result.
_BATCH = 1000


class Sink(Protocol):
    """Where the records of a task go."""

    def add(self, records: Iterable[Any]) -> Iterable[bytes]:
        """Takes records, and returns lines."""

    def finish(self) -> Iterable[bytes]:
        """Returns the last lines."""

    def is_full(self) -> bool:
        """Returns true if no further records change the result."""


def _batches(records: Iterable[Any]) -> Iterator[list[Any]]:
    rest = iter(records)
    while batch := list(islice(rest, _BATCH)):
        yield batch


class Everything:
    """Keeps all records."""

    def add(self, records: Iterable[Any]) -> Iterator[bytes]:
        return (codec.result_line("list", 0, batch) for batch in _batches(records))

    def finish(self) -> Iterable[bytes]:
        return ()

    def is_full(self) -> bool:
        return False


class Between(Everything):
    """Hands all records to the next step. They may be of any class."""

    def add(self, records: Iterable[Any]) -> Iterator[bytes]:
        return map(codec.packed, _batches(records))


class Text(Everything):
    """Writes records as lines for people and other programs."""

    def add(self, records: Iterable[Any]) -> Iterator[bytes]:
        return map(codec.text_line, records)


class Number(Everything):
    """Counts the records."""

    def __init__(self) -> None:
        self._number = 0

    def add(self, records: Iterable[Any]) -> Iterator[bytes]:
        self._number += sum(1 for _ in records)
        return iter(())

    def finish(self) -> Iterable[bytes]:
        return (codec.result_line("count", 0, [self._number]),)


class First:
    """Keeps the first records."""

    def __init__(self, number: int):
        self._number = number
        self._left = number

    def add(self, records: Iterable[Any]) -> Iterable[bytes]:
        batch = list(islice(records, self._left))
        self._left -= len(batch)
        return (codec.result_line("take", self._number, batch),) if batch else ()

    def finish(self) -> Iterable[bytes]:
        return ()

    def is_full(self) -> bool:
        return self._left == 0


class Largest(Everything):
    """Keeps the records with the highest `rank`."""

    def __init__(self, number: int, rank: Callable[[Any], Any]):
        self._number = number
        self._rank = rank
        self._best: list[tuple[Any, Any]] = []

    def add(self, records: Iterable[Any]) -> Iterator[bytes]:
        ranked = ((self._rank(record), record) for record in records)
        both = chain(self._best, ranked)
        self._best = heapq.nlargest(self._number, both, key=lambda pair: pair[0])
        return iter(())

    def finish(self) -> Iterable[bytes]:
        return (codec.result_line("top", self._number, self._best),)
