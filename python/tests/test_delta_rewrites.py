"""`delete`, `--replace-where` and `optimize` leave the rows that deltalake's own would leave."""

from __future__ import annotations

import json
import shutil
from datetime import date, datetime, timezone
from decimal import Decimal
from pathlib import Path
from typing import Any

import pyarrow
import pytest
from deltalake import DeltaTable, QueryBuilder, write_deltalake
from sql_command import sql_text

import vivat

pytestmark = pytest.mark.filterwarnings("ignore::vivat.Remark")
# Each file then gets a task of its own.
MANY_TASKS = "--split-size=4KiB"
INTO = ["--output=lake", "--parts-format=delta"]


@pytest.fixture(autouse=True)
def lake(monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> None:
    """Writes the numbers below 90, in three loads into three partitions."""
    monkeypatch.chdir(tmp_path)
    for first in (0, 30, 60):
        records = [
            {
                "n": n,
                "url": None if n % 8 == 0 else f"/a/rather/long/path/{n:02}",
                "shop": ["a", "b/ä %", None][n % 3],
                "Price": None if n % 5 == 0 else Decimal(10 + n),
                "day": date(2026, 1, 1 + n // 10),
                "seen": datetime(2026, 1, 1, n // 4, 0, 0, n, timezone.utc),
                "buyer": {"name": f"b{n % 7}", "tags": [n, None]},
            }
            for n in range(first, first + 30)
        ]
        table = pyarrow.Table.from_pylist(records)
        write_deltalake("lake", table, mode="append", partition_by=["shop"])


def rows(table: str = "lake") -> list[dict[str, Any]]:
    query = QueryBuilder().register("t", DeltaTable(table))
    return list(pyarrow.table(query.execute("select * from t order by n").read_all()).to_pylist())


def numbers() -> list[int]:
    return [row["n"] for row in rows()]


def files() -> set[str]:
    return set(DeltaTable("lake").file_uris())


def test_delete_leaves_the_rows_that_deltalake_leaves() -> None:
    shutil.copytree("lake", "theirs")
    for condition in [
        '"Price" > 90',
        "not (shop = 'a' or n > 9)",
        "day = '2026-01-03' or seen >= '2026-01-01T22:00:00Z'",
        "buyer.name = 'b3' or url > '/a/rather/long/path/77'",
        "shop is null and n between 30 and 59",
        "shop <> 'a'",
    ]:
        before = len(rows())
        DeltaTable("theirs").delete(condition)
        said = sql_text(f"delete from 'lake' where {condition}", MANY_TASKS)
        assert rows() == rows("theirs"), condition
        assert f"removes {before - len(rows())} rows" in said
    vivat.execute("delete from t", tables={"t": "lake"})
    assert files() == set()


def test_delete_rewrites_only_files_with_a_match_and_opens_none_that_the_log_excludes() -> None:
    before = files()
    assert "search 3 " in sql_text("explain delete from 'lake' where n = 40")
    assert "no new version" in sql_text("delete from 'lake' where n % 100 = 95 or null")
    sql_text("delete from 'lake' as t where t.N = 40")
    assert (len(before - files()), len(files() - before)) == (1, 1)

    for path in Path("lake/shop=a").iterdir():
        path.write_text("damaged")
    assert "shop=a" in sql_text("delete from 'lake' where n = 10", code=1)
    assert "removes 30 rows" in sql_text("delete from 'lake' where shop = 'a'")
    assert numbers() == [n for n in range(90) if n % 3 and n != 40]
    assert DeltaTable("lake").version() == 4


def test_delete_takes_subqueries_of_other_tables_and_of_its_own() -> None:
    Path("gone.csv").write_text("N,why\n1,x\n2,x\n2,y\n,z\n")
    sql_text("delete from 'lake' where n not in (select n from 'gone.csv')")
    sql_text(
        "create view gone as from 'gone.csv'; delete from t where n in (select n from gone) "
        "or n = (select max(n) from t) or price in (select n from gone where why = '')",
        "--table=t=lake",
    )
    assert numbers() == [0, *range(3, 89)]


def test_replace_where_can_be_repeated_and_commits_no_row_outside_its_condition() -> None:
    Path("new.csv").write_text("n,shop\n" + "".join(f"{n},c\n" for n in range(50, 2_000)))
    kept = rows()[:40]
    for flags in ([MANY_TASKS], []):
        sql_text("from 'new.csv'", *INTO, "--replace-where=n >= 40", *flags)
        assert rows()[:40] == kept and numbers()[40:] == list(range(50, 2_000))
    assert "n = 50" in sql_text("from 'new.csv'", *INTO, "--replace-where=n > 50", code=2)
    assert "day = null" in sql_text("from 'new.csv'", *INTO, "--replace-where=day < now()", code=2)

    query = "select 0 as n, 'a' as shop, 'x' as note"
    options: dict[str, Any] = {"replace_where": "n % 2 = 0", "split_size": "4KiB"}
    vivat.write_sql(query, "lake", "delta", add_columns=True, **options)
    assert [(row["n"], row["note"]) for row in rows()[:3]] == [(0, "x"), (1, None), (3, None)]
    vivat.write_sql(query, "fresh", "delta", **options)
    assert rows("fresh") == [{"n": 0, "shop": "a", "note": "x"}]


def test_optimize_leaves_one_file_in_each_partition_and_the_same_rows() -> None:
    before = rows()
    sql_text("optimize 'lake' where shop = 'a'")
    assert len(files()) == 7
    assert "no new version" in sql_text("optimize 'lake'; optimize 'lake'", MANY_TASKS)
    assert (len(files()), DeltaTable("lake").version()) == (3, 4)
    assert rows() == before
    actions = pyarrow.table(DeltaTable("lake").get_add_actions(flatten=True))
    assert sorted(url[-2:] for url in actions["max.url"].to_pylist()) == ["85", "87", "89"]


def test_rows_of_a_deletion_vector_neither_return_nor_count() -> None:
    # deltalake writes no vectors. This one deletes the rows 1 and 3 of a file.
    inline = "^Bg9^0rr910000000000iXQKl0rr91000315c8Xg0rri4"
    vector = {"storageType": "i", "pathOrInlineDv": inline, "sizeInBytes": 36, "cardinality": 2}
    features = dict.fromkeys(["readerFeatures", "writerFeatures"], ("deletionVectors",))
    actions = [{"protocol": {"minReaderVersion": 3, "minWriterVersion": 7, **features}}]
    for line in Path(f"lake/_delta_log/{0:020}.json").read_text().splitlines():
        if added := json.loads(line).get("add"):
            actions.append({"remove": {"path": added["path"], "dataChange": True}})
            actions.append({"add": {**added, "deletionVector": vector}})
    Path(f"lake/_delta_log/{3:020}.json").write_text("\n".join(map(json.dumps, actions)))
    before = numbers()
    assert len(before) == 84

    assert "removes 28 rows" in sql_text("delete from 'lake' where shop is null")
    assert "removes 1 row" in sql_text("delete from 'lake' where n in (0, 3, 4); optimize 'lake'")
    assert numbers() == [n for n in before if n % 3 != 2 and n != 0]


def test_unclear_statements_and_flags_change_nothing() -> None:
    for words, message in [
        (["delete from 'lake' where"], "[where CONDITION]"),
        (["delete from 'lake' were"], "[where CONDITION]"),
        (["delete from 'lake' where n > 1 limit 1"], "[where CONDITION]"),
        (["delete from 'lake' where random() < 0.5"], "random"),
        (["delete from 'lake' where filename <> 'x'"], "no column `filename`"),
        (["delete from 'lake' t where exists (from 'lake' where n < t.n)"], "outer row"),
        (["delete from 'lake/shop=a'"], "needs a Delta table"),
        (["delete from 'lake'", "--output=other"], "takes no --output"),
        (["optimize 'lake' where n = 1"], "only partition columns"),
        (["vacuum 'lake' retain 1"], "[retain N hours]"),
        (["select 1", *INTO, "--replace-where=true limit 1"], "one condition"),
        (["select 1", *INTO, "--replace-where=true", "--append"], "leave --append out"),
        (["select 1", *INTO, "--replace-where=true", "--overwrite"], "use one of them"),
        (["select 1", *INTO, "--replace-where= ", "--overwrite"], "replace-where"),
        (["select 1", *INTO, "--replace-where=true", "--only-new=raw"], "--reload"),
        (["select 1", *INTO, "--append", "--reload=a.csv"], "needs --only-new"),
        (["select 1", *INTO, "--append", "--overwrite-schema"], "needs --overwrite"),
    ]:
        assert message in sql_text(*words, code=2), words
    assert DeltaTable("lake").version() == 2
