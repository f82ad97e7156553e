"""What `save` accepts reads back equal, and what would lose data is refused."""

from __future__ import annotations

import io
import json
from pathlib import Path
from typing import Any
from unittest import mock

import numpy
import pandas
import pytest
from hypothesis import given, settings
from hypothesis import strategies as some
from pyarrow import parquet
from slow_cases import slow

import vivat
from vivat import sinks
from vivat._records import arrow
from vivat._records.texts import text_line

KEYS = some.sampled_from("ab")
OF_JSON = [
    some.booleans(),
    some.integers(-(2**63), 2**63 - 1),
    some.floats(allow_nan=False),
    some.text(),
]
OTHERS = [some.binary(), some.dates(), some.datetimes(), some.decimals(-99, 99, places=2)]
VALUES = some.recursive(
    some.one_of(some.none(), some.integers(), some.sets(KEYS), *OF_JSON, *OTHERS),
    lambda inner: (
        some.lists(inner, max_size=2) | some.dictionaries(KEYS | some.just(1), inner, max_size=2)
    ),
    max_leaves=3,
)
PROPERTY = settings(max_examples=500, deadline=None, derandomize=True, database=None)


def written(records: list[Any], format: str, size: int) -> bytes:
    """Makes a row group of each `size` records, so that later ones must widen the types."""
    with mock.patch.object(sinks, "_BATCH", size), mock.patch.object(arrow, "_GROUP_BYTES", 0):
        return b"".join(sinks.File(f".{format}", None).add(records))


def read(data: bytes, format: str) -> Any:
    if format == "jsonl":
        return [json.loads(line) for line in io.BytesIO(data)]
    return parquet.ParquetFile(io.BytesIO(data)).read().to_pylist()


@pytest.mark.parametrize("format", [slow("parquet"), "jsonl"])
@PROPERTY
@given(values=some.lists(VALUES, min_size=1, max_size=3), size=some.integers(1, 3))
def test_what_is_accepted_reads_back_equal(format: str, values: list[Any], size: int) -> None:
    records = [{"a": value} for value in values]
    try:
        data = written(records, format, size)
    except (TypeError, ValueError, NotImplementedError):
        return
    assert read(data, format) == records


@pytest.mark.parametrize("format", ["parquet", slow("jsonl")])
@PROPERTY
@given(data=some.data(), size=some.integers(1, 3))
def test_columns_of_one_type_are_accepted(format: str, data: some.DataObject, size: int) -> None:
    value = some.none() | data.draw(some.sampled_from(OF_JSON + OTHERS * (format == "parquet")))
    row = some.fixed_dictionaries({"one": value, "many": some.lists(value, max_size=2)})
    records = data.draw(some.lists(row, min_size=1, max_size=4))
    assert read(written(records, format, size), format) == records


def test_text_has_the_whole_value_or_is_refused() -> None:
    assert json.loads(text_line(numpy.arange(2000.0))) == list(range(2000))
    assert text_line(("a", numpy.float32(0.1), {"b": (1, None)})) == b'a\t0.1\t{"b": [1, null]}\n'
    for value in (b"a", [b"a"], "a\nb", pandas.DataFrame({"a": [1]}), pandas.Series([1]), object()):
        with pytest.raises((TypeError, ValueError)):
            text_line(value)


@pytest.mark.parametrize(
    ("suffix", "begin"),
    [("parquet", b"PAR1"), slow("jsonl.zst", b"\x28\xb5"), ("csv.gz", b"\x1f\x8b")],
)
def test_the_suffix_chooses_the_format(tmp_path: Path, suffix: str, begin: bytes) -> None:
    (tmp_path / "notes.txt").write_bytes(b"\xef\xbb\xbfa\r\nb")
    flow = vivat.files(tmp_path / "notes.txt").map(lambda line: {"text": f'{line},\n"'})
    saved = flow.save(tmp_path / f"out.{suffix}")
    assert (tmp_path / f"out.{suffix}/notes.{suffix}").read_bytes().startswith(begin)
    assert saved.records() == vivat.table(saved).collect() == flow.collect()


def test_only_columns_that_repeat_get_a_dictionary() -> None:
    rows = numpy.arange(100_000)
    table = arrow.table_of({"id": rows, "shop": rows % 1000})
    file = parquet.ParquetFile(io.BytesIO(b"".join(arrow.parquet_file(table.to_batches()))))
    assert file.read() == table
    columns = map(file.metadata.row_group(0).column, range(2))
    assert [column.has_dictionary_page for column in columns] == [False, True]
