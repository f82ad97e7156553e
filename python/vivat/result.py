"""The result of a job or the content of a dataset: lines, records, values and data frames."""

from __future__ import annotations

import os
import re
from collections.abc import Iterable, Iterator, Mapping, Sequence
from contextlib import AbstractContextManager, nullcontext
from pathlib import Path
from pickle import UnpicklingError
from tempfile import TemporaryDirectory
from typing import TYPE_CHECKING, Any, Callable

from vivat._client import frames, one_file
from vivat._client.outputs import files_of
from vivat._client.tables import rows_of
from vivat._records import codec
from vivat.errors import UsageError

if TYPE_CHECKING:
    import pandas
    import polars
    import pyarrow

Source = Callable[[], AbstractContextManager[Iterable[bytes]]]

# Programs that always write a table, and programs that do so only if their input is a table.
_TABLE_PROGRAMS = {"group-by", "k-means", "linear-predict", "linear-regression", "sql"}
_TEXT_OR_TABLE_PROGRAMS = {"join", "sort"}
# Formats whose records have no named columns. All others are formats of tables.
_PLAIN_FORMATS = {"text", "whole-file", "fixed"}
# Parameters that make `join` and `sort` read a table if no format is chosen.
_OF_TABLES = {"where", "derive", "order-by", "limit-by", "csv-column", "left-columns"}


class Result:
    """A job's output. It is read again on each access, not cached in memory.

    `job` describes the job, as `vivat job show -o json` prints it.
    """

    # Where a later job can read the result, if it was saved.
    place = ""
    # Whether `keep_going` has left out all inputs of a flow, or of one of its sides.
    _has_failed_source = False

    def __init__(
        self,
        source: Source,
        is_table: bool = False,
        job: Mapping[str, Any] | None = None,
        keep: TemporaryDirectory[str] | None = None,
    ):
        self._source = source
        self.is_table = is_table
        self.job: Mapping[str, Any] = job or {}
        # The inputs that `keep_going` has left out, each with `input`, `cause` and `log`.
        self.failures: list[dict[str, Any]] = []
        # The options that a job needs to read `place`: the secrets of the job that wrote it.
        self._access: Mapping[str, Any] = {}
        # The directory of the parts is deleted together with this object.
        self._keep = keep

    def __iter__(self) -> Iterator[str]:
        return self.lines()

    def __repr__(self) -> str:
        kind = "table" if self.is_table else "lines"
        return f"<vivat.Result: {kind}; see lines(), records(), pandas(), polars(), arrow()>"

    def lines(self) -> Iterator[str]:
        """Yields the lines, without their line ends."""
        with self._source() as lines:
            for line in lines:
                yield line.decode(errors="surrogateescape").rstrip("\n")

    def text(self) -> str:
        """Returns the whole text."""
        with self._source() as lines:
            return b"".join(lines).decode(errors="surrogateescape")

    def records(self) -> list[Any]:
        """Returns the records: a dict per row for a table, else a tuple of fields per line."""
        if self.is_table:
            return rows_of(self.text())
        return [tuple(line.split("\t")) for line in self.lines()]

    def values(self) -> Any:
        """Returns the values that functions returned, for jobs of `vivat.files`."""
        try:
            return codec.gathered(line.encode() for line in self.lines())
        except (ValueError, UnpicklingError, EOFError) as error:
            raise UsageError(
                "only the result of a job of Python functions has values",
                code="usage",
                hint="records() has the fields of its lines",
                exit=2,
            ) from error

    def save(self, path: str | Path) -> None:
        """Writes one file, which appears whole or not at all. Its suffix chooses the format."""
        one_file.save(Path(os.path.expanduser(path)), self._format(), self._bytes())

    def _check_name(self, output: str) -> None:
        """Warns if a flow has saved JSON as `.tsv`. That is the text of dicts and lists."""
        is_local_text = self._format() in ("text", "jsonl") and "://" not in output
        if is_local_text and one_file.promised(Path(output))[0] == "tsv":
            with self._source() as lines:
                one_file.warn_of_json(Path(output), next(iter(lines), b""))

    def _plain_lines(self) -> Iterator[str]:
        """Yields the lines of a result that is no table, if its first ones are cheap to get."""
        return iter(()) if self.is_table else self.lines()

    def _format(self) -> str:
        return "csv" if self.is_table else "text"

    def _bytes(self) -> Iterator[bytes]:
        with self._source() as lines:
            yield from lines

    def pandas(
        self, columns: Sequence[str] | None = None, *, floats: bool = False
    ) -> pandas.DataFrame:
        """Returns a pandas data frame. `columns` names the fields of lines without a header.

        With `floats`, columns of decimals have floats instead of `Decimal` objects.
        """
        return frames.to_pandas(self._readable(), self.is_table, columns)

    def polars(self, columns: Sequence[str] | None = None) -> polars.DataFrame:
        """Returns a Polars data frame. `columns` names the fields of lines without a header."""
        return frames.to_polars(self._readable(), self.is_table, columns)

    def arrow(self, columns: Sequence[str] | None = None) -> pyarrow.Table:
        """Returns an Arrow table. `columns` names the fields of lines without a header."""
        return frames.to_arrow(self._readable(), self.is_table, columns)

    def _readable(self) -> str:
        """Returns the text with invalid UTF-8 replaced, because data frames cannot hold it."""
        with self._source() as lines:
            return b"".join(lines).decode(errors="replace")


def written_to(place: Path) -> Source:
    """Returns the source for a directory of parts, or for one file."""
    return lambda: nullcontext(_parts(place))


def _parts(place: Path) -> Iterator[bytes]:
    # With `output_format`, the result is one file.
    for part in [place] if place.is_file() else files_of(place, "part-*"):
        with open(part, "rb") as lines:
            yield from lines


def writes_table(job: Mapping[str, Any], format: Callable[[], str | None]) -> bool:
    """Returns true if a job's result is a table, with the columns' names in its first line.

    `format` returns the job's input format, if one was chosen. File names are ignored.
    """
    steps = job.get("steps") or [{"program": job["programs"][-1], "parameters": {}}]
    program, parameters = steps[-1]["program"], steps[-1]["parameters"]
    if parameters.get("output") == "json" or parameters.get("header") == "none":
        return False
    if program not in _TEXT_OR_TABLE_PROGRAMS:
        return program in _TABLE_PROGRAMS
    chosen = format()
    if not chosen:
        return not _OF_TABLES.isdisjoint(parameters)
    # The format may include a record length: `fixed:100`.
    return chosen.split(":")[0] not in _PLAIN_FORMATS


def format_in(job_file: str) -> str | None:
    """Returns the input format that a job file sets."""
    found = re.search(r"""^format\s*=\s*["'](.*?)["']""", job_file, re.MULTILINE)
    return found[1] if found else None
