"""Typed tables, batches, items and blobs, and the processes that serve them."""

from __future__ import annotations

import os
import zipfile
from datetime import date
from decimal import Decimal
from pathlib import Path
from typing import Any

import numpy
import pyarrow
import pytest
from pyarrow import parquet

import vivat

TABLE = pyarrow.table(
    {
        "id": pyarrow.array(range(10), pyarrow.int32()),
        "text": ["NA", "007"] * 5,
        "day": [date(2026, 1, 2), None] * 5,
        "price": [Decimal("1.50")] * 10,
        "large": [2**60 + 1, None] * 5,
    }
)


@pytest.fixture(autouse=True)
def docs(monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> None:
    monkeypatch.chdir(tmp_path)
    Path("docs/more").mkdir(parents=True)
    parquet.write_table(TABLE[:7], "docs/a.parquet")
    parquet.write_table(TABLE[7:], "docs/more/b.parquet")


@pytest.mark.slow
def test_types_and_names_survive_and_only_changed_files_run_again() -> None:
    def save(step: int) -> vivat.Result:
        flow = vivat.table("docs").filter(lambda row: row["id"] % step == 0)
        return flow.map_batches(lambda batch: batch, 3).save("out.parquet", reuse=True)

    assert save(1).arrow() == TABLE
    assert parquet.read_table("out.parquet/more/b.parquet") == TABLE[7:]
    parquet.write_table(TABLE[:2], "docs/a.parquet")
    assert save(1).job["counters"]["task.inputs.reused"] == 1
    assert [row["id"] for row in save(2).records()] == [0, 8]


@pytest.mark.parametrize("format", ["list", "arrow", "pandas", "numpy"])
def test_every_form_of_a_batch_keeps_the_values(format: str) -> None:
    flow = vivat.table("docs").map_batches(lambda batch: batch, 4, format=format)
    assert flow.collect() == TABLE.to_pylist()


def test_tasks_find_the_types_of_a_large_text_table() -> None:
    Path("t.csv").write_text("n,text\n" + f"3,{'x' * 500}\n" * 2_000 + "0.5,y\n")
    flow = vivat.table("t.csv").filter(lambda row: row["text"] == "y")
    result = flow.save("out", format="parquet")
    assert list(result.records()) == [{"n": Decimal("0.5"), "text": "y"}]
    assert "survey" in result.job["rounds"][0]["metrics"]


def test_text_tables_get_the_types_of_all_their_files() -> None:
    Path("a.csv").write_text("n;code\n1;7\n")
    Path("b.csv").write_text("n;code\n2;007\n")
    Path("c.csv").write_text("")
    assert vivat.table("*.csv").collect() == [{"n": 1, "code": "7"}, {"n": 2, "code": "007"}]
    rows = vivat.rows("*.csv").save("out", "jsonl").records()
    assert rows == [{"n": "1", "code": "7"}, {"n": "2", "code": "007"}]


def test_a_class_is_made_once_for_each_slot_and_job(cluster: vivat.Cluster) -> None:
    class Model:
        def __init__(self) -> None:
            self.name = os.urandom(8).hex()

        def __call__(self, batch: list[Any]) -> list[Any]:
            return [(record, len(batch), self.name) for record in batch]

    first = cluster.items(range(200)).map_batches(Model, 2, needs={"cores": 1}).collect()
    assert [it[:2] for it in first] == [(number, 2) for number in range(200)]
    second = cluster.items(range(200)).counts().map_batches(Model).collect(reducers=8)
    assert sorted(it[0] for it in second) == [(number, 1) for number in range(200)]
    names = [{it[2] for it in records} for records in (first, second)]
    assert max(map(len, names)) <= 2 and names[0].isdisjoint(names[1])


def test_a_process_that_dies_is_replaced_and_its_input_is_named() -> None:
    class Fragile:
        def __call__(self, batch: list[int]) -> list[float]:
            if batch == [3]:
                os.abort()
            return [12 / batch[0]]

    with pytest.warns(vivat.InputsFailed, match="2 of 5 inputs") as warned:
        saved = vivat.items(range(5)).map_batches(Fragile, 1).save("o.jsonl", keep_going=True)
    assert warned.pop(vivat.InputsFailed).filename == __file__
    assert saved.records() == [12, 6, 3]
    assert "12 / batch[0]" in saved.failures[0]["log"] and "SIGABRT" in saved.failures[1]["cause"]


def test_a_corrupt_table_is_left_out_also_before_a_shuffle() -> None:
    Path("docs/bad.parquet").write_bytes(Path("docs/a.parquet").read_bytes()[:-20])
    flow = vivat.table("docs").map(lambda row: row["text"]).counts()
    with pytest.raises(vivat.JobFailed, match=r"bad\.parquet"):
        flow.collect()
    with pytest.warns(vivat.InputsFailed, match="1 of 3 inputs"):
        saved = flow.save("counts.csv.gz", columns=["text", "n"], keep_going=True)
    assert sorted(saved.lines()) == ["007,5", "NA,5", "text,n"]
    assert [it["input"] for it in saved.failures] == ["docs/bad.parquet"]


@pytest.mark.slow
def test_items_keep_their_order_in_many_processes() -> None:
    found = vivat.items(range(500)).map(lambda number: (number, os.getpid())).collect()
    assert [number for number, _ in found] == list(range(500))
    assert len({pid for _, pid in found}) >= 4
    assert vivat.items([]).collect() == []
    assert vivat.items("abca").counts().top(1) == [("a", 2)]


def test_blobs_have_their_paths_and_bytes() -> None:
    names = ["docs/a.parquet", "docs/more/b.parquet"]
    assert vivat.blobs("docs").collect() == [(name, Path(name).read_bytes()) for name in names]


@pytest.mark.slow
def test_flows_and_queries_feed_each_other(cluster: vivat.Cluster) -> None:
    for where in (vivat.Cluster(), cluster):
        counts = where.table("docs").map(lambda row: row["text"]).counts()
        query = "select id, value from 'docs' join counts on text = key order by id limit 2"
        vectors = where.table(where.sql(query, counts=counts)).map_batches(
            lambda batch: {"vector": numpy.stack([batch["id"], batch["value"]], 1)}, format="numpy"
        )
        assert vectors.collect() == [{"vector": [0, 5]}, {"vector": [1, 5]}]
    assert vectors.save("vivat://vectors", "jsonl.zst").records() == vectors.collect()
    cluster.remove("vectors")


def test_requirements_are_installed_once(
    cluster: vivat.Cluster, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("XDG_CACHE_HOME", os.path.abspath("cache"))
    Path("wheels").mkdir()
    with zipfile.ZipFile("wheels/lantern-1-py3-none-any.whl", "w") as wheel:
        wheel.writestr("lantern.py", "import os\nMADE = os.stat(__file__).st_ctime_ns\n")
        for name, text in {
            "METADATA": "Metadata-Version: 2.1\nName: lantern\nVersion: 1\n",
            "WHEEL": "Wheel-Version: 1.0\nRoot-Is-Purelib: true\nTag: py3-none-any\n",
            "RECORD": "",
        }.items():
            wheel.writestr(f"lantern-1.dist-info/{name}", text)
    lines = ["--no-index", "--find-links wheels", "lantern==1"]
    Path("locked.txt").write_text("\n".join(lines))
    for where in (vivat.Cluster(), cluster):
        flow = where.items(range(8)).map(lambda _: __import__("lantern").MADE).counts()
        first = flow.collect(requirements=lines)
        assert len(first) == 1 and flow.collect(requirements="locked.txt") == first
    with pytest.raises(vivat.FunctionFailed, match=r"lacks 'lantern'.*requirements="):
        flow.collect()
    with pytest.raises(vivat.VivatError, match="No matching distribution found for beacon"):
        flow.collect(requirements=["--no-index", "beacon"], max_attempts=1)
