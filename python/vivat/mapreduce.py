"""A job as a class with a mapper, a reducer and perhaps a combiner."""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from typing import Any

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

    def shuffle(self) -> Grouping:
        """Returns the shuffle that groups the pairs."""
        return Grouping(self.reducer, self.combiner)
