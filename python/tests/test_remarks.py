"""A job's remarks are warnings, and the user's counters change nothing else."""

from __future__ import annotations

import random
import warnings
from pathlib import Path

import pytest

import vivat


def remarks(warned: pytest.WarningsRecorder) -> list[warnings.WarningMessage]:
    """The garbage of earlier tests may warn at any moment."""
    return [one for one in warned if one.category is vivat.Remark]


def test_remark_is_a_warning_at_the_users_line(tmp_path: Path) -> None:
    (tmp_path / "a.csv").touch()
    with pytest.warns(vivat.Remark, match="a.csv") as warned:
        vivat.sql("select count(*) from t", t=tmp_path / "a.csv")
    assert [(one.message.kind, one.filename) for one in remarks(warned)] == [
        ("empty-input", __file__)
    ]


def test_warnings_of_a_query_are_the_remarks_of_its_job(
    tmp_path: Path, cluster: vivat.Cluster
) -> None:
    (tmp_path / "a.csv").write_text("price\n5%\n7%\n")
    with pytest.warns(vivat.Remark, match="was read by value") as warned:
        result = cluster.sql("select sum(price) from t", t=tmp_path / "a.csv")
    shown = cluster.job(result.job["job_id"]).describe()["remarks"]
    assert [str(one.message) for one in remarks(warned)] == [remark["text"] for remark in shown]


def test_new_table_remarks_only_on_guessed_types(tmp_path: Path) -> None:
    (tmp_path / "a.csv").write_text("id,price,code\n1,9.5,7\n")
    source = f"read('{tmp_path}/a.csv', types = {{code: 'text'}})"
    named = "cast(price as double) as price, code, filename, 1 as one"
    with pytest.warns(vivat.Remark, match="must fit: id bigint, twice bigint; "):
        vivat.write_sql(f"select id, id * 2 twice, {named} from {source}", tmp_path / "t", "delta")
    with warnings.catch_warnings():
        warnings.simplefilter("error", vivat.Remark)
        vivat.write_sql(f"select {named} from {source}", tmp_path / "u", "delta")


@pytest.mark.filterwarnings("error::vivat.Remark")
def test_commit_has_a_receipt_and_no_warning(tmp_path: Path) -> None:
    table = tmp_path / "t"
    vivat.write_sql("select 1 as id union all select 2", table, "delta")
    job = vivat.execute("delete from t where id = 1", tables={"t": table})
    [receipt] = job["receipts"]
    assert receipt["kind"] == "commit"
    assert receipt["text"].startswith("version 1 removes 1 row; to undo it: vivat sql ")


def test_flow_without_results_has_no_remark(tmp_path: Path) -> None:
    with warnings.catch_warnings():
        warnings.simplefilter("error", vivat.Remark)
        vivat.items([1, 2]).filter(lambda _: False).save(tmp_path / "out", "jsonl")


def test_counters_neither_hide_nor_feign_the_use_of_a_generator() -> None:
    def crowd(draws: bool) -> float:
        vivat.count("random", group="random")
        for number in range(200):
            vivat.count(f"shop {number}")
        return random.random() if draws else 0

    for draws in (False, True):
        before = random.getstate()
        vivat.items([draws]).map(crowd).count()
        assert (random.getstate() != before) == draws


def test_results_that_a_fetch_drops_are_no_warning(
    tmp_path: Path, far_cluster: vivat.Cluster
) -> None:
    (tmp_path / "in").mkdir()
    for name in ("a.txt", "b.txt"):
        (tmp_path / "in" / name).write_text("x")
    flow = far_cluster.files(tmp_path / "in").map(lambda line: {"line": line})
    flow.save(tmp_path / "out", "jsonl")
    (tmp_path / "in/b.txt").unlink()
    saved = flow.save(tmp_path / "out", "jsonl", overwrite=True)
    assert saved.job["remarks"] == [] and saved.records() == [{"line": "x"}]
