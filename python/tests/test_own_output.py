"""A flow skips its own earlier result, and can keep the results of other inputs."""

from __future__ import annotations

from pathlib import Path
from typing import Any

import pytest
from slow_cases import slow

import vivat


@pytest.mark.parametrize("options", [{"divide": True}, slow({"partition_by": "line"})])
def test_first_of_two_jobs_skips_the_output_of_the_second(
    tmp_path: Path, options: dict[str, Any]
) -> None:
    (tmp_path / "in").mkdir()
    (tmp_path / "in/a.txt").write_text("x\n")
    flow = vivat.files(tmp_path / "in").map(lambda line: {"line": line, "n": 1})
    flow.save(tmp_path / "in/out", "jsonl", **options)
    saved = flow.save(tmp_path / "in/out", "jsonl", overwrite=True, **options)
    assert saved.records() == [{"line": "x", "n": 1}]


def test_upload_skips_the_output(tmp_path: Path, far_cluster: vivat.Cluster) -> None:
    (tmp_path / "in").mkdir()
    (tmp_path / "in/a.csv").write_text("k,v\na,2\na,3\n")
    query, out = f"select sum(v) v from '{tmp_path}/in'", tmp_path / "in/out"
    far_cluster.write_sql(query, out, "jsonl")
    assert far_cluster.write_sql(query, out, "jsonl", overwrite=True).records() == [{"v": 5}]


def test_kept_results_get_the_schema_of_the_new_ones(tmp_path: Path) -> None:
    for name in ("a", "b"):
        flow = vivat.items([name]).map(lambda item: {item: 1})
        saved = flow.save(tmp_path / "out", "parquet", reuse=True, keep_others=True)
    assert sorted(saved.records(), key=lambda row: not row["a"]) == [
        {"a": 1, "b": None},
        {"a": None, "b": 1},
    ]
