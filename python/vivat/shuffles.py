"""What happens between map and reduce: records are grouped by key.

Each shuffle aggregates as much as it can on the map side, so that little is sent. `drain` emits the
aggregates as key-value pairs, and `merged` turns all values of a key into records.
"""

from __future__ import annotations

import functools
from collections import Counter
from collections.abc import Iterable, Iterator
from typing import Any, Callable, Protocol

from vivat._records import codec
from vivat._task.heartbeat import counted

Function = Callable[..., Any]
# A key with its records, or with slices of a table.
Group = tuple[Any, list[Any]]

# Small groups are handled together, up to so many records or bytes.
_CHUNK_VALUES = 10_000
_CHUNK_BYTES = 2 << 20
# One of so many records of a group is measured.
_SAMPLE_STEP = 32


class Shuffle(Protocol):
    """A way to group records."""

    def add(self, records: Iterable[Any]) -> int:
        """Collects records, and returns how many keys and values are held in memory."""

    def drain(self) -> Iterable[tuple[Any, Any]]:
        """Returns what was collected, and forgets it."""

    def merged(self, key: Any, values: Iterator[Any]) -> Iterable[Any]:
        """Returns the records for all values of a key."""


class Counting:
    """Counts equal records."""

    def __init__(self) -> None:
        self._counts: Counter[Any] = Counter()

    def add(self, records: Iterable[Any]) -> int:
        self._counts.update(records)
        return len(self._counts)

    def drain(self) -> Iterable[tuple[Any, int]]:
        counts, self._counts = self._counts, Counter()
        return counts.items()

    def merged(self, key: Any, values: Iterator[int]) -> Iterable[tuple[Any, int]]:
        return ((key, sum(values)),)


class Folding:
    """Folds the records of a key into one value, two at a time."""

    def __init__(self, key: Function, fold: Function):
        self._key = key
        self._fold = fold
        self._values: dict[Any, Any] = {}

    def add(self, records: Iterable[Any]) -> int:
        key_of, fold, values = self._key, self._fold, self._values
        for record in counted(records):
            key = key_of(record)
            values[key] = fold(values[key], record) if key in values else record
        return len(values)

    def drain(self) -> Iterable[tuple[Any, Any]]:
        values, self._values = self._values, {}
        return values.items()

    def merged(self, key: Any, values: Iterator[Any]) -> Iterable[tuple[Any, Any]]:
        return ((key, functools.reduce(self._fold, counted(values))),)


class Grouping:
    """Groups values by key. Records are pairs of key and value.

    `combiner` may shrink one map's pairs for a key. `reducer` turns a key and its values into
    records.
    """

    def __init__(self, reducer: Function, combiner: Function | None = None):
        self._reducer = reducer
        self._combiner = combiner
        self._groups: dict[Any, list[Any]] = {}
        self._held = 0

    def add(self, records: Iterable[Any]) -> int:
        groups = self._groups
        for pair in records:
            try:
                key, value = pair
            except (TypeError, ValueError):
                raise TypeError(f"{pair!r:.100} is not a key-value pair") from None
            if key in groups:
                groups[key].append(value)
            else:
                groups[key] = [value]
            self._held += 1
        return self._held

    def drain(self) -> Iterable[tuple[Any, Any]]:
        groups, self._groups, self._held = self._groups, {}, 0
        if self._combiner is None:
            return groups.items()
        combined: dict[Any, list[Any]] = {}
        for group in counted(groups.items()):
            for key, value in self._combiner(*group) or ():
                combined.setdefault(key, []).append(value)
        return combined.items()

    def merged(self, key: Any, values: Iterator[list[Any]]) -> Iterable[Any]:
        together = (value for batch in values for value in counted(batch))
        made = self._reducer(key, together)
        if made is not None and not hasattr(made, "__iter__"):
            raise TypeError(f"the reducer returned {made!r:.100}: it must yield records")
        return counted(made or ())


def together(key: Any, values: Iterator[Any]) -> Iterable[tuple[Any, list[Any]]]:
    """Reduces the values of a key to a list."""
    return ((key, list(values)),)


class Slice:
    """The rows of a table that have one key, in Arrow's IPC format."""

    def __init__(self, schema: bytes, data: bytes):
        self.schema = schema
        self.data = data

    def __reduce__(self) -> tuple[Any, ...]:
        return Slice, (self.schema, self.data)


def _estimated_bytes(values: list[Any]) -> int:
    if set(map(type, values)) <= {Slice}:
        return sum(len(value.data) for value in values)
    sample = values[::_SAMPLE_STEP]
    return len(codec.packed(sample)) * len(values) // len(sample)


def chunks_of(groups: Iterable[Group]) -> Iterator[list[Group]]:
    """Yields lists of groups. No list needs much more memory than its largest group."""
    chunk, values, size = [], 0, 0
    for group in groups:
        chunk.append(group)
        values += len(group[1])
        size += _estimated_bytes(group[1])
        if values >= _CHUNK_VALUES or size >= _CHUNK_BYTES:
            yield chunk
            chunk, values, size = [], 0, 0
    if chunk:
        yield chunk
