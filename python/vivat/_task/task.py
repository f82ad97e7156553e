"""Runs a segment of a plan: the operations between two shuffles."""

from __future__ import annotations

import copy
import itertools
import os
from collections.abc import Iterable, Iterator
from functools import partial
from inspect import isgeneratorfunction
from operator import itemgetter
from typing import IO, Any, Callable

from vivat import origins, randomness
from vivat._records import carried, codec
from vivat._records.record_remarks import watched
from vivat._task import key_counts, merged_parts
from vivat._task.heartbeat import counted
from vivat._task.sources import records_of
from vivat._task.tracebacks import Reading
from vivat.batches import Batches, Batching, lists
from vivat.groups import GroupMapping, RowGrouping
from vivat.plan import Flattening, Operation, Plan, applied
from vivat.shuffles import Counting, Grouping, Shuffle
from vivat.sinks import File, FirstOfChosen, Number, Text

# Keys and values that a task holds before it writes them, and how many it adds at once.
_HELD_MAX = 500_000
_ADDED = 50_000
# So many keys get the same schemas.
_KEYS = 1000
_GROUP_BYTES_MAX = 4 << 20
_PARTITION = "mapreduce_task_partition"


class Task:
    """The work on one input. Each method returns what must be written."""

    def __init__(self, plan: Plan, reading: Reading, source: IO[bytes], name: str = ""):
        self._plan = plan
        self._reading = reading
        self._source = source
        self._name = name
        self._known_as = f"split {os.environ.get(_PARTITION)}"
        carried.begin()

    def map(self, segment: int) -> Iterable[bytes]:
        """Runs the first segment over a split of the job's input."""
        randomness.begin_split()
        return self._run(segment, self._records(self._plan.source, self._source))

    def serve(self, segment: int, known_as: str) -> Iterable[bytes]:
        """Runs a segment over a file of the job's input, or over what `merge` has written."""
        branch = None
        if not segment and (branching := self._plan.branching()):
            known_as, branch = branching.find(self._name)
        self._known_as = known_as
        for operation in self._plan.segment(segment):
            if isinstance(operation, Batching) and self._is_chosen():
                operation.prepare()
        if not segment:
            # The dash keeps the numbers that seeded scripts have always drawn after a union.
            randomness.begin(f"-{known_as}" if branch else known_as)
            origins.begin(known_as)
            if branch:
                return self._run(segment, self._records_of_branch(branch))
            return self._run(segment, self._records(self._plan.source, self._source))
        seed, lines = merged_parts.read(self._source)
        randomness.begin(seed)
        return self._run(segment, self._records("step", lines))

    def reduce(self, step: int) -> Iterable[bytes]:
        """Reduces the values of each key in a partition, and runs the segment that follows."""
        return self._run(step + 1, self._merged(step))

    def merge(self, step: int) -> Iterable[bytes]:
        """Like `reduce`, but leaves that segment to another step."""
        if isinstance(self._plan.steps[step].shuffle, RowGrouping):
            return merged_parts.of_groups(self._merged(step))
        return merged_parts.of_records(self._merged(step))

    def _is_chosen(self) -> bool:
        sink = self._plan.sink
        return not isinstance(sink, FirstOfChosen) or self._known_as in sink.chosen

    def _records(self, kind: str, source: Any) -> Iterable[Any]:
        return records_of(kind, source, self._name, self._reading)

    def _records_of_branch(self, branch: Plan) -> Iterable[Any]:
        source = origins.unmarked(self._source) if branch.source == "step" else self._source
        return applied(branch.operations, self._records(branch.source, source))

    def _merged(self, step: int) -> Iterable[Any]:
        randomness.begin(f"reduce {step} {os.environ.get(_PARTITION)}")
        this = self._plan.steps[step]
        keys = self._reading.keys(counted(_groups(self._source)))
        merged = (record for pair in keys for record in this.shuffle.merged(*pair))
        return this.around(merged) if this.around else merged

    def _run(self, segment: int, records: Iterable[Any]) -> Iterator[bytes]:
        records = applied(self._operations(segment), records) if self._is_chosen() else ()
        if type(records) is not Batches and self._holds_yielded_records(segment):
            records = watched(records)
        if segment < len(self._plan.steps):
            yield from self._shuffled(records, _unused(self._plan.steps[segment].shuffle))
        elif isinstance(self._plan.sink, FirstOfChosen):
            yield from self._plan.sink.listed(self._known_as, records)
        else:
            sink = _unused(self._plan.sink)
            yield from sink.add(records)
            yield from sink.finish()

    def _operations(self, segment: int) -> Iterator[Operation]:
        for operation in self._plan.segment(segment):
            if isinstance(operation, GroupMapping):
                yield partial(operation, track=self._reading.keys)
            else:
                yield operation

    def _holds_yielded_records(self, segment: int) -> bool:
        """Returns true if a generator goes on before its records are written."""
        plan = self._plan
        taker = plan.steps[segment].shuffle if segment < len(plan.steps) else plan.sink
        return not isinstance(taker, (Counting, File, Number, Text)) and any(
            isinstance(operation, (Flattening, Batching))
            and isgeneratorfunction(operation.function)
            for operation in plan.segment(segment)
        )

    def _shuffled(self, records: Iterable[Any], shuffle: Shuffle) -> Iterator[bytes]:
        if isinstance(shuffle, RowGrouping):
            if isinstance(records, Batches):
                for key, rows in shuffle.sliced(records):
                    yield codec.pair_line(key, carried.attached(carried.noted(), [rows]))
                return
            records = shuffle.keyed(records)

        records = iter(records)
        for first in records:
            shuffle.add((first,))
            held = shuffle.add(itertools.islice(records, _ADDED))
            if held > _HELD_MAX:
                yield from _drained(shuffle, iter)
            if isinstance(shuffle, Counting) and key_counts.is_faster(held):
                yield from key_counts.handed_over(records, shuffle)
        yield from _drained(shuffle, self._reading.keys)


def _drained(shuffle: Shuffle, track: Callable[[Any], Any]) -> Iterator[bytes]:
    """Yields the lines of what a shuffle holds. Any of them may be a reducer's only one."""
    is_grouping = isinstance(shuffle, Grouping)
    for pairs in lists(shuffle.drain(), _KEYS):
        schemas = carried.needed_by(pairs)
        if is_grouping:
            yield from (_lines_of_group(key, values, schemas) for key, values in track(pairs))
            continue
        if schemas:
            pairs = [(key, carried.attached(schemas, value)) for key, value in pairs]
        yield from itertools.starmap(codec.pair_line, track(pairs))


def _unused(holder: Any) -> Any:
    """Copies a shuffle or a sink, so that no input finds what another has left in it."""
    own = copy.copy(holder)
    for name, value in vars(holder).items():
        if isinstance(value, (dict, list)):
            setattr(own, name, copy.copy(value))
    return own


def _lines_of_group(key: Any, values: Any, schemas: tuple[bytes, ...]) -> bytes:
    """Divides the values of a frequent key among lines, so that no reducer holds them all."""
    line = codec.pair_line(key, carried.attached(schemas, values) if schemas else values)
    if len(line) <= _GROUP_BYTES_MAX or len(values) < 2:
        return line
    step = max(1, len(values) * _GROUP_BYTES_MAX // len(line) // 2)
    starts = range(0, len(values), step)
    return b"".join(_lines_of_group(key, values[at : at + step], schemas) for at in starts)


def _groups(lines: Iterable[bytes]) -> Iterator[tuple[Any, Iterator[Any]]]:
    """Yields each key with its values."""
    for _, group in itertools.groupby(codec.pairs(lines), itemgetter(0)):
        # The first pair supplies the key. Put it back, because it also holds a value.
        first = next(group)
        pairs = itertools.chain((first,), group)  # noqa: B031
        yield codec.key_of(*first), itertools.starmap(codec.value_of, pairs)
