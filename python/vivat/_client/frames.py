"""Builds data frames from text: either a table with a header, or tab-separated lines."""

from __future__ import annotations

import csv
import io
from collections.abc import Sequence
from typing import TYPE_CHECKING, Any

if TYPE_CHECKING:
    import pandas
    import polars
    import pyarrow


def has_labels(frame: pandas.DataFrame) -> bool:
    """Returns true if the index is data. It is not if it only numbers the rows."""
    return any(frame.index.names) or frame.index.dtype.kind not in "iu"


def to_pandas(text: str, is_table: bool, columns: Sequence[str] | None) -> pandas.DataFrame:
    """Returns a pandas data frame."""
    import pandas

    if not text:
        return pandas.DataFrame(columns=list(columns or ()))
    form: dict[str, Any] = {}
    if not is_table:
        # pandas counts the fields of the first line only, and treats extra ones as an index.
        width = max(line.count("\t") for line in text.split("\n")) + 1
        names = [*(columns or ()), *range(len(columns or ()), width)]
        form = {"sep": "\t", "names": names, "header": None, "quoting": csv.QUOTE_NONE}
        form |= {"lineterminator": "\n", "skip_blank_lines": False}
    frame = pandas.read_csv(io.StringIO(text), **form)
    # "NA" and the like mean a missing value in a numeric column, but are words in a text column.
    words = [name for name in frame if _lacks_words(frame[name], is_table)]
    if words:
        form |= {"dtype": str, "keep_default_na": False, "na_values": [""]}
        texts = pandas.read_csv(io.StringIO(text), **form)
        for name in words:
            frame[name] = texts[name]
    return frame


def _lacks_words(column: Any, is_table: bool) -> bool:
    from pandas.api.types import infer_dtype

    missing = column.isna()
    # A column of words may contain "True" and "False", which pandas parses as booleans.
    kinds = {"string"} if is_table else {"string", "boolean"}
    are_words = missing.any() and infer_dtype(column, skipna=True) in kinds
    return bool(are_words or missing.all())


def to_polars(text: str, is_table: bool, columns: Sequence[str] | None) -> polars.DataFrame:
    """Returns a Polars data frame."""
    import polars

    if not text:
        return polars.DataFrame(schema=list(columns or ()))
    # Infer each column's type from all of its values.
    form: dict[str, Any] = {"infer_schema_length": None}
    if is_table:
        return polars.read_csv(text.encode(), **form)
    frame = polars.read_csv(
        text.encode(), separator="\t", has_header=False, quote_char=None, **form
    )
    return frame.rename(dict(zip(frame.columns, columns or ())))


def to_arrow(text: str, is_table: bool, columns: Sequence[str] | None) -> pyarrow.Table:
    """Returns an Arrow table."""
    import pyarrow
    from pyarrow import csv as arrow_csv

    if not text:
        return pyarrow.table({name: [] for name in columns or ()})
    data = io.BytesIO(text.encode())
    if is_table:
        return arrow_csv.read_csv(data)
    return arrow_csv.read_csv(
        data,
        read_options=arrow_csv.ReadOptions(
            column_names=columns, autogenerate_column_names=not columns
        ),
        parse_options=arrow_csv.ParseOptions(
            delimiter="\t", quote_char=False, ignore_empty_lines=False
        ),
    )
