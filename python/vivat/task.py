"""Runs a segment of a plan: the operations between two shuffles."""

from __future__ import annotations

import copy
import itertools
import os
import re
from collections.abc import Iterable, Iterator
from hashlib import blake2b
from inspect import isgeneratorfunction
from operator import itemgetter
from typing import IO, Any

from vivat import codec, randomness
from vivat.batches import Batches, Batching
from vivat.heartbeat import counted
from vivat.plan import Flattening, Plan, applied
from vivat.record_remarks import watched
from vivat.shuffles import Counting, Grouping, Shuffle
from vivat.sinks import Between, File, FirstOfChosen, Number, Text
from vivat.sources import records_of
from vivat.tracebacks import Reading

# Keys and values that a task holds before it writes them, and how many it adds at once.
_HELD_MAX = 500_000
_ADDED = 50_000
_GROUP_BYTES_MAX = 4 << 20
_PARTITION = "mapreduce_task_partition"
# The part of a staged input's name that is new in each run.
_STAGED = re.compile(r".*/side-[0-9a-f]{16}")


class Task:
    """The work on one input. Each method returns what must be written."""

    def __init__(self, plan: Plan, reading: Reading, source: IO[bytes], name: str = ""):
        self._plan = plan
        self._reading = reading
        self._source = source
        self._name = name
        self._known_as = f"split {os.environ.get(_PARTITION)}"

    def map(self, segment: int) -> Iterable[bytes]:
        """Runs the first segment over a split of the job's input."""
        randomness.begin_split()
        return self._run(segment, self._records(self._plan.source, self._source))

    def serve(self, segment: int, known_as: str) -> Iterable[bytes]:
        """Runs a segment over a file of the job's input, or over what `merge` has written."""
        self._known_as = known_as
        for operation in self._plan.segment(segment):
            if isinstance(operation, Batching) and self._is_chosen():
                operation.prepare()
        if not segment:
            randomness.begin(_STAGED.sub("", known_as))
            return self._run(segment, self._records(self._plan.source, self._source))
        # Such parts have no names, but no two have the same keys.
        first = self._source.readline()
        randomness.begin(blake2b(first).hexdigest())
        lines = itertools.chain([first] if first else [], self._source)
        return self._run(segment, self._records("step", lines))

    def reduce(self, step: int) -> Iterable[bytes]:
        """Reduces the values of each key in a partition, and runs the segment that follows."""
        return self._run(step + 1, self._merged(step))

    def merge(self, step: int) -> Iterable[bytes]:
        """Like `reduce`, but leaves that segment to another step."""
        return Between().add(self._merged(step))

    def _is_chosen(self) -> bool:
        sink = self._plan.sink
        return not isinstance(sink, FirstOfChosen) or self._known_as in sink.chosen

    def _records(self, kind: str, source: Any) -> Iterable[Any]:
        return records_of(kind, source, self._name, self._reading)

    def _merged(self, step: int) -> Iterable[Any]:
        randomness.begin(f"reduce {step} {os.environ.get(_PARTITION)}")
        this = self._plan.steps[step]
        keys = self._reading.keys(counted(_groups(self._source)))
        merged = (record for pair in keys for record in this.shuffle.merged(*pair))
        return this.around(merged) if this.around else merged

    def _run(self, segment: int, records: Iterable[Any]) -> Iterator[bytes]:
        records = applied(self._plan.segment(segment), records) if self._is_chosen() else ()
        if type(records) is not Batches and self._holds_yielded_records(segment):
            records = watched(records)
        if segment < len(self._plan.steps):
            yield from self._shuffled(iter(records), _unused(self._plan.steps[segment].shuffle))
        elif isinstance(self._plan.sink, FirstOfChosen):
            yield from self._plan.sink.listed(self._known_as, records)
        else:
            sink = _unused(self._plan.sink)
            yield from sink.add(records)
            yield from sink.finish()

    def _holds_yielded_records(self, segment: int) -> bool:
        """Returns true if a generator goes on before its records are written."""
        plan = self._plan
        taker = plan.steps[segment].shuffle if segment < len(plan.steps) else plan.sink
        return not isinstance(taker, (Counting, File, Number, Text)) and any(
            isinstance(operation, (Flattening, Batching))
            and isgeneratorfunction(operation.function)
            for operation in plan.segment(segment)
        )

    def _shuffled(self, records: Iterator[Any], shuffle: Shuffle) -> Iterator[bytes]:
        lines = _lines_of_group if isinstance(shuffle, Grouping) else codec.pair_line
        for first in records:
            shuffle.add((first,))
            if shuffle.add(itertools.islice(records, _ADDED)) > _HELD_MAX:
                yield from itertools.starmap(lines, shuffle.drain())
        yield from itertools.starmap(lines, self._reading.keys(shuffle.drain()))


def _unused(holder: Any) -> Any:
    """Copies a shuffle or a sink, so that no input finds what another has left in it."""
    own = copy.copy(holder)
    for name, value in vars(holder).items():
        if isinstance(value, (dict, list)):
            setattr(own, name, copy.copy(value))
    return own


def _lines_of_group(key: Any, values: Any) -> bytes:
    """Divides the values of a frequent key among lines, so that no reducer holds them all."""
    line = codec.pair_line(key, values)
    if len(line) <= _GROUP_BYTES_MAX or len(values) < 2:
        return line
    step = max(1, len(values) * _GROUP_BYTES_MAX // len(line) // 2)
    starts = range(0, len(values), step)
    return b"".join(_lines_of_group(key, values[start : start + step]) for start in starts)


def _groups(lines: Iterable[bytes]) -> Iterator[tuple[Any, Iterator[Any]]]:
    """Yields each key with its values."""
    for _, group in itertools.groupby(codec.pairs(lines), itemgetter(0)):
        # The first pair supplies the key. Put it back, because it also holds a value.
        first = next(group)
        pairs = itertools.chain((first,), group)  # noqa: B031
        yield codec.key_of(*first), itertools.starmap(codec.value_of, pairs)
