"""A job as a class with a mapper, a reducer and perhaps a combiner."""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from copy import deepcopy
from itertools import chain
from typing import Any

from vivat.plan import Flattening
from vivat.shuffles import Grouping


class MapReduce:
    """A job in the style of Hadoop and mrjob, over the lines of files.

    class WordCount(vivat.MapReduce):
        def mapper(self, line):
            for word in line.split():
                yield word, 1

        def reducer(self, word, counts):
            yield word, sum(counts)

        combiner = reducer

    vivat.files("books/*.txt").map_reduce(WordCount()).top(10)
    """

    # A combiner is a reducer that may run any number of times on a part of the values.
    combiner: Any = None

    def mapper(self, record: Any) -> Iterable[tuple[Any, Any]]:
        """Yields pairs of key and value for a record."""
        raise NotImplementedError(f"{type(self).__name__} has no mapper")

    def reducer(self, key: Any, values: Iterator[Any]) -> Iterable[Any]:
        """Yields records for a key and all of its values."""
        raise NotImplementedError(f"{type(self).__name__} has no reducer")

    def mapper_init(self) -> Iterable[Any] | None:
        """Runs before the first record of a task, and may yield as the mapper does."""

    def mapper_final(self) -> Iterable[Any] | None:
        """Runs after the last record of a task, and may yield as the mapper does."""

    def reducer_init(self) -> Iterable[Any] | None:
        """Runs before the first key of a task, and may yield as the reducer does."""

    def reducer_final(self) -> Iterable[Any] | None:
        """Runs after the last key of a task, and may yield as the reducer does."""

    def shuffle(self) -> Grouping:
        """Returns the shuffle that groups the pairs."""
        return Grouping(self.reducer, self.combiner)


def mapped(job: MapReduce, records: Iterable[Any]) -> Iterable[Any]:
    """Returns the pairs of a task."""

    def parts(own: MapReduce) -> Iterator[Iterable[Any]]:
        yield own.mapper_init() or ()
        yield Flattening(own.mapper)(records)
        yield own.mapper_final() or ()

    # A process may serve several inputs, and must not yield again what it held for an earlier one.
    holds_records = type(job).mapper_final is not MapReduce.mapper_final
    return chain.from_iterable(parts(deepcopy(job) if holds_records else job))


def reduced(job: MapReduce, records: Iterable[Any]) -> Iterator[Any]:
    """Yields the records of a task."""
    yield from job.reducer_init() or ()
    yield from records
    yield from job.reducer_final() or ()
