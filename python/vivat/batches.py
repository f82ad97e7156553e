"""Records that move in batches, and `map_batches`. Only typed batches need pyarrow."""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from itertools import chain, islice
from typing import TYPE_CHECKING, Any, Callable

from vivat.heartbeat import counted

if TYPE_CHECKING:
    from pyarrow import RecordBatch

FORMATS = ("list", "arrow", "pandas", "numpy")
SIZE = 1024


class Batches:
    """The rows of a typed table. They become dicts only for whoever takes them one by one."""

    def __init__(self, batches: Iterable[RecordBatch]):
        self.batches = counted(batches)

    def __iter__(self) -> Iterator[dict[str, Any]]:
        return chain.from_iterable(counted(batch.to_pylist()) for batch in self.batches)

    def filtered(self, function: Callable[[Any], Any]) -> Batches:
        """Keeps the rows for which a function returns true, with their types."""
        import pyarrow

        def kept(batch: RecordBatch) -> RecordBatch:
            mask = [bool(function(row)) for row in counted(batch.to_pylist())]
            return batch.filter(pyarrow.array(mask, pyarrow.bool_()))

        return Batches(kept(batch) for batch in self.batches)


class Batching:
    """Applies a function, or one instance of a class, to batches of records."""

    def __init__(self, function: Callable[..., Any], size: int | None, format: str | None):
        self.function = function
        self.size = size
        self._format = format

    def __call__(self, records: Iterable[Any]) -> Iterable[Any]:
        if isinstance(self.function, type):
            self.function = self.function()
        made = (self.function(batch) for batch in counted(self._given(records)))
        first = list(islice(made, 1))
        if first and _is_table(first[0]):
            from vivat.arrow import batches_of

            return Batches(it for table in chain(first, made) for it in batches_of(table))
        return chain.from_iterable(map(_records_of, chain(first, made)))

    def _given(self, records: Iterable[Any]) -> Iterator[Any]:
        format = self._format or ("arrow" if isinstance(records, Batches) else "list")
        if format == "list":
            return lists(records, self.size or SIZE)
        from vivat import arrow

        if isinstance(records, Batches):
            batches = arrow.resized(records.batches, self.size)
        else:
            batches = (arrow.from_records(it, None) for it in lists(records, self.size or SIZE))
        return (arrow.converted(batch, format) for batch in batches)


def lists(records: Iterable[Any], size: int) -> Iterator[list[Any]]:
    """Yields the records in lists of this size. The last may be shorter."""
    rest = iter(records)
    while batch := list(islice(rest, size)):
        yield batch


def _is_table(made: Any) -> bool:
    return isinstance(made, dict) or hasattr(made, "columns")


def _records_of(made: Any) -> Iterable[Any]:
    if _is_table(made):
        from vivat.arrow import batches_of

        return Batches(batches_of(made))
    if isinstance(made, (str, bytes)) or not hasattr(made, "__iter__"):
        raise TypeError(
            f"the function of map_batches returned {made!r:.100}: return a list of records, "
            "a dict of columns, a data frame or an Arrow batch"
        )
    return counted(made.to_pylist() if hasattr(made, "to_pylist") else made)
