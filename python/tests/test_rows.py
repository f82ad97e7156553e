"""Rows as people make them: with optional keys, missing values, tabs and decimals."""

from __future__ import annotations

import io
from decimal import Decimal
from pathlib import Path
from typing import Any

import pandas
import pytest
from pyarrow import parquet

import vivat
from vivat import groups, sinks
from vivat._records import arrow
from vivat.batches import Batching
from vivat.plan import applied


def written(records: Any, suffix: str) -> io.BytesIO:
    return io.BytesIO(b"".join(sinks.File(suffix, None).add(records)))


@pytest.mark.parametrize("size", [1, 2, 9])
def test_optional_keys_are_null_as_in_pandas(size: int, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(sinks, "_BATCH", size)
    monkeypatch.setattr(arrow, "_GROUP_BYTES", 1)
    rows = [{}, {"a": "x\ny"}, {"b": 1.5, "a": "z"}, {}, {"c": 2.5}, {}]
    for suffix, read in {".csv": pandas.read_csv, ".parquet": pandas.read_parquet}.items():
        assert read(written(rows, suffix)).to_json() == pandas.DataFrame(rows).to_json()
    with pytest.raises(ValueError, match="no row has a key"):
        written([{}], ".parquet")


def test_missing_values_of_pandas_are_null() -> None:
    rows = [{"at": pandas.NaT, "n": pandas.NA}]
    assert parquet.read_table(written(rows, ".parquet")).to_pylist() == [{"at": None, "n": None}]
    assert written(rows, ".jsonl").read() == b'{"at": null, "n": null}\n'
    assert written(rows, ".csv").read() == b"at,n\n,\n"


def test_a_dict_that_is_yielded_again_is_copied_or_warned_of(cluster: vivat.Cluster) -> None:
    def explode(row: dict[str, str]) -> Any:
        for tag in "ab":
            row["tag"] = tag
            yield row

    expected = [{"tag": "a"}, {"tag": "b"}]
    assert parquet.read_table(written(explode({}), ".parquet")).to_pylist() == expected
    assert list(Batching(lambda batch: batch, None, "arrow")(explode({}))) == expected
    with pytest.warns(vivat.Remark, match="yield a copy"):
        assert cluster.items([{}]).flat_map(explode).collect() == list(explode({}))


def test_a_tab_in_a_field_stays_with_a_warning(cluster: vivat.Cluster, tmp_path: Path) -> None:
    flow = cluster.items([[("a\tb", 1), ("c", 2), "whole\tline"]]).flat_map(list)
    with pytest.warns(vivat.Remark, match="a tab in 1 of"):
        assert flow.save(tmp_path / "out").text() == "a\tb\t1\nc\t2\nwhole\tline\n"


def test_decimals_become_the_nearest_floats(cluster: vivat.Cluster) -> None:
    result = cluster.sql("select cast(19.99 as decimal(9, 2)) as price")
    assert result.pandas()["price"].tolist() == [Decimal("19.99")]
    assert result.pandas(floats=True)["price"].tolist() == [19.99]
    rows = result.records()
    assert list(groups.mapped(lambda frame: frame, (0, rows), True)) == [{"price": 19.99}]
    flow = cluster.items(rows).map_batches(lambda frame: frame, format="pandas", floats=True)
    assert list(applied(flow._plan.operations, rows)) == [{"price": 19.99}]
