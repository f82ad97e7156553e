"""Tables that are one file of JSON lines or Parquet: results, and data frames for queries."""

from __future__ import annotations

import io
import json
import os
from collections.abc import Iterator, Mapping, Sequence
from contextlib import nullcontext
from pathlib import Path
from typing import TYPE_CHECKING, Any

from vivat._client.frames import has_labels
from vivat._client.outputs import with_home
from vivat._client.result_inputs import lacks_header, place_of
from vivat._client.saved import Saved, no_lines
from vivat._client.secret_names import to_open
from vivat.errors import UsageError
from vivat.result import Result

if TYPE_CHECKING:
    import pandas
    import polars
    import pyarrow

    from vivat.cluster import Cluster


class JsonLines(Result):
    """A table with an object on each line."""

    def _format(self) -> str:
        return "jsonl"

    def records(self) -> list[Any]:
        """Returns the rows as dicts by column."""
        return [json.loads(line) for line in self.lines()]

    def pandas(
        self, columns: Sequence[str] | None = None, *, floats: bool = False
    ) -> pandas.DataFrame:
        """Returns a pandas data frame."""
        import pandas

        return pandas.DataFrame(self.records())

    def polars(self, columns: Sequence[str] | None = None) -> polars.DataFrame:
        """Returns a Polars data frame."""
        import polars

        return polars.DataFrame(self.records(), infer_schema_length=None)

    def arrow(self, columns: Sequence[str] | None = None) -> pyarrow.Table:
        """Returns an Arrow table."""
        import pyarrow

        return pyarrow.Table.from_pylist(self.records())


class Parquet(Result):
    """A table that only data frames can read."""

    def __repr__(self) -> str:
        return "<vivat.Result: table; see records(), pandas(), polars(), arrow(), save(path)>"

    def lines(self) -> Iterator[str]:
        """Raises `UsageError`, because the rows have types and no text."""
        raise no_lines()

    def text(self) -> str:
        """Raises `UsageError`, because the rows have types and no text."""
        raise no_lines()

    def _format(self) -> str:
        return "parquet"

    def records(self) -> list[Any]:
        """Returns the rows as dicts by column. pyarrow must be installed."""
        return self.arrow().to_pylist()  # type: ignore[no-any-return]

    def pandas(
        self, columns: Sequence[str] | None = None, *, floats: bool = False
    ) -> pandas.DataFrame:
        """Returns a pandas data frame."""
        import pandas

        if floats:
            from vivat._records.arrow import with_floats

            return with_floats(self.arrow()).to_pandas()
        return pandas.read_parquet(self._file())

    def polars(self, columns: Sequence[str] | None = None) -> polars.DataFrame:
        """Returns a Polars data frame."""
        import polars

        return polars.read_parquet(self._file())

    def arrow(self, columns: Sequence[str] | None = None) -> pyarrow.Table:
        """Returns an Arrow table."""
        from pyarrow import parquet

        return parquet.read_table(self._file())

    def _file(self) -> io.BytesIO:
        with self._source() as pieces:
            return io.BytesIO(b"".join(pieces))


class Table(Parquet):
    """A Delta table, or a result in partitions. A query reads all of it, as it is now."""

    def __init__(
        self, cluster: Cluster, place: str, job: Mapping[str, Any], options: Mapping[str, Any]
    ):
        self.place = place if "://" in place else str(Path(place).absolute())
        super().__init__(
            lambda: nullcontext(cluster.sql("select * from saved", saved=self)._bytes()), True, job
        )
        self._access = to_open(place, options)


def input_of(table: Any, spare: Path) -> str:
    """Returns a table as the name of an input. A data frame is first written to `spare`."""
    if isinstance(table, (str, os.PathLike)):
        return with_home(table)
    if isinstance(table, Result):
        if isinstance(table, Saved) or not lacks_header(table):
            return place_of(table)
        table = table.arrow()
    if hasattr(table, "write_parquet"):
        table.write_parquet(spare)
    elif hasattr(table, "to_parquet"):
        is_labelled = has_labels(table)
        if is_labelled and None in table.index.names:
            # These are the names that the labels get in a flow.
            names = table.head(0).reset_index().columns[: table.index.nlevels]
            table = table.rename_axis(list(names))
        table.to_parquet(spare, index=is_labelled)
    elif hasattr(table, "__arrow_c_stream__"):
        import pyarrow
        from pyarrow import parquet

        parquet.write_table(pyarrow.table(table), spare)
    else:
        raise UsageError(
            f"a table cannot be a {type(table).__name__}",
            code="usage",
            hint="name one file, folder or pattern, or pass a data frame",
            exit=2,
        )
    return str(spare)


KINDS: dict[Any, type[Result]] = {"jsonl": JsonLines, "parquet": Parquet}
