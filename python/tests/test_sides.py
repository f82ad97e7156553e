"""A flow with sides behaves as one job."""

from __future__ import annotations

import json
import os
import random
import subprocess
import sys
from operator import itemgetter
from pathlib import Path
from typing import Any

import pytest
from conftest import ROOT
from waiting import wait_until

import vivat
from vivat import combining
from vivat._client.secret_names import merged


@pytest.fixture(autouse=True)
def here(monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> None:
    monkeypatch.chdir(tmp_path)
    Path("in").mkdir()
    for name, text in {"a": "1\n", "b": "2\n0\n", "c": "3\n"}.items():
        Path(f"in/{name}.txt").write_text(text)


@pytest.fixture(params=["embedded", "far_cluster"])
def anywhere(request: pytest.FixtureRequest) -> Any:
    is_embedded = request.param == "embedded"
    return vivat.Cluster() if is_embedded else request.getfixturevalue(request.param)


def failing_union() -> Any:
    return vivat.files("in").map(lambda _: 1 / 0).union(vivat.items([1]))


def test_params_and_side_files_add_up_by_name() -> None:
    source = {"param": ["env.TZ=UTC", "timeout=1m"], "side_file": ["old/a", "b"], "models": "m"}
    call = {"param": "timeout=1h", "side_file": Path("new/a"), "models": None}
    assert merged(source, call) == {
        "param": ["env.TZ=UTC", "timeout=1h"],
        "side_file": [Path("new/a"), "b"],
        "models": "m",
    }
    assert merged(call, call) == call


def test_mistakes_are_found_before_a_side_runs() -> None:
    flow = failing_union()
    with pytest.raises(vivat.Conflict, match="no result"):
        flow.save("in", "jsonl", overwrite=True)
    with pytest.raises(vivat.JobFailed, match="cannot write"):
        flow.save("in/a.txt/out")
    with pytest.raises(vivat.NotFound, match="missing"):
        flow.union(vivat.files("missing*")).count()
    with pytest.raises(vivat.UsageError, match="reuse"):
        flow.union(vivat.items([1], reuse=True)).take(1)
    numbers = (number for number in range(1))
    with pytest.raises(vivat.UsageError, match="cannot be sent"):
        flow.map(lambda _: next(numbers)).count()


@pytest.mark.parametrize(
    "table",
    [
        {"format": "jsonl"},
        pytest.param({"format": "delta"}, marks=pytest.mark.slow),
        pytest.param({"format": "csv", "partition_by": "k"}, marks=pytest.mark.slow),
    ],
)
def test_side_that_fails_whole_leaves_the_result(table: dict[str, Any]) -> None:
    good = vivat.sql("select 'a' as k, 'b' as v")
    saved = vivat.write_sql("from good", "out", tables={"good": good}, **table)
    right = vivat.items([1]).map(lambda _: 1 / 0).key_by(str)
    pairs = vivat.items(["x"]).key_by(str).join(right, "left")
    rows = pairs.map(lambda pair: {"k": pair[0], "v": "new"})
    with pytest.raises(vivat.Conflict, match="output exists"):
        rows.save("out", **table)
    with pytest.warns(vivat.InputsFailed), pytest.raises(vivat.JobFailed) as raised:
        rows.save("out", overwrite=True, keep_going=True, **table)
    assert raised.value.code == "all-inputs-failed"
    assert saved.records() == good.records()


@pytest.mark.slow
@pytest.mark.parametrize("format", [None, "jsonl"])
def test_left_side_that_fails_whole_leaves_a_dataset(format: Any, cluster: vivat.Cluster) -> None:
    def save(function: Any) -> Any:
        left = cluster.files("in/a.txt", keep_going=True, reducers=1).map(function)
        keys = left.key_by(abs).join(cluster.items([1]).key_by(abs)).map(itemgetter(0))
        return (keys.distinct() if format else keys).save("vivat://sides", format, overwrite=True)

    saved = save(int)
    with pytest.warns(vivat.InputsFailed), pytest.raises(vivat.JobFailed, match="stays as it is"):
        save(lambda _: 1 / 0)
    assert list(saved.lines()) == ["1"]
    cluster.remove("sides")


@pytest.mark.slow
@pytest.mark.parametrize("format", [None, "jsonl"])
def test_only_source_that_fails_whole_leaves_a_dataset(format: Any, cluster: vivat.Cluster) -> None:
    def save(function: Any) -> Any:
        numbers = cluster.files("in/a.txt", keep_going=True, reducers=1).map(function)
        return numbers.distinct().save("vivat://plain", format, overwrite=True)

    saved = save(lambda _: 1)
    with pytest.warns(vivat.InputsFailed), pytest.raises(vivat.JobFailed, match="stays as it is"):
        save(lambda _: 1 / 0)
    assert list(saved.lines()) == ["1"]
    cluster.remove("plain")


def test_taken_output_is_refused_without_a_job(cluster: vivat.Cluster) -> None:
    before = [job["job_id"] for job in cluster.jobs(limit=1)]
    with pytest.raises(vivat.Conflict, match="output exists"):
        cluster.files("in").union(cluster.items([1])).save("in")
    assert [job["job_id"] for job in cluster.jobs(limit=1)] == before


@pytest.mark.slow
def test_list_that_fails_whole_deletes_no_rows() -> None:
    table = vivat.write_sql("select unnest([1, 2]) as n", "out", "delta")
    kept = vivat.items([1], keep_going=True).map(lambda _: 1 / 0).union(vivat.items([{"n": 2}]))
    statement = "delete from 'out' where n not in (select n from kept)"
    with pytest.warns(vivat.InputsFailed), pytest.raises(vivat.JobFailed, match="stays as it is"):
        vivat.execute(statement, tables={"kept": kept})
    assert len(table.records()) == 2


@pytest.mark.slow
def test_seeded_union_of_files_draws_what_release_0_5_drew(monkeypatch: pytest.MonkeyPatch) -> None:
    # The draws depend on the jobs that this process has submitted in other tests.
    monkeypatch.setattr("vivat.randomness._numbers", set())
    side = vivat.files("in/a.txt", reducers=1)
    random.seed(1)
    drawn = side.union(side).map(lambda _: random.random()).collect()
    assert drawn == [0.4966309151473197, 0.9845915473202718]


@pytest.mark.slow
def test_collected_union_keeps_going_without_more_jobs(cluster: vivat.Cluster) -> None:
    both = cluster.files("in").map(int).union(cluster.files("in/b.txt").map(int))
    with pytest.warns(vivat.InputsFailed, match="in/b.txt"):
        assert both.map(lambda n: 6 // n).collect(keep_going=True, name="lenient") == [6, 2]
    assert [job["name"] for job in cluster.jobs(limit=9)].count("lenient") == 3


def test_keywords_stay_with_their_side_until_the_join() -> None:
    def seen(_: Any) -> str:
        return "".join(os.environ.get(name, "") for name in "ABC")

    left = vivat.files("in/a.txt", param="env.A=a").map(seen)
    right = vivat.items([1], param=["env.A=x", "env.B=b"]).map(seen)
    pairs = left.key_by(itemgetter(-1)).join(right.key_by(itemgetter(-1)))
    pairs.map(lambda pair: (*pair[1], seen(pair))).save("out", "jsonl", param="env.C=c")
    assert json.loads(Path("out/a.jsonl").read_text()) == ["ac", "xbc", "abc"]


@pytest.mark.slow
def test_union_keeps_going_by_input(anywhere: vivat.Cluster) -> None:
    both = anywhere.files("in").map(int).union(anywhere.items([0, 6]))
    with pytest.warns(vivat.InputsFailed, match=r"2 of 5 .*\n  in/b.txt"):
        saved = both.map(lambda n: 6 // n).save("out", "jsonl", keep_going=True)
    assert saved.records() == [6, 2, 1]
    assert (saved.failures[0]["input"], saved.failures[1]["items"]) == ("in/b.txt", [0])


@pytest.mark.slow
def test_only_the_side_with_keep_going_is_left_out() -> None:
    lenient = vivat.items([0, 1], keep_going=True)
    with pytest.warns(vivat.InputsFailed):
        assert lenient.union(vivat.items([2])).map(lambda n: 6 // n).collect() == [6, 3]
    with pytest.warns(vivat.InputsFailed), pytest.raises(vivat.FunctionFailed):
        lenient.union(vivat.items([0])).map(lambda n: 6 // n).collect()


@pytest.mark.slow
@pytest.mark.parametrize("lookup_bytes", [0, 1000])
def test_both_kinds_of_join_leave_out_the_same_input(
    lookup_bytes: int, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(combining, "LOOKUP_BYTES_MAX", lookup_bytes)
    pairs = vivat.files("in").key_by(int).join(vivat.items(range(4), param="env.A=a").key_by(int))
    with pytest.warns(vivat.InputsFailed, match="in/b.txt"):
        saved = pairs.map(lambda pair: 6 // pair[0]).save("out", "jsonl", keep_going=True)
    assert sorted(saved.records()) == [2, 6]


@pytest.mark.slow
def test_one_job_reads_items_and_caches_in_order(anywhere: vivat.Cluster) -> None:
    cached = anywhere.items([3, 4]).cache()
    sides = [anywhere.items([str(n)]) for n in range(4)]
    flow = cached.union(*sides, cached.map(float)).map(repr)
    assert flow.collect() == list(map(repr, [3, 4, *"0123", 3.0, 4.0]))
    assert flow.take(1) == ["3"]


def test_killed_script_leaves_no_dataset(cluster: vivat.Cluster) -> None:
    script = f"""
import sys, time
sys.path.append({str(ROOT / "python")!r})
import vivat
cluster = vivat.Cluster({cluster.address!r}, identity={cluster.identity!r})
cached = cluster.items([1]).cache()
cached.union(cluster.files("in/a.txt", name="sleeper").map(lambda _: time.sleep(600))).count()
"""

    def names() -> set[str]:
        return {dataset["name"] for dataset in cluster.datasets()}

    before = names()
    with subprocess.Popen([sys.executable, "-c", script]) as process:
        try:
            wait_until(
                lambda: any(job["name"] == "sleeper" for job in cluster.jobs(limit=1)), "the side"
            )
            assert names() - before
        finally:
            process.kill()
    wait_until(lambda: cluster.jobs(limit=1)[0]["state"] == "cancelled", "the side's end")
    wait_until(lambda: names() <= before, "the removal")
