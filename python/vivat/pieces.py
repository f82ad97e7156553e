"""`divide=True`: a first job cuts each file into pieces, which the tasks of the flow then share.

It cuts by records and not by bytes. So it also divides a compressed file, a Parquet file with one
row group, and a small file whose records take long.

Tasks that read pieces or whole files have no variable `mapreduce_map_input_file`.
"""

from __future__ import annotations

import io
from collections.abc import Iterable, Iterator, Mapping
from itertools import chain, groupby
from operator import itemgetter
from typing import Any, Callable

from vivat import sinks
from vivat._task.serving import NextFile
from vivat.batches import Batches, Batching, lists
from vivat.plan import Plan

# The options that say how files are read. Pieces have a format of their own.
READING = (
    *("format", "encoding", "delimiter", "decimal", "quote", "escape", "skip_lines", "no_header"),
    *("comment_lines", "log_pattern"),
)
# The other options that the first job takes.
_SHARED = (
    *("python", "requirements", "keep_going", "secret"),
    *("max_attempts", "max_running", "outage_wait", "priority", "progress"),
)

_PIECES_MIN = 64
_PIECES_PER_SLOT = 2
# A file that ends within this many bytes gets pieces of one size. In a longer one, they grow.
_AHEAD_BYTES = 64 << 20
_RECORDS = 1000


def options_of_cutting(options: Mapping[str, Any]) -> dict[str, Any]:
    """Returns the options of the first job."""
    return {name: options[name] for name in (*READING, *_SHARED) if name in options}


class Cutting(sinks.File):
    """Writes the records of one input as several files."""

    def __init__(self, plan: Plan, slots: int):
        super().__init__(".piece", None)
        self._count = max(_PIECES_MIN, _PIECES_PER_SLOT * slots)
        sizes = [it.size or 1 for it in plan.operations if isinstance(it, Batching)]
        self._batch_size = max(sizes, default=1)

    def add(self, records: Iterable[Any]) -> Iterator[bytes]:
        if isinstance(records, Batches):
            batches = records.batches
            nothing = next(batches)
            pieces = self._cut(batches, lambda batch: batch.nbytes, nothing)
        else:
            pieces = self._cut(lists(records, _RECORDS), lambda batch: len(str(batch)), [])
        for number, parts in groupby(pieces, itemgetter(0)):
            yield NextFile(b"-%05d" % number)
            chunks = map(itemgetter(1), parts)
            if isinstance(records, Batches):
                yield from _stream(chunks, nothing.schema)
            else:
                yield from sinks.Between().add(chain.from_iterable(chunks))

    def _cut(
        self, chunks: Iterator[Any], bytes_of: Callable[[Any], int], nothing: Any
    ) -> Iterator[tuple[int, Any]]:
        """Yields slices of the chunks with the numbers of their pieces. No batch spans two."""
        ahead, size = [], 0
        while size < _AHEAD_BYTES and (chunk := next(chunks, None)) is not None:
            ahead.append(chunk)
            size += bytes_of(chunk)
        known, done, left, number = sum(map(len, ahead)), 0, 0, -1
        for chunk in chain(ahead, chunks):
            while len(chunk):
                if not left:
                    batches = -(-max(known, done, 1) // (self._count * self._batch_size))
                    number, left = number + 1, batches * self._batch_size
                part, chunk = chunk[:left], chunk[left:]
                left, done = left - len(part), done + len(part)
                yield number, part
        if not done:
            yield 0, nothing


def _stream(batches: Iterable[Any], schema: Any) -> Iterator[bytes]:
    """Yields a stream of Arrow's IPC format."""
    from pyarrow import ipc

    out = io.BytesIO()
    with ipc.new_stream(out, schema) as writer:
        for batch in batches:
            writer.write_batch(batch)
            yield out.getvalue()
            out.seek(out.truncate(0))
    yield out.getvalue()
