"""Queries: typed results, data frames as tables, and mistakes."""

from __future__ import annotations

import gzip
import subprocess
from datetime import date
from decimal import Decimal
from pathlib import Path

import pytest

import vivat
from vivat._client.command import binary

pandas = pytest.importorskip("pandas")
polars = pytest.importorskip("polars")
pyarrow = pytest.importorskip("pyarrow")


def test_a_result_keeps_its_types_in_every_kind_of_frame(tmp_path: Path) -> None:
    sales = tmp_path / "sales.csv"
    sales.write_text("zip,day,price\n01001,2026-03-01,0.10\n01001,2026-03-02,0.20\n")
    query = "select zip, max(day) as last, sum(price) as total from sales group by zip"
    result = vivat.sql(query, sales=sales)
    row = {"zip": "01001", "last": date(2026, 3, 2), "total": Decimal("0.30")}
    assert result.records() == [row]
    assert result.polars().to_dicts() == [row]
    assert result.pandas().to_dict("records") == [row]


def test_other_tools_read_the_folder_of_a_result_as_it_is(tmp_path: Path) -> None:
    (tmp_path / "n.csv").write_text("n\n" + "".join(f"{n}\n" for n in range(1000)))
    line = [binary(), "sql", "select n from 'n.csv'", "--split-size=1KiB", "--output=out"]
    subprocess.run(line, cwd=tmp_path, check=True)
    assert len(list((tmp_path / "out").glob("part-*.parquet"))) > 1
    for library in (polars, pandas):
        assert list(library.read_parquet(tmp_path / "out")["n"]) == list(range(1000))


def test_frames_and_results_are_tables_on_a_cluster(cluster: vivat.Cluster) -> None:
    result = cluster.sql(
        "select p.id, a, b, c, d from p, q, r, s where p.id = q.id and q.id = r.id and r.id = s.id",
        p=pandas.DataFrame({"id": [1, 2], "a": ["NA", "y"]}),
        q=polars.DataFrame({"id": [1], "b": [[1, 2]]}),
        r=pyarrow.table({"id": [1], "c": [0.5]}),
        s=cluster.sql("select 1 as id, true as d"),
    )
    assert result.records() == [{"id": 1, "a": "NA", "b": [1, 2], "c": 0.5, "d": True}]


def test_a_mistake_names_its_place_and_the_nearest_column() -> None:
    with pytest.raises(vivat.UsageError, match=r"line 1, column 8.*did you mean `price`"):
        vivat.sql("select prise from t", t=pyarrow.table({"price": [1]}))
    with pytest.raises(vivat.UsageError, match="cannot be a list"):
        vivat.sql("select * from t", t=[1])


def test_compressed_csv_of_one_column_has_a_header_and_an_empty_one_no_rows(tmp_path: Path) -> None:
    (tmp_path / "a.csv.gz").write_bytes(gzip.compress(b"n\n1\n"))
    (tmp_path / "b.gz").write_bytes(gzip.compress(b""))
    assert vivat.sql("select * from t", t=f"{tmp_path}/*.gz").records() == [{"n": 1}]
