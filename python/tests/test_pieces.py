"""With `divide=True`, tasks share one file."""

from __future__ import annotations

import gzip
import os
from pathlib import Path
from typing import Any

import pyarrow
import pytest
from pyarrow import parquet
from waiting import wait_until

import vivat
from vivat import pieces
from vivat._flows import idle_slots
from vivat._records import codec
from vivat._task.serving import NextFile
from vivat.plan import Plan

TABLE = pyarrow.table({"id": pyarrow.array(range(100), pyarrow.int16()), "text": ["a", None] * 50})


@pytest.fixture(autouse=True)
def here(monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> None:
    monkeypatch.chdir(tmp_path)
    parquet.write_table(TABLE, "docs.parquet")


def test_one_row_group_is_shared_in_whole_batches_and_reused(cluster: vivat.Cluster) -> None:
    def same(batch: Any) -> Any:
        vivat.count(f"rows {len(batch)}")
        return batch

    for where, out in ((vivat.Cluster(), "alone"), (cluster, "cluster")):
        flow = where.table("docs.parquet", divide=True).map_batches(same, 40)
        saved = flow.save(out, "parquet", reuse=True)
        assert saved.arrow() == TABLE and saved.job["reduce"]["total"] == 3
        assert saved.job["counters"]["python.rows 40"] == 2
        assert flow.save(out, "parquet", reuse=True).job["counters"]["task.inputs.reused"] == 3
    assert not [it for it in cluster.datasets() if it["name"].startswith("pieces-")]


def test_compressed_rows_keep_their_order_and_their_reading(cluster: vivat.Cluster) -> None:
    Path("b.csv.gz").write_bytes(gzip.compress(b"n|s\n" + b'1|"x\ny"\n' * 10))
    Path("a.csv").write_text("n|s\n2|z\n")
    for where in (vivat.Cluster(), cluster):
        flow = where.rows(["b.csv.gz", "a.csv"], delimiter="|").map(lambda row: (row, os.getpid()))
        rows, processes = zip(*flow.collect(divide=True))
        assert rows == ({"n": "1", "s": "x\ny"},) * 10 + ({"n": "2", "s": "z"},)
        assert len(set(processes)) > 2
    with pytest.raises(vivat.UsageError, match="a file is one record"):
        vivat.blobs("a.csv", divide=True).count()


def test_skipping_bad_rows_is_refused_with_a_way_that_works() -> None:
    Path("a.jsonl").write_text('{"n": 1}\n{broken\n{"n": 2}\n')
    flow = vivat.rows("a.jsonl", format="jsonl", skip_bad_records=5).map(lambda row: row["n"])
    with pytest.raises(vivat.UsageError, match="divide=True cannot skip") as refused:
        flow.collect(divide=True)
    assert 'split_size="1MiB"' in refused.value.hint
    assert flow.collect(split_size="1MiB") == ["1", "2"]


def test_pieces_of_a_long_file_grow_and_lose_nothing(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(pieces, "_AHEAD_BYTES", 1)
    written = list(pieces.Cutting(Plan(), 1).add(range(100_000)))
    lines = [it for it in written if not isinstance(it, NextFile)]
    assert [number for line in lines for number in codec.unpacked(line)] == list(range(100_000))
    assert 64 < len(written) - len(lines) < 400


def test_idle_slots_get_a_remark(
    cluster: vivat.Cluster, monkeypatch: pytest.MonkeyPatch, tmp_path: Path
) -> None:
    remarks: list[str] = []

    def gated(batch: Any) -> Any:
        # The sandbox hides the test's files, so the gate is in the task's own directory.
        (gate := Path("gate")).touch()
        wait_until(lambda: not gate.exists(), "the open gate")
        return batch

    def open_gate(remark: str, **_: Any) -> None:
        remarks.append(remark)
        pattern = "cluster*/dir/*/scratch/*/job/*/command/gate"
        wait_until(lambda: list(tmp_path.parent.glob(pattern)), "the gate")
        next(tmp_path.parent.glob(pattern)).unlink()

    monkeypatch.setattr(idle_slots, "_PATIENCE_SECONDS", 0)
    monkeypatch.setattr(idle_slots, "print", open_gate, raising=False)
    table = cluster.table("docs.parquet")
    assert table.map_batches(gated, 100).count() == 100
    assert table.map_batches(lambda batch: batch, 50).count(divide=True) == 100
    (remark,) = remarks
    assert "1 of 2 slots" in remark and "divide=True" in remark
