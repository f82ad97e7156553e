"""Gives the files of a saved result one schema.

Each task sees only its own records: one may have integers where another has floats or nulls. Then
a second job converts the files that differ. It runs no function of the user, and the result keeps
its records of the inputs, so `reuse` still works.
"""

from __future__ import annotations

import csv
import io
import os
import sys
from collections.abc import Iterable, Iterator, Mapping, Sequence
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING, Any, Callable

from vivat import sinks
from vivat._client.command import this_host
from vivat._client.outputs import files_of
from vivat._client.saved import decompressed
from vivat._records import texts
from vivat._records.schemas import is_unconfirmed, is_uniform, noted_header, number_of
from vivat._task.heartbeat import counted
from vivat.errors import FunctionFailed, JobFailed

if TYPE_CHECKING:
    from vivat.cluster import Cluster
    from vivat.result import Result

# What the second job must share with the first to run at all.
_KEPT_OPTIONS = (
    *("python", "requirements", "secret"),
    *("max_running", "outage_wait", "priority", "progress"),
)


def confirmed(first: Result, run_again: Callable[[], Result]) -> Result:
    """Runs a flow once more if reused files may have columns that a changed input has lost.

    That job knows the new schemas. It runs only the inputs of files that no longer fit them.
    """
    if not is_unconfirmed(first.job):
        return first
    second = run_again()
    if not second.job["input_counts"]["succeeded"]:
        return first
    counters = second.job["counters"]
    for name, amount in first.job["counters"].items():
        if name.startswith("python."):
            counters[name] = counters.get(name, 0) + amount
    return second


def unite(
    cluster: Cluster, place: str, suffix: str, job: Mapping[str, Any], options: Mapping[str, Any]
) -> None:
    """Converts the files that a job has saved, unless they have one schema."""
    if not suffix.startswith((".parquet", ".csv")) or is_uniform(job):
        return
    options = {name: options[name] for name in _KEPT_OPTIONS if name in options}
    found = _schemas(cluster, place, suffix, options)
    if len(found) < 2:
        return
    if "://" not in place and _was_fetched(cluster, place):
        # Those workers cannot write there.
        cluster, options = type(cluster)("embedded"), {"progress": options.get("progress", True)}
    try:
        needs = _needs(found, cluster, place, options) if suffix == ".parquet" else []
        sink = _Converting(suffix, found, needs)
        amend = f"task.amend={number_of(sink.schema())}"
        second = cluster.blobs(place, reuse=True, param=amend, **options)._run(sink, {}, place)
        if not is_uniform(second.job) and _schemas(cluster, place, suffix, options)[1:]:
            raise ValueError("some of them have names that jobs skip")
    except (ValueError, FunctionFailed) as error:
        reason = error.traceback.splitlines()[-1] if isinstance(error, FunctionFailed) else error
        raise JobFailed(
            f"the files in {place} are written, but are not one table: {reason}",
            code="schemas-differ",
            hint="correct the function, and save again with overwrite=True",
        ) from None


def _was_fetched(cluster: Cluster, place: str) -> bool:
    """Returns true if a worker is on another machine, or is not the user who wrote the result."""
    user = os.geteuid()
    manifest = Path(place, "_manifest.json")
    is_own = manifest.exists() and manifest.stat().st_uid == user
    for worker in cluster.live_workers() or ():
        its_user = worker["labels"].get("setting.user", str(user)).partition(":")[0]
        if worker["host"] != this_host() or (is_own and its_user != str(user)):
            return True
    return False


def _schemas(cluster: Cluster, place: str, suffix: str, options: Mapping[str, Any]) -> list[bytes]:
    """Returns the distinct schemas, in the order of the files."""
    return _read_all(partial(_schema_of, suffix), cluster, place, suffix, options)


def _needs(
    found: Sequence[bytes], cluster: Cluster, place: str, options: Mapping[str, Any]
) -> list[bytes]:
    """Returns what the values need in the columns of Parquet files that have several types."""
    from vivat._records.arrow_types import conflicts, deserialized

    names = conflicts(map(deserialized, found))
    if not names:
        return []
    return _read_all(partial(_needs_of, names), cluster, place, ".parquet", options)


def _read_all(
    read: Callable[[Any], list[bytes]],
    cluster: Cluster,
    place: str,
    suffix: str,
    options: Mapping[str, Any],
) -> list[bytes]:
    """Calls `read` with each open file of a result, and returns its distinct answers."""
    folder = place.removeprefix("file://")
    if "://" in folder:
        files = cluster.blobs(place, **options).filter(lambda blob: blob[0].endswith(suffix))
        found = files.flat_map(BlobReader(read, suffix)).collect()
    else:
        found = []
        for path in files_of(Path(folder), f"**/*{suffix}"):
            with open(path, "rb") as file:
                found += read(file)
    return list(dict.fromkeys(found))


class BlobReader:
    """Calls `read` with a blob as an open file. The suffix tells whether workers need pyarrow."""

    def __init__(self, read: Callable[[Any], list[bytes]], suffix: str):
        self._read = read
        self.suffix = suffix

    def __call__(self, blob: tuple[str, bytes]) -> list[bytes]:
        return self._read(io.BytesIO(blob[1]))


def _schema_of(suffix: str, file: Any) -> list[bytes]:
    if suffix == ".parquet":
        from pyarrow import parquet

        return [bytes(parquet.read_schema(file).remove_metadata().serialize())]
    names = next(_rows(decompressed(file, suffix)), None)
    return [_header(names)] if names else []


def _needs_of(names: Sequence[str], file: Any) -> list[bytes]:
    from pyarrow import parquet

    from vivat._records.arrow_types import needs_of

    batches = counted(parquet.ParquetFile(file).iter_batches(columns=names))
    return sorted({bytes(needs_of(batch).serialize()) for batch in batches})


def _rows(file: Any) -> Iterator[list[str]]:
    return csv.reader(io.TextIOWrapper(file, "utf-8", "surrogateescape", newline=""))


def _header(names: Sequence[str]) -> bytes:
    return next(texts.csv_lines([dict.fromkeys(names)], None))


class _Converting(sinks.File):
    """Writes each file again, with the schema that unites those that were found."""

    def __init__(self, suffix: str, found: Sequence[bytes], needs: Sequence[bytes]):
        super().__init__(suffix, None)
        self._found = found
        self._needs = needs

    def _names(self) -> list[str]:
        headers = (next(_rows(io.BytesIO(header))) for header in self._found)
        return list(dict.fromkeys(name for header in headers for name in header))

    def schema(self) -> Any:
        """Returns the Arrow schema, or the header of CSV."""
        if self.suffix != ".parquet":
            return _header(self._names())
        from vivat._records.arrow_types import deserialized, united

        return united(list(map(deserialized, self._found)), map(deserialized, self._needs))

    def add(self, records: Iterable[Any]) -> Iterator[bytes]:
        ((_, data),) = records
        if self.suffix == ".parquet":
            from vivat._records.arrow import converted_file

            return converted_file(data, self.schema())
        csv.field_size_limit(sys.maxsize)
        rows = _rows(decompressed(io.BytesIO(data), self.suffix))
        names = next(rows, [])
        return noted_header(texts.csv_lines((dict(zip(names, it)) for it in rows), self._names()))
