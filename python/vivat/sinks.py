"""Sinks turn the records that a task produces into lines of output."""

from __future__ import annotations

import heapq
from collections.abc import Iterable, Iterator, Sequence
from itertools import chain, groupby, islice
from typing import Any, Callable, Protocol

from vivat._records import carried, codec, texts
from vivat._records.schemas import noted_header, noted_lines
from vivat._task.heartbeat import counted
from vivat.batches import Batches, Parts, lists

# Records on one line of a result.
_BATCH = 1000
# What `FirstOfChosen` calls the input of the first map task.
FIRST_SPLIT = "split 0"


class Sink(Protocol):
    """Where the records of a task go."""

    def add(self, records: Iterable[Any]) -> Iterable[bytes]:
        """Takes records, and returns lines."""

    def finish(self) -> Iterable[bytes]:
        """Returns the last lines."""


class Everything:
    """Keeps all records."""

    def add(self, records: Iterable[Any]) -> Iterator[bytes]:
        return (codec.result_line("list", 0, batch) for batch in lists(records, _BATCH))

    def finish(self) -> Iterable[bytes]:
        return ()


class Between(Everything):
    """Hands all records to the next step. They may be of any class."""

    def add(self, records: Iterable[Any]) -> Iterator[bytes]:
        return map(self.line, lists(records, _BATCH))

    @staticmethod
    def line(records: list[Any]) -> bytes:
        """Returns one line, with the schemas of the records."""
        return codec.folded(codec.packed(carried.attached(carried.needed_by(records), records)))


class Text(Everything):
    """Writes records as lines for people and other programs."""

    def add(self, records: Iterable[Any]) -> Iterator[bytes]:
        return map(codec.text_line, records)


class File(Everything):
    """Writes the records of one input as a file. The worker names and compresses it."""

    def __init__(self, suffix: str, columns: Sequence[str] | None):
        self.suffix = suffix
        self._columns = columns

    def add(self, records: Iterable[Any]) -> Iterator[bytes]:
        format, columns = self.suffix.split(".")[1], self._columns
        is_typed = isinstance(records, Batches)
        if format == "parquet":
            from vivat._records import arrow

            if isinstance(records, Batches) and not columns:
                return arrow.parquet_file(records.batches)
            if isinstance(records, Parts) and not columns:
                return arrow.parquet_file(_batches_of_parts(records))
            return arrow.parquet_file(_batches_of_records(records, columns))
        if format == "csv":
            return noted_header(texts.csv_lines(records, columns))
        if columns:
            records = (texts.as_row(record, columns) for record in records)
        if format == "jsonl":
            return noted_lines(texts.json_lines(records, is_typed))
        return Text().add(records)


def _batches_of_records(records: Iterable[Any], columns: Sequence[str] | None) -> Iterator[Any]:
    from vivat._records import arrow

    return map(arrow.from_rows, lists(texts.plain_rows(records, columns), _BATCH))


def _batches_of_parts(records: Parts) -> Iterator[Any]:
    """Yields batches with the types that their rows would get as records."""
    from vivat._records import arrow

    for are_lists, parts in groupby(records.parts, lambda part: isinstance(part, list)):
        if are_lists:
            yield from _batches_of_records(chain.from_iterable(parts), None)
        else:
            for batch in arrow.coalesced(parts):
                yield arrow.restored(arrow.as_records(batch), batch.schema.names)


class Number(Everything):
    """Counts the records."""

    def __init__(self) -> None:
        self._number = 0

    def add(self, records: Iterable[Any]) -> Iterator[bytes]:
        if isinstance(records, Batches):
            self._number += sum(batch.num_rows for batch in records.batches)
        elif isinstance(records, Parts):
            self._number += sum(map(len, records.parts))
        else:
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


class FirstOfChosen(Everything):
    """Keeps the first records of some inputs, and only the names of the others."""

    def __init__(self, number: int, chosen: Iterable[str]):
        self._number = number
        self.chosen = set(chosen)

    def listed(self, name: str, records: Iterable[Any]) -> Iterator[bytes]:
        """Returns the lines for one input."""
        return self.add([(name, list(islice(records, self._number)))])


class Largest(Everything):
    """Keeps the records with the highest `rank`."""

    def __init__(self, number: int, rank: Callable[[Any], Any]):
        self._number = number
        self._rank = rank
        self._best: list[tuple[Any, Any]] = []

    def add(self, records: Iterable[Any]) -> Iterator[bytes]:
        ranked = ((self._rank(record), record) for record in counted(records))
        both = chain(self._best, ranked)
        self._best = heapq.nlargest(self._number, both, key=lambda pair: pair[0])
        return iter(())

    def finish(self) -> Iterable[bytes]:
        return (codec.result_line("top", self._number, self._best),)
