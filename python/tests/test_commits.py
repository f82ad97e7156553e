"""Commits to a Delta table: their rivals, new columns and types, and the table's features."""

from __future__ import annotations

import json
from collections.abc import Iterator
from datetime import datetime
from pathlib import Path
from typing import Any

import pyarrow
import pytest
from deltalake import DeltaTable, write_deltalake
from distant_store import Answer, DistantStore
from sql_command import sql_line

import vivat

URL = "s3://b/t"
INTO = "--parts-format=delta --output=t"
INTO_STORE = f"--parts-format=delta --output={URL}"
LOAD = f"'from raw' --table=raw=raw --only-new=raw {INTO}"


@pytest.fixture(autouse=True)
def here(monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> None:
    (tmp_path / "here/raw").mkdir(parents=True)
    monkeypatch.chdir(tmp_path / "here")


@pytest.fixture
def store(monkeypatch: pytest.MonkeyPatch) -> Iterator[DistantStore]:
    with DistantStore(delay_seconds=0) as started:
        for name, value in started.environment().items():
            monkeypatch.setenv(name, value)
        yield started


def column(name: str, store: DistantStore | None = None) -> list[Any]:
    """Returns the values as deltalake reads them, in the order of `n`."""
    for key, (data, _) in store.objects.items() if store else ():
        Path(key).parent.mkdir(parents=True, exist_ok=True)
        Path(key).write_bytes(data)
    rows = DeltaTable("t").to_pyarrow_table(engine="datafusion").to_pylist()
    return [row[name] for row in sorted(rows, key=lambda row: row["n"])]


def race(store: DistantStore, rival: str, line: str, code: int = 0) -> str:
    """Runs the rival first, and hides its commit until the other job has planned."""
    before = set(store.objects)
    sql_line(rival)
    new = [key for key in store.objects if "_delta_log" in key and key not in before]
    hidden = {key: store.objects.pop(key) for key in new}

    def reveal(kind: str, key: str, answer: Answer) -> Answer:
        if kind == "PUT" and key.endswith(".plan"):
            store.objects.update(hidden)
            hidden.clear()
        return answer

    store.tamper = reveal
    said = sql_line(line, code)
    assert new and not hidden
    return said


def test_append_that_read_its_table_is_planned_again(store: DistantStore) -> None:
    sql_line(f"'select 1 n' {INTO_STORE}")
    line = f"\"select max(n) + 1 n from '{URL}'\" {INTO_STORE} --append"
    race(store, line, line)
    assert column("n", store) == [1, 2, 3]
    assert next(iter(DeltaTable("t").history(1)))["isBlindAppend"] is False
    assert len(list(Path("t").glob("part-*"))) == 3


def test_loads_at_once_lose_only_to_one_of_the_same_files(store: DistantStore) -> None:
    def load(source: str, number: int) -> str:
        store.put(f"{source}/{number}.csv", f"n\n{number}\n".encode())
        return f"'from raw' --table=raw=s3://b/{source}/ --only-new=raw {INTO_STORE} --append"

    race(store, load("a", 1), load("b", 2))
    race(store, load("a", 3), load("b", 4))
    line = load("a", 5)
    assert "another load has written it" in race(store, line, line, 4)
    assert "1 new file, 2 loaded before" in sql_line(load("b", 6))
    assert column("n", store) == [1, 2, 3, 4, 5, 6]


def test_rewrite_loses_only_to_a_rival_that_touches_its_rows(store: DistantStore) -> None:
    def append(number: int, day: str) -> str:
        return f"\"select {number} n, '{day}' d\" {INTO_STORE} --append --partition-by=d"

    def delete(condition: str) -> str:
        return f"\"delete from '{URL}' where {condition}\""

    optimize = f"\"optimize '{URL}'\""
    sql_line(append(1, "a b"))
    assert "removes 1 row" in race(store, append(2, "b"), delete("d = 'a b'"))
    assert "removes 1 row" in race(store, append(3, "b"), delete("n < 3"))
    assert "may match" in race(store, append(4, "b"), delete("n > 2"), 4)
    assert "2 files with 1 file" in race(store, append(5, "b"), optimize)
    assert "the same files" in race(store, delete("n = 3"), optimize, 4)
    assert column("n", store) == [4, 5]


def test_new_column_comes_with_its_first_value() -> None:
    def arrive(number: int, **fields: object) -> None:
        Path(f"raw/{number}.jsonl").write_text(json.dumps({"n": number, **fields}) + "\n")

    arrive(1, user={"id": 1})
    sql_line(f"{LOAD} --append")
    table_id = DeltaTable("t").metadata().id
    arrive(2, user={"id": 2, "age": 30}, late=None, **{"Order Date": "2026-01-31 12:00:00"})
    assert "--add-columns" in sql_line(f"{LOAD} --append", 2)
    said = sql_line(f"{LOAD} --append --add-columns")
    assert "added the column `user.age` as bigint" in said
    assert "`late`" not in said
    arrive(3, late=7)
    sql_line(f"{LOAD} --append --add-columns")

    assert column("late") == [None, None, 7]
    assert column("user") == [{"id": 1, "age": None}, {"id": 2, "age": 30}, None]
    assert column("Order Date") == [None, datetime(2026, 1, 31, 12), None]
    assert (DeltaTable("t").version(), DeltaTable("t").metadata().id) == (2, table_id)


def test_advised_change_of_a_type_keeps_rows_and_loaded_files() -> None:
    Path("raw/1.csv").write_text("n,price\n1,9.5\n")
    sql_line(f"{LOAD} --append --partition-by=n")
    Path("raw/2.csv").write_text("n,price\n2,9.99\n")
    line = sql_line(f"{LOAD} --append", 1).split("vivat sql ")[1].split("`")[0]
    said = sql_line(line.replace("COLUMN", "price").replace("TYPE", "double").replace("TABLE", "t"))
    assert "forgets" not in said
    assert "1 new file, 1 loaded before" in sql_line(f"{LOAD} --append")
    assert column("price") == [9.5, 9.99]


def test_ledger_follows_the_restore_of_another_tool_and_outlasts_a_rewrite() -> None:
    for number in (1, 2):
        Path(f"raw/{number}.csv").write_text(f"n\n{number}\n")
        assert sql_line(f"{LOAD} --append -q") == ""
    DeltaTable("t").restore(0)
    assert "1 new file, 1 loaded before" in sql_line(f"{LOAD} --append")
    sql_line("\"delete from 't' where n = 2\"")
    assert "remove no row" in sql_line(f"{LOAD} --reload raw/2.csv --replace-where n=2", 2)
    sql_line(f"{LOAD} --reload raw/2.csv --replace-where n=2 --yes")
    assert "rows (2) than it adds (1)" in sql_line(
        f"{LOAD} --reload raw/2.csv --replace-where true", 2
    )
    assert column("n") == [1, 2]

    sql_line(f"\"from 't'\" {INTO} --overwrite")
    assert "no new files, 2 loaded before" in sql_line(f"{LOAD} --append")

    write_deltalake("t", pyarrow.table({"n": [2, 1]}), mode="overwrite")
    assert "another tool has overwritten it" in sql_line(f"{LOAD} --append", 4)
    sql_line(f"{LOAD} --append --yes")
    sql_line(f"{LOAD} --append")
    assert column("n") == [1, 2]


def test_load_is_planned_again_if_another_tool_restores_meanwhile(store: DistantStore) -> None:
    line = f"'from raw' --table=raw=s3://b/raw/ --only-new=raw {INTO_STORE} --append"
    for number in (1, 2):
        store.put(f"raw/{number}.csv", f"n\n{number}\n".encode())
        sql_line(line)
    assert column("n", store) == [1, 2]
    DeltaTable("t").restore(0)
    restore = f"t/_delta_log/{2:020}.json"

    def let_in(kind: str, key: str, answer: Answer) -> Answer:
        if kind == "PUT" and key.endswith(".plan") and restore not in store.objects:
            store.put(restore, Path(restore).read_bytes())
        return answer

    store.tamper = let_in
    store.put("raw/3.csv", b"n\n3\n")
    sql_line(line)
    assert column("n", store) == [1, 2, 3]


def test_appends_of_files_at_once_both_commit_and_both_count_as_loaded(store: DistantStore) -> None:
    def append(number: int) -> str:
        store.put(f"raw/{number}.csv", f"n\n{number}\n".encode())
        return f"\"from 's3://b/raw/{number}.csv'\" {INTO_STORE} --append"

    race(store, append(1), append(2))
    race(store, append(3), append(4))
    load = f"'from raw' --table=raw=s3://b/raw/ --only-new=raw {INTO_STORE} --append"
    assert "no new files, 4 loaded before" in sql_line(load)


def test_table_remembers_a_key_without_a_cluster(store: DistantStore) -> None:
    def append(number: int, key: str) -> str:
        return f"'select {number} n' {INTO_STORE} --append --key={key}"

    sql_line(append(1, "monday"))
    assert "the table has this key already" in sql_line(append(1, "monday"))
    assert "choose another --key" in sql_line(append(2, "monday"), 4)
    assert "the table has this key already" in race(store, append(2, "twin"), append(2, "twin"))
    assert column("n", store) == [1, 2]

    assert "key" not in sql_line("'select 1 n' --output=plain --key=monday")
    with pytest.raises(vivat.UsageError, match="needs a cluster"):
        vivat.items([1]).map(str).count(key="monday")


@pytest.mark.parametrize(
    ("setting", "feature"),
    [("appendOnly", "appendOnly"), ("enableRowTracking", "rowTracking")],
)
def test_features_of_a_table_are_kept_or_refused_by_name(setting: str, feature: str) -> None:
    def actions(version: int) -> dict[str, Any]:
        lines = Path(f"t/_delta_log/{version:020}.json").read_text().splitlines()
        return {kind: action for line in lines for kind, action in json.loads(line).items()}

    write_deltalake("t", pyarrow.table({"n": [0]}))
    future_ms = 1 << 42
    features = ["appendOnly", "rowTracking", "domainMetadata", "inCommitTimestamp"]
    settings = {f"delta.{setting}": "true", "delta.enableInCommitTimestamps": "true"}
    first = [
        {"commitInfo": {"inCommitTimestamp": future_ms}},
        {"protocol": {"minReaderVersion": 1, "minWriterVersion": 7, "writerFeatures": features}},
        {"metaData": actions(0)["metaData"] | {"configuration": settings}},
    ]
    Path(f"t/_delta_log/{0:020}.json").write_text("\n".join(map(json.dumps, first)))

    for version in (1, 2):
        sql_line(f"'select unnest([1, 2, 3]) n' {INTO} --append")
        assert actions(version)["add"]["baseRowId"] == 3 * (version - 1)
        assert actions(version)["commitInfo"]["inCommitTimestamp"] == future_ms + version
    assert feature in sql_line("\"delete from 't' where n = 1\"", 4)
