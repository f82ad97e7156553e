"""Takes a table through the shuffle of `map_groups` without making records of its rows.

The rows of each key travel as one slice in Arrow's IPC format. Keys are the same Python values as
for records, so both forms have the same groups, partitions and order.
"""

from __future__ import annotations

import zlib
from array import array
from collections import defaultdict
from collections.abc import Iterable, Iterator, Sequence
from functools import lru_cache
from typing import Any, Callable

import pyarrow

from vivat._records import arrow, columns
from vivat._records.arrow_types import deserialized
from vivat._task.heartbeat import counted
from vivat.shuffles import Slice


def sliced(
    batches: Iterable[pyarrow.RecordBatch],
    keys_of: Callable[[pyarrow.RecordBatch], tuple[Iterable[Any], pyarrow.RecordBatch]],
) -> Iterator[tuple[Any, Slice]]:
    """Yields keys with slices of their rows, in input order. A key may come several times."""
    for merged in arrow.coalesced(batches):
        columns.note(merged.schema)
        keys, batch = keys_of(merged)
        rows_of_key = defaultdict(list)
        for row, key in enumerate(counted(keys)):
            rows_of_key[key].append(row)

        batch = arrow.as_records(batch).take(_indices(rows_of_key.values()))
        schema, start = zlib.compress(batch.schema.serialize()), 0
        for key, rows in counted(rows_of_key.items()):
            yield key, Slice(schema, batch.slice(start, len(rows)).serialize().to_pybytes())
            start += len(rows)


def _indices(groups: Iterable[list[int]]) -> pyarrow.Array:
    # `pyarrow.array` would import pandas, which takes longer than all other work of this task.
    rows = array("q")
    for group in groups:
        rows.fromlist(group)
    return pyarrow.Array.from_buffers(pyarrow.int64(), len(rows), [None, pyarrow.py_buffer(rows)])


def batches_of(slices: Sequence[Slice]) -> Iterator[pyarrow.RecordBatch]:
    """Yields a batch for each slice."""
    for part in counted(slices):
        yield pyarrow.ipc.read_record_batch(pyarrow.py_buffer(part.data), _schema(part.schema))


@lru_cache(64)
def _schema(compressed: bytes) -> pyarrow.Schema:
    return deserialized(zlib.decompress(compressed))
