"""Vivat reads the Delta tables that the package deltalake writes."""

from __future__ import annotations

import json
import math
import subprocess
import sys
from datetime import date, datetime, timezone
from decimal import Decimal
from pathlib import Path
from typing import Any

import pytest

import vivat
from vivat._client.command import binary

deltalake = pytest.importorskip("deltalake")
pa = pytest.importorskip("pyarrow")

MOMENT = datetime(2026, 3, 1, 12, 30, 15, 123456)
SCALARS = {
    "byte": (pa.int8(), -128, 127),
    "short": (pa.int16(), -32768, 32767),
    "int": (pa.int32(), -(2**31), 2**31 - 1),
    "long": (pa.int64(), -(2**63), 2**63 - 1),
    "float": (pa.float32(), -1.5, 0.25),
    "double": (pa.float64(), -0.1, 1e30),
    "decimal": (pa.decimal128(9, 2), Decimal("0.05"), Decimal("1234567.89")),
    "boolean": (pa.bool_(), False, True),
    "text": (pa.string(), "007", "a/b=c %20:ä"),
    "date": (pa.date32(), date(1900, 1, 1), date(2026, 3, 1)),
    "local": (pa.timestamp("us"), datetime(1969, 1, 1), MOMENT),
    "zoned": (
        pa.timestamp("us", "UTC"),
        datetime(1969, 1, 1, tzinfo=timezone.utc),
        MOMENT.replace(tzinfo=timezone.utc),
    ),
}
OTHERS = {
    "wide": (pa.decimal128(38, 10), Decimal("-1E-10"), Decimal("9" * 28)),
    "binary": (pa.binary(), b"", b"\x00\xff"),
    "list": (pa.list_(pa.string()), [], ["a", None]),
    "map": (pa.map_(pa.string(), pa.int32()), [], [("a", 1), ("b", None)]),
    "struct": (pa.struct({"a": pa.list_(pa.float64())}), {"a": None}, {"a": [1.5]}),
}


def every_type() -> Any:
    types = {**SCALARS, **OTHERS}
    columns = {name: pa.array([low, None, high], kind) for name, (kind, low, high) in types.items()}
    return pa.table({**columns, "id": [1, 2, 3]})


def append(path: Path, **columns: Any) -> None:
    deltalake.write_deltalake(path, pa.table(columns), mode="append", schema_mode="merge")


def ids(table: Path | str, condition: str = "true") -> list[int]:
    source = table if isinstance(table, str) else f"'{table}'"
    result = vivat.sql(f"select id from {source} where {condition} order by id")
    return [row["id"] for row in result.records()]


def run(folder: Path, *words: str) -> subprocess.CompletedProcess[str]:
    return subprocess.run([binary(), *words], cwd=folder, capture_output=True, text=True)


@pytest.fixture
def changed(tmp_path: Path) -> Path:
    """Returns a table with the rows 0, 2, 3, 4 and 5, whose files also hold older ones."""
    path = tmp_path / "t"
    for numbers in ([0, 1, 2], [3, 4, 5]):
        rows = pa.table({"shop": ["ab"[n % 2] for n in numbers], "id": numbers})
        deltalake.write_deltalake(path, rows, mode="append", partition_by=["shop"])
    table = deltalake.DeltaTable(path)
    table.delete("id = 1")
    table.update(new_values={"shop": "c"}, predicate="id = 5")
    return path


@pytest.mark.parametrize("partitions", [[], list(SCALARS)[:6], list(SCALARS)[6:]])
def test_every_type_keeps_its_values_and_its_place(tmp_path: Path, partitions: list[str]) -> None:
    rows = every_type()
    deltalake.write_deltalake(tmp_path / "t", rows, partition_by=partitions)
    read = vivat.sql("select * from t order by id", t=tmp_path / "t").arrow()
    assert read.column_names == rows.column_names
    assert read.to_pylist() == rows.to_pylist()
    for name, (kind, _, _) in SCALARS.items():
        assert name == "text" or read.schema.field(name).type == kind


def test_each_version_has_its_own_rows_also_after_compaction(changed: Path) -> None:
    table = deltalake.DeltaTable(changed)
    table.optimize.compact()
    table.create_checkpoint()
    append(changed, shop=["a"], id=[6], note=["new"])
    (changed / "_vivat/loads").mkdir(parents=True)
    (changed / "_vivat/loads/1").write_text("a ledger")
    (changed / "uncommitted.parquet").write_text("half a file")

    assert ids(changed) == [0, 2, 3, 4, 5, 6]
    assert ids(changed, "shop = 'c' or note = 'new'") == [5, 6]
    assert ids(f"read('{changed}', version => 0)") == [0, 1, 2]
    assert ids(f"read('{changed}', version => 2)", "shop = 'b'") == [3, 5]
    with pytest.raises(vivat.VivatError, match="no version 9; the newest is 5"):
        ids(f"read('{changed}', version => 9)")

    for version in range(4):
        (changed / f"_delta_log/{version:020}.json").unlink()
    assert ids(changed) == [0, 2, 3, 4, 5, 6]
    with pytest.raises(vivat.VivatError, match="no version 1; a vacuum"):
        ids(f"read('{changed}', version => 1)")


def test_a_table_without_files_has_its_columns(tmp_path: Path) -> None:
    deltalake.DeltaTable.create(tmp_path / "t", every_type().schema, partition_by=["date"])
    read = vivat.sql("select * from t", t=tmp_path / "t").arrow()
    assert (read.num_rows, read.column_names) == (0, every_type().column_names)
    assert vivat.table(tmp_path / "t").collect() == []
    assert json.loads(run(tmp_path, "describe", "t", "-o", "json").stdout)[0]["rows"] == 0


def test_files_that_a_condition_excludes_are_not_read(tmp_path: Path) -> None:
    rows, path = every_type(), tmp_path / "t"
    deltalake.write_deltalake(path, rows.slice(0, 2), partition_by=["boolean"])
    for file in path.rglob("*.parquet"):
        file.write_bytes(b"damaged")
    deltalake.write_deltalake(path, rows.slice(2), mode="append")
    for condition in (
        *("boolean", "id > 2", "id in (3, 4)", "byte = 127", "long >= 0", "decimal > 1"),
        *("text like 'a/%'", "date > '2000-01-01'", "local > '2026-03-01'", "zoned > '2026-03-01'"),
    ):
        assert ids(path, condition) == [3], condition
    assert ids(path, "double < -1") == []
    with pytest.raises(vivat.VivatError, match=r"\.parquet"):
        ids(path, "id > 1")


@pytest.mark.parametrize("as_json", ["true", "false"])
def test_rows_are_counted_and_skipped_by_a_checkpoint_alone(tmp_path: Path, as_json: str) -> None:
    path, rows = tmp_path / "t", every_type()
    forms = {
        "delta.checkpoint.writeStatsAsJson": as_json,
        "delta.checkpoint.writeStatsAsStruct": "true",
    }
    rows = pa.concat_tables([rows, rows.slice(2)])
    deltalake.write_deltalake(path, rows, partition_by=["byte"], configuration=forms)
    deltalake.DeltaTable(path).create_checkpoint()
    for file in path.glob("byte=*/*"):
        file.unlink()

    assert vivat.sql("select count(*) n from t", t=path).records() == [{"n": 4}]
    groups = vivat.sql("select byte, count(*) n from t where byte > 0 group by 1", t=path)
    assert groups.records() == [{"byte": 127, "n": 2}]
    assert ids(path, "id > 3 or zoned > '2027-01-01'") == []


def test_inexact_statistics_lose_no_rows(tmp_path: Path) -> None:
    path, long = tmp_path / "t", "x" * 100
    wide = pa.array([Decimal("12345678901234567.89"), None], pa.decimal128(19, 2))
    append(path, id=[1, 2], x=[0.0, math.nan], s=[long + "😀", None], t=[MOMENT, None], d=wide)
    append(path, id=[3], x=[-0.0])
    # Other writers cut texts and times off without rounding up.
    log = path / f"_delta_log/{0:020}.json"
    actions = [json.loads(line) for line in log.read_text().splitlines()]
    for add in (action["add"] for action in actions if "add" in action):
        stats = json.loads(add["stats"])
        for side in ("minValues", "maxValues"):
            stats[side].update(s=long[:32], t="2026-03-01T12:30:15.123", x=0.0)
        add["stats"] = json.dumps(stats)
    log.write_text("".join(json.dumps(action) + "\n" for action in actions))

    for condition, expected in {
        "x > 1": [2],
        "x <> 0": [2],
        "x = 0": [1, 3],
        f"s > '{long}'": [1],
        "s is null": [2, 3],
        f"t = '{MOMENT}'": [1],
        "d = 12345678901234567.89": [1],
    }.items():
        assert ids(path, condition) == expected, condition


def test_programs_give_the_right_rows_or_refuse(changed: Path) -> None:
    folder = changed.parent
    (folder / "shops.csv").write_text("shop,city\nb,Oslo\nc,Rome\n")
    group = ("run", "group-by", "t", "-p", "key=shop", "-p", "aggregate=count", "--reducers=1")
    assert run(folder, *group).stdout == "shop,count\na,3\nb,1\nc,1\n"
    top = run(folder, "run", "sort", "t", "--format=parquet", "-p", "order-by=id", "-p", "limit=2")
    assert top.stdout == "shop,id\na,0\na,2\n"
    sides = ("-p", "left=t", "-p", "right=shops.csv", "-p", "left-columns=shop")
    joined = run(folder, "run", "join", "t", "shops.csv", "--reducers=1", *sides)
    assert joined.stdout == "shop,id,city\nb,3,Oslo\nc,5,Rome\n", joined.stderr
    assert run(folder, "sql", "select sum(id) n from t", "--tables=.").stdout == "n\n14\n"

    refused = run(folder, "run", "k-means", "t", "--format=parquet", "-p", "k=2")
    assert refused.returncode == 1 and "it is a Delta table" in refused.stderr
    assert "it is a Delta table" in run(folder, "sql", "from '*/*/*.parquet'").stderr
    with pytest.raises(vivat.VivatError, match="it is a Delta table"):
        vivat.rows(changed).count()


def test_describe_counts_the_rows_of_the_newest_version(changed: Path) -> None:
    [found] = json.loads(run(changed.parent, "describe", "t", "-o", "json").stdout)
    assert (found["rows"], found["delta_version"]) == (5, 3)
    assert [column["name"] for column in found["columns"]] == ["shop", "id"]


def test_functions_get_the_rows_of_the_newest_version(changed: Path) -> None:
    rows = sorted(vivat.table(changed).collect(), key=lambda row: row["id"])
    assert [list(row.items()) for row in rows[-2:]] == [
        [("shop", "a"), ("id", 4)],
        [("shop", "c"), ("id", 5)],
    ]
    assert len(rows) == 5


def test_a_table_is_uploaded_to_workers_elsewhere(
    changed: Path, far_cluster: vivat.Cluster
) -> None:
    assert far_cluster.sql("select sum(id) n from t", t=changed).records() == [{"n": 14}]
    older = far_cluster.sql(f"select count(*) n from read('{changed}', version => 1)")
    assert older.records() == [{"n": 6}]
    assert far_cluster.table(changed, python=sys.executable).count() == 5
