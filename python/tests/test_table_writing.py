"""Other tools read the partitions and the Delta tables that Vivat writes."""

from __future__ import annotations

import json
import math
import shutil
from datetime import date, datetime, timezone
from decimal import Decimal
from pathlib import Path
from typing import Any

import duckdb
import polars
import pyarrow as pa
import pyarrow.parquet as pq
import pytest
from deltalake import DeltaTable, QueryBuilder, write_deltalake
from distant_store import DistantStore
from pyarrow import parquet
from slow_cases import slow

import vivat

UTC = timezone.utc
# Each has a meaning in a path, a URL or a reader.
ODD_VALUES = ["a/b", "..", ".", "a b", "50%", "%2F", "x=y", "a+b", "ü:?#*", "_x", "null", "\n\\'"]
POINT = pa.struct([("x", pa.int32()), ("tags", pa.list_(pa.string()))])
TYPES: dict[str, tuple[pa.DataType, list[Any]]] = {
    "flag": (pa.bool_(), [True, False]),
    "i8": (pa.int8(), [-128, 127]),
    "i16": (pa.int16(), [-32768, 32767]),
    "i32": (pa.int32(), [-(2**31), 2**31 - 1]),
    "i64": (pa.int64(), [-(2**63), 2**63 - 1]),
    "u32": (pa.uint32(), [0, 2**32 - 1]),
    "f32": (pa.float32(), [0.1, -math.inf]),
    "f64": (pa.float64(), [0.1, 1e300]),
    "money": (pa.decimal128(38, 10), [Decimal("0.1"), Decimal("1" * 28 + ".0000000001")]),
    "Order Text": (pa.large_string(), ["", "ü" * 100]),
    "blob": (pa.binary(), [b"", b"\xff\0"]),
    "day": (pa.date32(), [date(1, 1, 1), date(9999, 12, 31)]),
    "local": (pa.timestamp("us"), [datetime(1969, 12, 31, 1), datetime(2026, 1, 1, 0, 0, 0, 7)]),
    "instant": (pa.timestamp("ns", "UTC"), [datetime(2026, 1, 1, tzinfo=UTC)] * 2),
    "numbers": (pa.large_list(pa.int64()), [[], [1, None]]),
    "point": (POINT, [{"x": 1, "tags": ["a"]}, {"x": None, "tags": None}]),
    "pairs": (pa.map_(pa.string(), pa.int64()), [[], [("a", 1), ("b", None)]]),
}


@pytest.fixture(autouse=True)
def here(monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> None:
    (tmp_path / "here").mkdir()
    monkeypatch.chdir(tmp_path / "here")


def write(rows: Any, place: str = "lake", format: str = "delta", **options: Any) -> vivat.Result:
    return vivat.write_sql("select * from t", place, format, tables={"t": rows}, **options)


def of_deltalake(query: str = "select * from t order by n", place: str = "lake") -> list[Any]:
    rows = QueryBuilder().register("t", DeltaTable(place)).execute(query).read_all()
    return pa.table(rows).to_pylist()  # type: ignore[no-any-return]


def files(place: str) -> list[Path]:
    return sorted(Path(place).rglob("part-*"))


def test_deltalake_and_polars_read_every_type_after_a_create_and_an_append() -> None:
    columns = {name: pa.array([*values, None], kind) for name, (kind, values) in TYPES.items()}
    given = pa.table({"n": [0, 1, 2], **columns})
    write(given)
    result = write(given, append=True)
    expected = [row for row in given.to_pylist() for _ in range(2)]
    assert of_deltalake() == expected
    assert polars.read_delta("lake").sort("n").to_arrow().to_pylist() == (
        polars.DataFrame(pa.concat_tables([given] * 2)).sort("n").to_arrow().to_pylist()
    )
    assert result.arrow().sort_by("n").to_pylist() == expected

    write_deltalake(
        "lake", DeltaTable("lake").to_pyarrow_table(engine="datafusion").slice(0, 1), mode="append"
    )
    assert of_deltalake("select count(*) n from t") == [{"n": 7}]


def test_statistics_are_bounds_that_lose_no_row() -> None:
    times = [datetime(2026, 1, 1, 0, 0, 0, 1500), datetime(2026, 1, 2, 0, 0, 0, 1500), None]
    texts = ["a" * 200, "z" * 200, None]
    given = pa.table({"n": [1, 2, 3], "time": times, "text": texts, "x": [1.0, math.nan, 2.0]})
    write(given)
    write(given, append=True)
    for version in range(2):
        lines = Path(f"lake/_delta_log/{version:020}.json").read_text().splitlines()
        (found,) = (
            json.loads(json.loads(line)["add"]["stats"]) for line in lines if '"add"' in line
        )
        assert found["numRecords"] == 3
        assert found["nullCount"] == {"n": 0, "time": 1, "text": 1, "x": 0}
        least, most = found["minValues"], found["maxValues"]
        assert (least["n"], most["n"]) == (1, 3) and "x" not in most
        assert (least["time"], most["time"]) == (
            "2026-01-01T00:00:00.001",
            "2026-01-02T00:00:00.002",
        )
        assert least["text"] <= "a" * 200 and most["text"] >= "z" * 200 and len(most["text"]) < 99


def test_odd_values_of_partitions_come_back_in_every_reader() -> None:
    given = pa.table({"n": range(len(ODD_VALUES) + 1), "k": [*ODD_VALUES, None]})
    expected = given.to_pylist()
    for _ in range(2):
        write(given, partition_by="k", overwrite=True)
        assert of_deltalake() == expected
    assert polars.read_delta("lake").sort("n").to_dicts() == expected

    result = write(given, "plain", "parquet", partition_by="k")
    assert len({file.parent for file in files("plain")}) == len(expected)
    assert all(file.parent.parent == Path("plain") for file in files("plain"))
    assert result.arrow().sort_by("n").to_pylist() == expected
    assert polars.read_parquet("plain", hive_partitioning=True).sort("n").to_dicts() == expected
    assert sorted(parquet.read_table("plain").to_pylist(), key=lambda row: row["n"]) == expected
    query = "select n, k from read_parquet('plain/*/*.parquet', hive_partitioning = 1) order by n"
    assert duckdb.sql(query).fetchall() == [tuple(row.values()) for row in expected]


def test_partition_columns_keep_their_types_in_a_delta_table() -> None:
    names = ["flag", "i16", "f64", "money", "day", "local", "instant"]
    given = pa.table(
        {
            "n": [0, 1, 2],
            **{name: pa.array([*TYPES[name][1], None], TYPES[name][0]) for name in names},
        }
    )
    result = write(given, partition_by=names)
    assert of_deltalake() == given.to_pylist() == result.arrow().sort_by("n").to_pylist()


@pytest.mark.parametrize("format", ["delta", "csv.gz"])
def test_many_tasks_give_each_partition_one_file(format: str) -> None:
    Path("in.csv").write_text("n,k\n" + "".join(f"{n},{n % 40}\n" for n in range(20_000)))
    result = write("in.csv", "out", format, partition_by="k", reducers=4, split_size="64KiB")
    assert len(files("out")) == 40
    assert result.arrow().sort_by("n").to_pylist() == [{"n": n, "k": n % 40} for n in range(20_000)]


def test_rows_from_an_earlier_stage_fill_whole_row_groups() -> None:
    """Their columns share a buffer. Counted for each column, it would seem to fill the memory."""
    columns = ", ".join(f"n as c{number}" for number in range(100))
    Path("in.csv").write_text("n,k\n" + "".join(f"{n},{n % 2}\n" for n in range(10_000)))
    query = f"select k, {columns} from (select distinct * from 'in.csv')"
    vivat.write_sql(query, "out", "delta", partition_by="k", reducers=2)
    assert [pq.read_metadata(file).num_row_groups for file in files("out")] == [1, 1]


def test_overwrite_of_partitions_keeps_only_the_files_of_the_user() -> None:
    write(pa.table({"n": [1, 2], "k": ["a", "b"]}), "out", "parquet", partition_by="k")
    Path("out/k=a/.notes").write_text("mine")
    again = pa.table({"n": [3], "k": ["c"]})
    with pytest.raises(vivat.Conflict):
        write(again, "out", "parquet", partition_by="k")
    assert write(again, "out", "parquet", partition_by="k", overwrite=True).records() == [
        {"n": 3, "k": "c"}
    ]
    assert sorted(path.name for path in Path("out").glob("k=*")) == ["k=a", "k=c"]
    write(again, "out", "parquet", overwrite=True)
    assert [path.name for path in Path("out").glob("k=*/*")] == [".notes"]
    assert [path.name for path in Path().iterdir()] == ["out"]


def test_too_many_partitions_fail_by_the_name_of_the_column() -> None:
    with pytest.raises(vivat.UsageError, match="`id` gives more than 10,000 partitions"):
        write(pa.table({"id": range(10_001), "x": [0] * 10_001}), partition_by="id")
    assert not files("lake")


def test_csv_is_parsed_as_the_types_of_the_table() -> None:
    kinds = {"n": pa.int32(), "zip": pa.string(), "price": pa.decimal128(6, 2), "ok": pa.bool_()}
    DeltaTable.create("lake", pa.schema({**kinds, "x": pa.float64(), "note": pa.string()}))
    Path("in.csv").write_text("N,code,price,ok,x\n1.0,1.50,7,1,\n2e0,1e3,0.250,False,NA\n")
    query = "select n, code as zip, price, ok, x from 'in.csv' where coalesce(x, 0) < 1"
    vivat.write_sql(query, "lake", "delta", append=True)
    assert [tuple(row.values()) for row in of_deltalake()] == [
        (1, "1.50", Decimal(7), True, None, None),
        (2, "1e3", Decimal("0.25"), False, None, None),
    ]
    Path("in.csv").write_text("n,code,price,ok,x\n3,a,1,1,0\n4,a,0.125,1,0\n")
    with pytest.raises(vivat.VivatError, match=r"in\.csv.*line 3.*`price`.*0\.125"):
        vivat.write_sql(query, "lake", "delta", append=True)
    assert DeltaTable("lake").version() == 1


def test_strings_of_json_keep_their_form_in_columns_of_text() -> None:
    DeltaTable.create("lake", pa.schema({"at": pa.string(), "all": pa.list_(pa.string())}))
    row = {"at": "2026-01-01T10:00:00+02:00", "all": ["2026-01-01T10:00:00.50Z"]}
    Path("in.jsonl").write_text(json.dumps(row))
    vivat.write_sql("from 'in.jsonl'", "lake", "delta", append=True)
    assert of_deltalake("select * from t") == [row]


@pytest.mark.parametrize(
    ("kind", "value"),
    [
        (pa.int8(), "128"),
        (pa.int64(), "1.5"),
        (pa.int64(), "'x'"),
        (pa.float32(), "16777217"),
        (pa.float32(), "'1e-60'"),
        (pa.float64(), "9007199254740993"),
        (pa.float64(), "'9007199254740993.0'"),
        (pa.decimal128(4, 2), "100"),
        (pa.date32(), "timestamp '2026-01-01 10:00:00'"),
        (pa.timestamp("us"), "timestamp '2026-01-01 10:00:00.000000001'"),
        (pa.timestamp("us"), "t"),
        (pa.list_(pa.int8()), "[1, 300]"),
        (POINT, "{'x': 1, 'y': 2}"),
    ],
    ids=str,
)
def test_value_that_would_change_commits_nothing(kind: pa.DataType, value: str) -> None:
    DeltaTable.create("lake", pa.schema({"the_column": kind}))
    parquet.write_table(pa.table({"t": [datetime(2026, 1, 1, tzinfo=UTC)]}), "zoned.parquet")
    query = f"select {value} as the_column from 'zoned.parquet'"
    with pytest.raises(vivat.VivatError, match="`the_column"):
        vivat.write_sql(query, "lake", "delta", append=True)
    assert DeltaTable("lake").version() == 0


def test_tables_that_cannot_be_written_are_refused_by_name() -> None:
    rows = pa.table({"n": [1]})
    for name, configuration, options, message in [
        (
            "feed",
            {"delta.enableChangeDataFeed": "true"},
            {"overwrite": True},
            "version 4|changeData",
        ),
        ("log", {"delta.appendOnly": "true"}, {"overwrite": True}, "appendOnly"),
        ("any", {}, {}, "--append adds rows"),
        ("flat", {}, {"append": True, "partition_by": "n"}, "has no partitions"),
    ]:
        write_deltalake(name, rows, configuration=configuration)
        with pytest.raises(vivat.VivatError, match=message):
            write(rows, name, **options)
        assert DeltaTable(name).version() == 0
    with pytest.raises(vivat.Conflict, match="it is a Delta table"):
        write(rows, "any", "parquet", overwrite=True)
    write(rows, "plain", "parquet")
    with pytest.raises(vivat.Conflict, match="no Delta table"):
        write(rows, "plain", overwrite=True)


def test_flows_and_job_files_write_tables() -> None:
    flow = vivat.items(range(4)).map(lambda n: (n, n % 2))
    for _ in range(2):
        flow.save("lake", "delta", columns=["n", "odd"], partition_by="odd", append=True)
    Path("in.csv").write_text("n,odd\n9,1\n")
    Path("job.toml").write_text(
        'input = ["in.csv"]\noutput = "lake"\n'
        '[[step]]\nprogram = "sql"\nparams.query = "select n + 2 as n, odd from input"\n'
        '[[step]]\nprogram = "sql"\n'
        'params = { query = "select * from input", parts-format = "delta", append = true }\n'
    )
    vivat.run("job.toml", output="lake")
    assert [row["n"] for row in of_deltalake()] == [0, 0, 1, 1, 2, 2, 3, 3, 11]
    assert DeltaTable("lake").metadata().partition_columns == ["odd"]


def test_mode_of_other_writers_names_our_keywords() -> None:
    with pytest.raises(vivat.UsageError, match="append=True"):
        write(pa.table({"n": [1]}), mode="append")
    with pytest.raises(vivat.UsageError, match="append=True"):
        vivat.items([{"n": 1}]).save("lake", "delta", mode="append")
    with pytest.raises(vivat.UsageError) as refusal:
        vivat.items([{"n": 1}]).map_batches(list, mode="pandas")
    assert "'mode'" in str(refusal.value)
    assert "append=True" not in str(refusal.value)


@pytest.mark.parametrize("is_in_cluster", [slow(False), True])
def test_flow_without_records_appends_nothing(cluster: vivat.Cluster, is_in_cluster: bool) -> None:
    write(pa.table({"n": [1]}))
    items = cluster.items if is_in_cluster else vivat.items
    nothing = items(range(2)).filter(lambda _: False)
    assert nothing.save("lake", "delta", append=True).records() == [{"n": 1}]
    with pytest.raises(vivat.UsageError, match="no records"):
        nothing.save("lake", "delta", overwrite=True)


def test_workers_elsewhere_send_partitions_here_and_refuse_a_local_delta_table(
    far_cluster: vivat.Cluster,
) -> None:
    Path("in.csv").write_text("n,k\n1,a\n2,b\n")
    query = "select * from 'in.csv'"
    far_cluster.write_sql(query, "out", "csv", partition_by="k")
    assert [file.read_text() for file in files("out")] == ["n\n1\n", "n\n2\n"]
    with pytest.raises(vivat.UsageError, match="cannot reach the Delta table"):
        far_cluster.write_sql(query, "lake", "delta")

    shared = Path("lake").resolve().as_uri()
    far_cluster.write_sql(query, shared, "delta")
    assert of_deltalake() == [{"n": 1, "k": "a"}, {"n": 2, "k": "b"}]


def test_times_of_a_query_fit_a_table() -> None:
    Path("in.csv").write_text("n,seen\n1,2026-01-01T10:00:00+02:00\n")
    query = "select n, seen::timestamptz as seen, now() as loaded_at from 'in.csv'"
    vivat.write_sql(query, "lake", "delta")
    write("in.csv", append=True)
    assert of_deltalake("select seen, count(*) n, count(loaded_at) own from t group by 1") == [
        {"seen": datetime(2026, 1, 1, 8, tzinfo=UTC), "n": 2, "own": 1}
    ]

    # Release 0.4.0 has made such a table of that query.
    local = pa.timestamp("us")
    DeltaTable.create("old", pa.schema({"n": pa.int64(), "seen": local, "loaded_at": local}))
    vivat.write_sql(query, "old", "delta", append=True)
    assert of_deltalake("select seen from t", "old") == [{"seen": datetime(2026, 1, 1, 8)}]

    fine = "select timestamptz '2026-01-01 00:00:00.000001001'"
    with pytest.raises(vivat.VivatError, match=r"cast to timestamptz\(6\)"):
        vivat.write_sql(f"{fine} as n", "fine", "delta")
    vivat.write_sql(f"{fine}::timestamptz(6) as n", "fine", "delta")
    assert of_deltalake(place="fine") == [{"n": datetime(2026, 1, 1, 0, 0, 0, 1, tzinfo=UTC)}]


def test_fields_of_structs_have_statistics() -> None:
    places = [{"tags": ["a"], "x": x, "at": {"zone": zone}} for x, zone in [(1, 5), (math.nan, 7)]]
    write(pa.table({"place": [*places, None], "n": [1, 2, 3]}))
    [file] = pa.table(DeltaTable("lake").get_add_actions(flatten=True)).to_pylist()
    assert [file[f"{kind}.place.at.zone"] for kind in ("min", "max", "null_count")] == [5, 7, 1]
    assert (file.get("max.place.x"), file["max.n"]) == (None, 3)


def test_table_that_is_clustered_by_a_column_without_statistics_is_refused() -> None:
    rows = pa.table({"place": [{"zone": 5}], **{f"c{number}": [1] for number in range(40)}})
    write(rows)

    def cluster_by(version: int, *path: str) -> None:
        features = ["clustering", "domainMetadata"]
        protocol = {"minReaderVersion": 1, "minWriterVersion": 7, "writerFeatures": features}
        columns = json.dumps({"clusteringColumns": [path]})
        domain = {"domain": "delta.clustering", "configuration": columns, "removed": False}
        actions = [{"protocol": protocol}, {"domainMetadata": domain}]
        Path(f"lake/_delta_log/{version:020}.json").write_text("\n".join(map(json.dumps, actions)))

    cluster_by(1, "place", "zone")
    write(rows, append=True)
    cluster_by(3, "c39")
    with pytest.raises(vivat.VivatError, match="clustered by `c39`"):
        write(rows, append=True)
    assert of_deltalake("select count(*) n from t") == [{"n": 2}]


def test_folders_of_a_delta_table_are_ascii_and_take_long_values() -> None:
    given = pa.table({"n": [1, 2, 3], "k": ["Zürich", "東" * 90 + "a", "東" * 90 + "b"]})
    write(given, partition_by="k")
    write_deltalake("peer", given.slice(0, 1), partition_by="k")
    folders = {file.parent.name for file in files("lake")}
    assert len(folders) == 3 and files("peer")[0].parent.name in folders
    assert polars.read_delta("lake").sort("n").to_dicts() == given.to_pylist()


def test_texts_of_folders_that_look_like_numbers_stay_apart() -> None:
    prices = [Decimal("1.10"), Decimal("1.25")]
    given = pa.table({"n": [1, 2], "a": ["1.0", "1"], "b": ["1.2", "1.10"], "price": prices})
    write(given, "out", "parquet", partition_by=["a", "b", "price"])
    assert vivat.sql("from 'out' order by n").arrow().to_pylist() == given.to_pylist()


def test_files_of_a_first_write_without_a_commit_are_no_table(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    write(pa.table({"n": [1], "k": ["a"]}), partition_by="k")
    shutil.rmtree("lake/_delta_log")
    with DistantStore(delay_seconds=0) as store:
        for name, value in store.environment().items():
            monkeypatch.setenv(name, value)
        for file in filter(Path.is_file, Path("lake").rglob("*")):
            store.put(str(file), file.read_bytes())
        for place in ("lake", "lake/k=a", "*/*/*.parquet", "s3://bucket/lake"):
            with pytest.raises(vivat.VivatError, match="without a commit"):
                vivat.sql(f"from '{place}'")
    assert write(pa.table({"n": [2]})).records() == [{"n": 2}]
