"""Joins, unions, groups and `take` give what loops and pandas give, and results are inputs."""

from __future__ import annotations

import os
import random
import subprocess
import sys
import tracemalloc
from collections import Counter
from pathlib import Path
from threading import Thread
from typing import Any

import pandas
import pytest
from conftest import ROOT

import vivat
from vivat import combining, groups, joining
from vivat._records.keys import canonical

KEYS = [0, 1, 1.0, "1", None, (1, "a"), "a\tb", float("nan")]


@pytest.fixture(autouse=True)
def here(monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> None:
    (tmp_path / "here").mkdir()
    monkeypatch.chdir(tmp_path / "here")


def random_rows(dice: random.Random) -> list[Any]:
    return [{"key": dice.choice(KEYS), "n": dice.randrange(9)} for _ in range(12)]


@pytest.mark.parametrize("seed", [1, 2])
def test_random_flow_with_two_sources_equals_a_loop(
    seed: int, cluster: vivat.Cluster, monkeypatch: pytest.MonkeyPatch
) -> None:
    def flow_of(rows: list[Any]) -> Any:
        return source.items([rows]).flat_map(list)

    def merged(left: Any, right: Any) -> Any:
        return {"key": left["n"] % 3, "n": right["n"] if right else -1}

    def joined(flow: Any, rows: list[Any]) -> Any:
        others, how = random_rows(dice), ["inner", "left"][seed % 2]
        pairs = flow.key_by("key").join(flow_of(others).key_by("key"), how)
        expected = []
        for row in rows:
            matches = [other for other in others if other["key"] == row["key"]]
            expected += [merged(row, match) for match in matches or [None] * (how == "left")]
        return pairs.map(lambda pair: merged(*pair[1])), expected

    def united(flow: Any, rows: list[Any]) -> Any:
        Path("more.txt").write_text("3\n3\n")
        more = source.files("more.txt").map(lambda line: {"key": 1, "n": int(line)})
        return flow.union(more), rows + [{"key": 1, "n": 3}] * 2

    def distinct(flow: Any, rows: list[Any]) -> Any:
        return flow.distinct(), [row for at, row in enumerate(rows) if row not in rows[:at]]

    dice = random.Random(seed)
    source = cluster if seed % 3 else vivat.Cluster()
    if seed % 4 >= 2:
        monkeypatch.setattr(combining, "LOOKUP_BYTES_MAX", 0)
    rows, datasets = random_rows(dice), cluster.datasets()
    flow = flow_of(rows)
    for verb in dice.sample([joined, [united, distinct][seed % 2]], 2):
        flow, rows = verb(flow, rows)
    assert rows
    assert Counter(map(repr, flow.collect(reducers=1))) == Counter(map(repr, rows))
    assert len(cluster.datasets()) == len(datasets)


def test_union_keeps_its_order_and_the_classes_counters_and_failures_of_its_sides() -> None:
    Path("shapes.py").write_text("class Box:\n    size = 7\n")
    script = f"""
import sys
sys.path.append({str(ROOT / "python")!r})
import shapes, vivat
class Bag:
    def __init__(self, n):
        self.size = 6 // n
        vivat.count("bags")
bags = vivat.items([1, 0, 2], keep_going=True).map(Bag)
both = bags.union(vivat.items([1]).map(lambda _: shapes.Box()))
saved = both.map(lambda thing: thing.size).save("sizes.jsonl")
print(saved.records(), saved.failures[0]["items"], saved.job["counters"]["python.bags"])
"""
    assert subprocess.check_output([sys.executable, "-c", script]) == b"[6, 3, 7] [0] 2\n"


@pytest.mark.parametrize(("rights", "lefts"), [(200, 2), (2, 200)])
def test_frequent_key_is_not_held(rights: int, lefts: int, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(joining, "_HELD_BYTES_MAX", 100_000)
    batches = ([(at >= rights, (at, bytes(50_000)))] for at in range(rights + lefts))
    tracemalloc.start()
    try:
        pairs = [(a[0], b[0]) for _, (a, b) in joining.Joining(False).merged("key", batches)]
        _, peak = tracemalloc.get_traced_memory()
    finally:
        tracemalloc.stop()
    assert sorted(pairs) == [(rights + a, b) for a in range(lefts) for b in range(rights)]
    assert peak < 2_000_000


def test_records_are_distinct_exactly_if_they_differ() -> None:
    records = [1, 1.0, "1", [1], (1,), ("list", 1), {1}, frozenset([1]), None, {}, [], ()]
    records += [{"a": 1, "b": [2]}, {"b": [2.0], "a": 1}, {"a": 1}]
    keys = [canonical(groups.as_key(record)) for record in records]
    assert list(map(keys.index, keys)) == list(map(records.index, records))


def test_groups_are_those_of_pandas() -> None:
    frame = pandas.DataFrame({"shop": list("abab"), "day": 1, "sold": [4, 3, 2, 1]})
    shops = vivat.items(frame.to_dict("records"), reducers=1).key_by(["shop", "day"])
    rows = shops.map_groups(lambda group: group.assign(total=group.sold.cumsum())).collect()
    expected = frame.assign(total=frame.groupby("shop").sold.cumsum())
    assert sorted(rows, key=lambda row: -row["sold"]) == expected.to_dict("records")

    group = ("a", [{"n": 1}, {"n": 2}])
    assert list(groups.mapped(lambda rows: {"all": list(rows.n)}, group)) == [{"all": [1, 2]}]
    assert list(groups.mapped(lambda rows: rows.sum(), group)) == [{"n": 3}]
    assert not list(groups.mapped(lambda _: None, group))
    with pytest.raises(LookupError, match=r"no column 'm': it has \['n'\]"):
        groups.column("m", {"n": 1})


def test_take_does_not_reach_later_records() -> None:
    def paid(value: Any) -> int:
        if int(value) > 9:
            raise ValueError("called too often")
        return int(value)

    Path("n.txt").write_text("".join(f"{number:300}\n" for number in range(20)))
    Path("n.csv").write_text("n\n1\n2\n30\n")
    items = vivat.items(range(300)).map(paid)
    assert items.union(items).filter(None).take(1) == [1]
    assert vivat.files("n.txt", split_size="2KiB", reducers=1).map(paid).take(8) == list(range(8))
    assert vivat.table("n.csv").filter(lambda row: paid(row["n"])).take(1) == [{"n": 1}]


def test_result_is_an_input_also_without_rows(cluster: vivat.Cluster) -> None:
    assert cluster.files(cluster.items(["a"]).save("out")).collect(reducers=1) == ["a"]

    nothing = cluster.items([]).save("vivat://verbs-out", "parquet")
    assert cluster.table(nothing).collect() == []
    result = cluster.sql("select count(*) as n, sum(days) as days from late", late=nothing)
    assert result.records() == [{"n": 0, "days": None}]
    cluster.remove("verbs-out")


def test_result_whose_lines_name_files_is_read_as_it_is(cluster: vivat.Cluster) -> None:
    Path("a.txt").write_text("ant\n")
    lines = ["*.txt", "a.txt", Path("a.txt").absolute().as_uri()]
    names = cluster.items(lines).save("vivat://verbs-names")
    assert sorted(cluster.files(names).collect(reducers=1)) == lines
    assert "ant" not in cluster.run("word-count", names, reducers=1).text().split()
    cluster.remove("verbs-names")

    names = cluster.items(["a.txt"]).save("names")
    assert cluster.files(names).collect(reducers=1) == ["a.txt"]
    assert cluster.files(names.lines()).collect(reducers=1) == ["ant"]


def test_first_record_of_a_text_result_is_no_header(cluster: vivat.Cluster) -> None:
    Path("a.txt").write_text("ant bee\n")
    words = cluster.run("word-count", "a.txt", reducers=1)
    assert cluster.sql("select count(*) as n from words", words=words).records() == [{"n": 2}]
    with pytest.raises(vivat.UsageError, match="rows needs a header"):
        cluster.rows(words)


def test_join_of_texts_with_numbers_warns(cluster: vivat.Cluster) -> None:
    numbers = cluster.items([1])
    with pytest.warns(vivat.Remark, match="text on one side only"):
        assert numbers.key_by(str).join(numbers.key_by(int)).collect() == []


def test_take_reads_a_pipe_once() -> None:
    os.mkfifo("pipe")
    text = "".join(f"{number:300}\n" for number in range(10))
    Thread(target=Path("pipe").write_text, args=[text], daemon=True).start()
    assert vivat.files("pipe", split_size="2KiB", reducers=1).map(int).take(9) == list(range(9))


def test_known_key_runs_no_side_of_a_join_again(cluster: vivat.Cluster) -> None:
    keyed = cluster.items([1]).key_by(abs)
    job = keyed.join(keyed).submit("joined-once")
    assert job.values() == [(1, (1, 1))]
    assert keyed.join(keyed).submit("joined-once").id == job.id
    with pytest.raises(vivat.Conflict, match=job.id):
        keyed.join(keyed, "left").submit("joined-once")
    assert cluster.jobs(limit=1)[0]["job_id"] == job.id
    for dataset in cluster.datasets():
        if dataset["name"].startswith("side-"):
            cluster.remove(dataset["name"])
