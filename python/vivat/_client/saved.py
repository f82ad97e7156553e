"""What `Flow.save` has written in a format: one file for each input or partition."""

from __future__ import annotations

import gzip
import io
import json
import re
from collections.abc import Iterator, Mapping, Sequence
from contextlib import nullcontext
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import IO, TYPE_CHECKING, Any

from vivat._client.outputs import files_of
from vivat._client.tables import rows_of
from vivat._flows.item_files import without_version
from vivat.errors import UsageError, usage
from vivat.result import Result

if TYPE_CHECKING:
    import pandas
    import polars
    import pyarrow

    from vivat.cluster import Cluster

_FORMAT = re.compile(r"parquet|(jsonl|csv|txt)(\.gz|\.zst)?")
# Endings that promise a format. Parts of plain text are right for any other name.
_PROMISE = re.compile(r"(\.(parquet|jsonl|ndjson|csv))?(\.(gz|zst|bz2|xz|lz4))?$")


def suffix_of(output: str, format: str | None) -> str:
    """Returns the suffix of the files to write, or nothing if no format is named."""
    if format is None:
        found = _PROMISE.search(output.rstrip("/").lower())
        if not found or not found[0]:
            return ""
        format = (found[2] or "txt") + (found[3] or "")
    name = format.replace("text", "txt").replace("ndjson", "jsonl")
    if not _FORMAT.fullmatch(name):
        hint = 'format is "parquet", or "jsonl", "csv" or "text", perhaps with ".gz" or ".zst"'
        raise usage(f"save() cannot write {format!r}", hint)
    return f".{name}"


def no_lines() -> UsageError:
    """Returns the error for the text of a query's result, or of other Parquet."""
    message = "the result is a table with types, and Parquet has no lines: call records()"
    return usage(message, 'arrow(), pandas() and polars() give a frame, and save("a.csv") a text')


def decompressed(file: IO[bytes], suffix: str) -> Any:
    """Returns a file with the bytes that a file with this suffix holds."""
    if suffix.endswith(".zst"):
        import pyarrow

        return pyarrow.input_stream(file, "zstd")
    return gzip.GzipFile(fileobj=file) if suffix.endswith(".gz") else file


class Saved(Result):
    """The files of a result, in the order of their names or items. `place` is where they are."""

    def __init__(
        self,
        cluster: Cluster,
        place: str,
        suffix: str,
        run: Result,
        order: Sequence[str] = (),
        columns: Sequence[str] = (),
    ):
        self._columns = columns
        # What a job needs to run Python as the flow did that has saved these files.
        self._task_options: Mapping[str, Any] = {}
        self._ranks = {name + suffix: rank for rank, name in enumerate(order)}
        self.format = suffix.split(".")[1]
        super().__init__(lambda: nullcontext(self._lines()), self.format != "txt", run.job)
        self._cluster, self._suffix = cluster, suffix
        self.place = place if "://" in place else str(Path(place).absolute())
        self.failures, self._access = run.failures, run._access

    def _files(self) -> Iterator[bytes]:
        with TemporaryDirectory(prefix="vivat-result-") as spare:
            folder = self.place.removeprefix("file://")
            if "://" in folder:
                folder = f"{spare}/result"
                self._cluster.fetch(self.place, folder, **self._access)
            files = files_of(Path(folder), f"**/*{self._suffix}")
            files.sort(key=lambda path: self._ranks.get(without_version(path.name), 0))
            for path in files:
                with open(path, "rb") as file:
                    yield decompressed(file, self._suffix).read()

    def _lines(self) -> Iterator[bytes]:
        if self.format == "parquet":
            raise no_lines()
        header = b""
        for data in self._files():
            if data and not data.startswith(header):
                raise usage(
                    f"the files in {self.place} have different headers",
                    "save the flow again, and name all columns in columns=",
                )
            lines = io.BytesIO(data.removeprefix(header))
            if self.format == "csv" and not header:
                header = _header_of(data)
            yield from lines

    def _plain_lines(self) -> Iterator[str]:
        # Remote files are fetched all at once.
        is_remote = "://" in self.place.removeprefix("file://")
        return iter(()) if is_remote else super()._plain_lines()

    def _format(self) -> str:
        return self.format.replace("txt", "text")

    def _bytes(self) -> Iterator[bytes]:
        if self.format != "parquet":
            return self._lines()
        from pyarrow import parquet

        from vivat._records.arrow import parquet_file

        files = (parquet.ParquetFile(io.BytesIO(data)) for data in self._files())
        return parquet_file(batch for file in files for batch in file.iter_batches())

    def _tables(self) -> list[pyarrow.Table]:
        from pyarrow import parquet

        return [parquet.ParquetFile(io.BytesIO(data)).read() for data in self._files()]

    def records(self) -> list[Any]:
        """Returns the records. Those of CSV and text have texts for values."""
        if self.format == "parquet":
            return [row for table in self._tables() for row in table.to_pylist()]
        if self.format == "csv":
            texts = (data.decode(errors="surrogateescape") for data in self._files())
            return [row for text in texts for row in rows_of(text)]
        return list(map(json.loads, self.lines())) if self.is_table else super().records()

    def arrow(self, columns: Sequence[str] | None = None) -> pyarrow.Table:
        """Returns an Arrow table."""
        import pyarrow

        if self.format == "parquet":
            tables = self._tables() or [pyarrow.table({})]
            return pyarrow.concat_tables(tables, promote_options="permissive")
        if self.is_table:
            return self._cluster.sql("select * from saved", saved=self).arrow()
        return super().arrow(columns)

    def pandas(
        self, columns: Sequence[str] | None = None, *, floats: bool = False
    ) -> pandas.DataFrame:
        """Returns a pandas data frame."""
        from vivat._records.arrow import with_floats

        table = self.arrow(columns)
        return (with_floats(table) if floats else table).to_pandas()

    def polars(self, columns: Sequence[str] | None = None) -> polars.DataFrame:
        """Returns a Polars data frame."""
        import polars

        return polars.DataFrame(self.arrow(columns))


def _header_of(table: bytes) -> bytes:
    """Returns the first row of CSV. A name in quotes may have line ends."""
    header = b""
    for line in io.BytesIO(table):
        header += line
        if not header.count(b'"') % 2:
            break
    return header
