"""`--merge-on`: which files it touches, what it refuses, and what it says. deltalake reads."""

from __future__ import annotations

import shutil
import subprocess
from contextlib import contextmanager
from datetime import date, datetime, timezone
from decimal import Decimal
from pathlib import Path
from typing import Any

import conftest
import pyarrow
import pyarrow.parquet
import pytest
from deltalake import DeltaTable, QueryBuilder, write_deltalake
from lake_model import DEADLINE_SECONDS, INTO_LAKE, ORDERS, STRUCK, Operation, started
from slow_cases import slow
from waiting import wait_until

import vivat
from vivat._client.command import binary

pytestmark = pytest.mark.filterwarnings("ignore::vivat.Remark")
CHANGE = "select 1 as id, 1 as v"


@pytest.fixture(autouse=True)
def here(monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> None:
    monkeypatch.chdir(tmp_path)


def merge(query: str, *flags: str, on: str = "id", code: int = 0) -> str:
    words = [binary(), "sql", query, *INTO_LAKE, f"--merge-on={on}", *flags]
    ended = subprocess.run(words, capture_output=True, text=True)
    assert ended.returncode == code, ended.stderr
    return ended.stdout + ended.stderr


def append(**columns: Any) -> None:
    write_deltalake("lake", pyarrow.table(columns), mode="append")


def rows(table: str = "lake") -> list[tuple[Any, ...]]:
    query = QueryBuilder().register("t", DeltaTable(table))
    found = pyarrow.table(query.execute("select * from t order by 1, 2").read_all())
    return [tuple(row.values()) for row in found.to_pylist()]


def files() -> set[str]:
    return set(DeltaTable("lake").file_uris())


def test_changes_in_one_of_twenty_files_rewrite_that_file_and_open_no_other() -> None:
    for first in range(0, 40_000, 2_000):
        append(id=range(first, first + 2_000), v=[0] * 2_000)
    before = files()
    others = [file for file in before if pyarrow.parquet.read_table(file)[0][0].as_py() != 6_000]
    for file in others:
        Path(file).rename(f"{file}.hidden")
    said = merge("select 6000 + 2 * n as id, 1 as v from range(1000) r(n)")
    for file in others:
        Path(f"{file}.hidden").rename(file)

    assert "adds 0 rows, replaces 1000, and removes 0" in said
    assert before & files() == set(others) and len(others) == 19
    assert rows() == [(n, int(n in range(6_000, 8_000, 2))) for n in range(40_000)]

    # The range of these keys covers all files, but only one has a match.
    before = files()
    merge("from (values (0, 2), (50000, 2)) v(id, v)", "--split-size=256KiB")
    assert len(before - files()) == 1


def test_keys_of_all_types_match_as_in_the_merge_of_deltalake() -> None:
    def table(numbers: range, note: str) -> pyarrow.Table:
        return pyarrow.Table.from_pylist(
            [
                {
                    "Order Id": f"{'long ' * 20}{n}",
                    "price": Decimal(n) / 4 + 10,
                    "day": date(2026, 1, 1 + n % 2),
                    "seen": datetime(2026, 1, 1, 0, 0, 0, n, timezone.utc),
                    "paid": n % 2 == 0,
                    "weight": n / 2,
                    "hash": bytes([n]),
                    "note": {"words": [note]},
                }
                for n in numbers
            ]
        )

    write_deltalake("lake", table(range(6), "old"), partition_by=["day"])
    shutil.copytree("lake", "theirs")
    changes = table(range(4, 9), "new")
    keys = changes.column_names[:-1]
    condition = " and ".join(f't."{key}" = s."{key}"' for key in keys)
    theirs = DeltaTable("theirs").merge(changes, condition, "s", "t")
    metrics = theirs.when_matched_update_all().when_not_matched_insert_all().execute()
    pyarrow.parquet.write_table(changes, "changes.parquet")

    merge("from 'changes.parquet'", on=",".join(keys).upper())
    assert rows() == rows("theirs")
    commit = next(iter(DeltaTable("lake").history(1)))
    updated = int(commit["operationMetrics"]["numTargetRowsUpdated"])
    assert (commit["operation"], updated) == ("MERGE", metrics["num_target_rows_updated"])


def test_digits_stay_the_text_that_the_table_has_and_minus_zero_is_zero() -> None:
    append(id=["0042", "42"], x=[-0.0, -0.0], v=[0, 0])
    Path("c.csv").write_text("id,x,v\n42,0,1\n")
    merge("from 'c.csv'", on="id,x")
    assert rows() == [("0042", 0, 0), ("42", 0, 1)]

    assert "0042" in merge("select * replace (2 as v) from 'lake' where id = 42", code=2)
    merge("from 'lake' where id in (select id from 'c.csv')", "--delete-where=true")
    assert rows() == [("0042", 0, 0)]


def test_change_takes_all_old_rows_of_its_key_unless_one_is_newer() -> None:
    append(id=[1, 1, 2, 2, 3, 4, None], seq=[1, 2, 1, 9, None, 9, 1])
    Path("c.csv").write_text("id,seq,op\n1,5,U\n2,5,U\n3,5,D\n4,5,D\n5,5,\n6,5,D\n")
    said = merge("from 'c.csv'", "--newest-by=seq", "--delete-where=op = 'D'")
    assert rows() == [(1, 5), (2, 1), (2, 9), (4, 9), (5, 5), (None, 1)]
    assert "adds 1 row, replaces 1, and removes 2" in said
    assert "changes of 2 keys" in said


def test_delete_needs_no_values_and_add_columns_takes_the_column_of_newest_by() -> None:
    schema = pyarrow.schema([("id", "int64"), pyarrow.field("name", "string", nullable=False)])
    write_deltalake("lake", pyarrow.table([[1, 2, 3], ["a", "b", "c"]], schema=schema))
    Path("c.csv").write_text("id,name,seq\n1,,1\n2,x,1\n")
    merge("from 'c.csv'", "--newest-by=seq", "--delete-where=name is null", "--add-columns")
    assert rows() == [(2, "x", 1), (3, "c", None)]


def test_absent_column_erases_nothing_but_deletes_need_only_their_key() -> None:
    load = ["from raw", "--table=raw=*.csv", "--only-new=raw"]
    Path("1.csv").write_text("id,v\n1,1\n2,2\n3,3\n")
    merge(*load)
    Path("2.csv").write_text("id\n1\n")
    assert "2.csv: it lacks the column `v`" in merge(*load, code=1)
    merge("select id, coalesce(v, null) as v from raw", *load[1:])

    assert "lacks `v`" in merge("select 2 as id", "--delete-where=id = 3", code=2)
    merge("select 3 as id", "--delete-where=id = 3")
    assert rows() == [(1, None), (2, 2)]


@pytest.mark.parametrize(
    ("words", "message"),
    [
        (["from (values (7, 1), (1, 1), (7, 2)) v(id, v)"], "several rows with id = 7"),
        slow(["from (values ('7', 1), ('7.0', 2)) v(id, v)"], "several rows with id = 7"),
        slow(["from (values ('07', 2)) v(id, v)"], "has the value `07`"),
        (["select null as id, 5 as v"], "`id` is null in the row with id = null, v = 5"),
        slow(["select 1 as id, null as v", "--newest-by=v"], "`v` is null"),
        (["select 1.5 as id, 1 as v", "--delete-where=true"], "1.5"),
        slow(["select 1 as id"], "lacks `v`"),
        ([f"{CHANGE}, 2 as w", "--newest-by=w", "--delete-where=w = 0"], "--add-columns"),
        slow([CHANGE, "--newest-by=w"], "no column `w`"),
        slow([CHANGE, "--delete-where=v = ''"], "is null"),
        ([CHANGE, "--delete-where=random() < 2"], "random"),
        ([CHANGE, "--append"], "use one of them"),
        slow([CHANGE, "--overwrite"], "use one of them"),
    ],
)
def test_unclear_changes_and_flags_commit_nothing(words: list[str], message: str) -> None:
    append(id=[1], v=[0])
    assert message in merge(*words, code=2)
    assert DeltaTable("lake").version() == 0


def test_merge_that_is_explained_empty_or_forbidden_commits_nothing() -> None:
    append(id=[1], v=[0])
    assert "1 files" in merge(f"explain {CHANGE}")
    assert "no new version" in merge(f"{CHANGE} where false")
    Path("job.toml").write_text(
        'input = ["lake"]\noutput = "lake"\n[[step]]\nprogram = "sql"\n[step.params]\n'
        'query = "from input"\nparts-format = "delta"\nmerge-on = "id"\ndelete-where = ""\n'
    )
    blank = subprocess.run([binary(), "run", "job.toml"], capture_output=True, text=True)
    assert "`delete-where` is empty" in blank.stderr
    assert DeltaTable("lake").version() == 0

    DeltaTable("lake").alter.set_table_properties({"delta.appendOnly": "true"})
    assert "append" in merge(CHANGE, code=4)


def test_advice_for_a_changed_file_merges_it_again() -> None:
    load = ["from raw", "--table=raw=c.csv", "--only-new=raw"]
    Path("c.csv").write_text("id,v\n1,1\n")
    assert "adds 1 row" in merge("from 'c.csv'")
    assert "--overwrite" not in merge(*load)
    Path("c.csv").write_text("id,v\n1,2\n2,2\n")
    said = merge(*load, code=1)
    assert "`--reload c.csv`" in said and "--overwrite" not in said
    merge(*load, "--reload=c.csv")
    assert rows() == [(1, 2), (2, 2)]


@pytest.mark.parametrize(
    "rival", [slow("creates the table"), "adds the key", slow("deletes the newer row")]
)
def test_merge_acts_as_if_it_had_begun_after_its_rival(rival: str) -> None:
    if rival != "creates the table":
        append(id=[1], seq=[9 if rival == "deletes the newer row" else 0])
    words = ["from (values (1, 5), (2, 5)) v(id, seq)", "--merge-on=id", "--newest-by=seq"]
    with started(Operation([*words, *INTO_LAKE]), "version-write wait") as job:
        wait_until(lambda: job.poll() is not None or STRUCK.read_text(), "commit", DEADLINE_SECONDS)
        if job.poll() == 0:
            pytest.skip("rivals, because the binary has no failpoints")
        if rival == "deletes the newer row":
            DeltaTable("lake").delete("id = 1")
        else:
            append(id=[2], seq=[0])
        ORDERS.write_text("")
        assert job.wait(DEADLINE_SECONDS) == 0
    assert rows() == [(1, 5), (2, 5)]


def test_second_attempt_of_a_commit_says_what_the_first_has_removed(
    capfd: pytest.CaptureFixture[str],
) -> None:
    append(id=[1], v=[0])
    words = ["select 1 as id, 1 as v", "--merge-on=id", "-q", *INTO_LAKE]
    with started(Operation(words), "checkpoint-write error once") as job:
        assert job.wait(DEADLINE_SECONDS) == 0
    if not STRUCK.read_text():
        pytest.skip("a failed commit, because the binary has no failpoints")
    assert "to version 0" in capfd.readouterr().err


def test_keys_that_may_not_fit_a_slot_are_matched_in_several_passes(
    monkeypatch: pytest.MonkeyPatch, tmp_path: Path
) -> None:
    """The rows of the key 0 make its partition look too large. Other keys share that partition."""
    Path("worker.toml").write_text('[worker]\nmemory = "256MiB"\n')
    monkeypatch.setenv("VIVAT_CONFIG", str(tmp_path / "worker.toml"))
    append(id=range(5_000), seq=[0] * 5_000)
    query = "select case when n < 5000 then n else 0 end as id, n as seq from range(400000) r(n)"
    with contextmanager(conftest.started)(tmp_path / "cluster") as small:
        small.write_sql(query, "lake", "delta", merge_on="id", newest_by="seq")
    assert rows() == [(n, n or 399_999) for n in range(5_000)]


def test_python_merges_a_query_and_the_records_of_a_flow(cluster: vivat.Cluster) -> None:
    query = "select n as id, 'a' as shop, 0 as v from range(3) r(n)"
    cluster.write_sql(query, "lake", "delta", merge_on=["id", "shop"])
    changes = cluster.items([(0, "a", -1), (1, "a", 2), (1, "a", 1)])
    options: dict[str, Any] = {"merge_on": "id", "newest_by": "v", "delete_where": "v = 2"}
    changes.save("lake", "delta", columns=["id", "shop", "v"], **options)
    assert rows() == [(0, "a", 0), (2, "a", 0)]
