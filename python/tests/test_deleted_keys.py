"""What a table remembers of the keys that merges with `--newest-by` have deleted."""

from __future__ import annotations

import os
import shutil
from collections.abc import Iterator
from contextlib import contextmanager
from datetime import timedelta
from pathlib import Path
from typing import Any

import conftest
import pyarrow
import pytest
from deltalake import DeltaTable, QueryBuilder
from distant_store import DistantStore
from lake_model import DEADLINE_SECONDS, INTO_LAKE, ORDERS, STRUCK, Operation, started
from slow_cases import slow
from sql_command import sql, sql_text
from waiting import wait_until

pytestmark = pytest.mark.filterwarnings("ignore::vivat.Remark")
MERGE = ["--merge-on=id", "--newest-by=seq", "--delete-where=op = 'D'"]
LOAD = ["from feed", "--table=feed=feed", "--only-new=feed", *INTO_LAKE, *MERGE]
FOLDER = Path("lake/_vivat/deleted")


@pytest.fixture(autouse=True)
def here(monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> None:
    monkeypatch.chdir(tmp_path)


def changes(text: str) -> str:
    """Makes a query of words like `D1@5`, which deletes the key 1 with the version 5."""
    rows = [f"({word[1:].replace('@', ', ')}, '{word[0]}')" for word in text.split()]
    return f"from (values {', '.join(rows)}) v(id, seq, op)"


def merge(text: str, *flags: str, code: int = 0) -> str:
    return sql_text(changes(text), *INTO_LAKE, *MERGE, *flags, code=code)


def in_range(op: str, seq: int, first: int, end: int) -> str:
    return f"select n as id, {seq} as seq, '{op}' as op from range({first}, {end}) r(n)"


def ids() -> list[Any]:
    query = QueryBuilder().register("t", DeltaTable("lake"))
    return list(
        pyarrow.table(query.execute("select id from t order by 1").read_all())[0].to_pylist()
    )


def key_files() -> set[Path]:
    return set(FOLDER.glob("*.keys"))


def let_days_pass(days: int) -> None:
    for file in Path("lake").rglob("*"):
        then = file.stat().st_mtime - timedelta(days=days).total_seconds()
        os.utime(file, (then, then))


def test_delete_holds_off_older_changes_whether_or_not_it_has_met_a_row() -> None:
    merge("U1@1 U2@1 U3@1 U9@1")
    merge("D1@5 D2@5 D3@5 D4@5")
    assert "changes of 2 keys" in merge("U1@4 U2@5 U3@6 U4@4")
    assert ids() == [2, 3, 9]

    merge("D3@8 D4@2")
    merge("U3@7 U4@4")
    assert ids() == [2, 9]
    version = DeltaTable("lake").version()
    merge("D3@8 D4@5")
    assert DeltaTable("lake").version() == version


def test_row_that_came_after_a_delete_decides_alone() -> None:
    merge("U9@1 D1@5")
    sql(changes("U1@1"), *INTO_LAKE, "--append")
    merge("D1@2")
    merge("U1@3")
    assert ids() == [1, 9]


def test_deletes_before_the_first_row_count_although_their_files_are_gone() -> None:
    Path("feed").mkdir()
    for number, lines in enumerate(["D,1,5,", "D,2,5,", "U,1,4,7\nU,2,4,7\nU,3,4,7"]):
        file = Path(f"feed/{number}.csv")
        file.write_text(f"op,id,seq,amount\n{lines}\n")
        sql(*LOAD)
        file.unlink()
    assert ids() == [3]
    assert "long" in str(DeltaTable("lake").schema().fields[-1].type)


def test_table_stores_no_deleted_value_and_knows_a_key_in_any_order_of_its_columns() -> None:
    query = "select 'ann@example.org' as mail, 'Tromsø' as shop, {} as seq, '{}' as op"
    sql(query.format(5, "D"), *INTO_LAKE, "--merge-on=mail,shop", *MERGE[1:])
    sql(query.format(4, "U"), *INTO_LAKE, "--merge-on=SHOP,mail", "--newest-by=seq")
    assert sql("-q", "select count(*) n from 'lake'").stdout == "n\n0\n"
    [file] = key_files()
    records = pyarrow.CompressedInputStream(pyarrow.py_buffer(file.read_bytes()[21:-4]), "zstd")
    stored = records.read() + b"".join(file.read_bytes() for file in FOLDER.iterdir())
    assert b"seq" in stored and b"example" not in stored and b"Troms" not in stored

    # Another key has deletes of its own.
    sql(query.format(4, "U"), *INTO_LAKE, "--merge-on=mail", "--newest-by=seq")
    assert sql("-q", "select count(*) n from 'lake'").stdout == "n\n1\n"


def test_debezium_delete_holds_off_the_first_snapshot_but_not_a_later_one() -> None:
    for text, expected in [
        ("r1@100 r2@100", [1, 2]),
        ("d1@90", [2]),
        ("r1@100", [2]),
        ("r1@300", [1, 2]),
    ]:
        query = f"select id, seq as lsn, op from ({changes(text)})"
        sql(query, *INTO_LAKE, "--merge-on=id", "--newest-by=lsn", "--delete-where=op = 'd'")
        assert ids() == expected


def test_version_that_no_longer_fits_its_column_needs_yes() -> None:
    merge("U9@1 D1@1700000000")
    retyped = "select * replace (to_timestamp(seq) as seq) from {}"
    sql(retyped.format("'lake'"), *INTO_LAKE, "--overwrite", "--overwrite-schema")
    words = [retyped.format(f"({changes('U1@1800000000')})"), *INTO_LAKE, *MERGE]
    assert "was deleted with seq = 1700000000" in sql_text(*words, code=2)
    sql(*words, "--yes")
    assert ids() == [1, 9]


def test_restore_takes_deletes_back_and_only_a_fresh_overwrite_forgets_them() -> None:
    merge("U9@1 D1@5")
    merge("D2@5")
    sql("restore 'lake' to version 0")
    sql("from 'lake'", *INTO_LAKE, "--overwrite")
    merge("U1@4 U2@4")
    assert ids() == [2, 9]

    sql(changes("U9@1"), *INTO_LAKE, "--overwrite")
    merge("U1@4")
    assert ids() == [1, 9]
    sql("restore 'lake' to version 1")
    merge("U1@4 U2@4")
    assert ids() == [9]


def test_restore_by_another_tool_takes_deletes_back() -> None:
    merge("U9@1 D1@5")
    merge("U8@1 D2@5")
    DeltaTable("lake").restore(0)
    merge("U7@1")
    merge("U1@4 U2@4")
    assert ids() == [2, 7, 9]


def test_restore_of_a_version_whose_deletes_are_vacuumed_needs_yes() -> None:
    merge("U9@1 D1@5")
    merge("U8@1 D2@5")
    sql("vacuum 'lake' retain 0 hours", "--yes")
    assert "--yes" in sql_text("restore 'lake' to version 0", code=4)
    sql("restore 'lake' to version 0", "--yes")
    merge("U1@4")
    assert ids() == [9]


def test_vacuum_keeps_deletes_for_30_days_or_the_retention_and_then_removes_their_files() -> None:
    merge("U9@1 D1@5")
    merge("D2@5")
    let_days_pass(29)
    sql("vacuum 'lake' retain 0 hours", "--yes")
    DeltaTable("lake").vacuum(0, dry_run=False, enforce_retention_duration=False, full=True)
    assert len(list(FOLDER.iterdir())) == 2
    let_days_pass(20)
    sql("vacuum 'lake' retain 1200 hours")
    sql("vacuum 'lake' dry run")
    merge("U1@4 U2@4")
    assert ids() == [9]

    # That merge has left its notes, as a running one has.
    sql("vacuum 'lake'")
    assert key_files()
    let_days_pass(2)
    sql("vacuum 'lake'")
    assert not key_files()
    merge("U1@4 D3@5")
    assert ids() == [1, 9]
    sql("vacuum 'lake' retain 0 hours", "--yes")
    assert sorted(file.suffix for file in FOLDER.iterdir()) == [".json", ".keys"]


@pytest.mark.parametrize("loss", ["folder", slow("file"), "byte"])
def test_lost_deletes_fail_a_merge_until_it_may_forget_them(loss: str) -> None:
    merge("U9@1 D1@5")
    [file] = key_files()
    if loss == "byte":
        file.write_bytes(file.read_bytes()[:-1] + bytes([file.read_bytes()[-1] ^ 1]))
        assert "delete it and merge once with --yes" in merge("U1@4", code=1)
    if loss == "folder":
        shutil.rmtree(FOLDER)
    else:
        file.unlink()
    assert "merge once with --yes" in merge("U1@4", code=4)
    assert ids() == [9]
    merge("U1@4", "--yes")
    merge("U2@4")
    assert ids() == [1, 2, 9]


def test_load_without_new_files_needs_no_deleted_keys() -> None:
    Path("feed").mkdir()
    Path("feed/1.csv").write_text("op,id,seq\nU,9,1\nD,1,5\n")
    sql(*LOAD)
    shutil.rmtree(FOLDER)
    assert "no new files" in sql_text(*LOAD)


@pytest.mark.parametrize(
    ("own", "rival", "is_planned_again", "expected"),
    [
        ("U1@4", "D1@5", True, [4, 9]),
        ("D1@3", "D1@5", True, [4, 9]),
        ("U1@6 D4@5", "D3@5", False, [1, 9]),
        slow("U1@4 U2@4", "overwrite", True, [1, 2, 4, 9]),
    ],
)
def test_merge_loses_only_to_a_rival_that_has_changed_the_deletes_of_its_keys(
    own: str, rival: str, is_planned_again: bool, expected: list[int]
) -> None:
    merge("U9@1 D2@5")
    with started(Operation([changes(own), *INTO_LAKE, *MERGE]), "version-write wait") as job:
        wait_until(lambda: job.poll() is not None or STRUCK.read_text(), "commit", DEADLINE_SECONDS)
        if job.poll() == 0:
            pytest.skip("rivals, because the binary has no failpoints")
        if rival == "overwrite":
            sql(changes("U9@1"), *INTO_LAKE, "--overwrite")
        else:
            merge(rival)
        written = set(Path("lake").glob("*.parquet")) | key_files()
        ORDERS.write_text("")
        assert job.wait(DEADLINE_SECONDS) == 0

    if not is_planned_again:
        assert set(Path("lake").glob("*.parquet")) | key_files() == written
        merge("U2@4 U3@4")
    merge("U1@4 U4@4")
    assert ids() == expected


def test_many_deletes_take_few_files_and_a_small_merge_rewrites_none_of_them(
    monkeypatch: pytest.MonkeyPatch, tmp_path: Path
) -> None:
    """The rows of the key 0 make its partition look too large, so it is matched in passes."""
    Path("worker.toml").write_text('[worker]\nmemory = "256MiB"\n')
    monkeypatch.setenv("VIVAT_CONFIG", str(tmp_path / "worker.toml"))
    options: dict[str, Any] = {"merge_on": "id", "newest_by": "seq", "delete_where": "op = 'D'"}
    skewed = f"select * replace (if(id < 40000, id, 0) as id) from ({in_range('D', 5, 0, 200_000)})"
    with contextmanager(conftest.started)(tmp_path / "cluster") as small:
        small.write_sql(skewed, "lake", "delta", partition_by="op", **options)
        small.write_sql(in_range("D", 7, 30_000, 70_000), "lake", "delta", **options)
        small.execute("vacuum lake retain 0 hours", tables={"lake": "lake"}, yes=True)
        large = key_files()
        small.write_sql(in_range("D", 7, 0, 10), "lake", "delta", **options)
        small.write_sql(in_range("U", 6, 0, 70_001), "lake", "delta", **options)

    assert ids() == [*range(10, 30_000), 70_000]
    assert len(large) == 2
    sql("vacuum 'lake' retain 0 hours", "--yes")
    [new] = key_files() - large
    assert large < key_files() and new.stat().st_size < 1_000


@pytest.fixture
def store(monkeypatch: pytest.MonkeyPatch) -> Iterator[DistantStore]:
    with DistantStore(delay_seconds=0) as running:
        for name, value in running.environment().items():
            monkeypatch.setenv(name, value)
        yield running


def test_table_in_a_bucket_remembers_its_deletes_until_they_expire(store: DistantStore) -> None:
    table = "s3://bucket/lake"
    flags = [f"--output={table}", "--parts-format=delta", *MERGE]
    for text in ["U9@1 U1@1 D3@5", "D1@5", "U1@4 U2@4 U3@4"]:
        sql(changes(text), *flags)
    assert sql("-q", f"select id from '{table}' order by 1").stdout == "id\n2\n9\n"

    store.now += timedelta(days=31)
    sql(f"vacuum '{table}'")
    assert not [key for key in store.objects if key.endswith(".keys")]
    sql(changes("U1@4"), *flags)
    assert sql("-q", f"select id from '{table}' order by 1").stdout == "id\n1\n2\n9\n"
