"""A table's schema travels with its rows. `VIVAT_SEEDS` is the number of random tables.

Most tests run a flow's tasks in this process, with a reducer for each key.
"""

from __future__ import annotations

import io
from collections import Counter
from dataclasses import replace
from datetime import date, datetime, time, timedelta, timezone
from decimal import Decimal
from functools import partial
from hashlib import blake2b
from operator import itemgetter
from pathlib import Path
from random import Random
from typing import Any
from zoneinfo import ZoneInfo

import numpy
import pandas
import pyarrow as pa
import pytest
from pyarrow import parquet
from random_tables import EDGES, random_table
from seeds import CHOSEN_SEEDS, FIRST_SEED
from slow_cases import slow

import vivat
from vivat import combining, counters, groups, joining, randomness, sinks
from vivat._flows.repeating import flow_fingerprint
from vivat._records import arrow, carried, key_types
from vivat._task.task import Task
from vivat._task.tracebacks import Reading
from vivat.flow import Flow
from vivat.plan import Plan
from vivat.shuffles import chunks_of

SEEDS = [FIRST_SEED, *map(slow, CHOSEN_SEEDS[1:])]
ROWS = Flow[Any](vivat.Cluster(), (), {}, Plan(source="table"))


def same(value: Any) -> Any:
    return value


IDENTITIES = {
    "map": lambda flow: flow.map(dict).filter(None).flat_map(lambda row: [{**row}]),
    "lists": lambda flow: flow.map_batches(same, 5, format="list"),
    "arrow": lambda flow: flow.map(same).map_batches(same, 5, format="arrow").map(same),
    "distinct": lambda flow: flow.distinct(),
    "reduce": lambda flow: flow.key_by("id").reduce(max).map(itemgetter(1)),
    "group": lambda flow: flow.key_by("shop").group().flat_map(itemgetter(1)),
    "pandas batches": lambda flow: flow.map_batches(same, 5, format="pandas"),
    "pandas groups": lambda flow: flow.key_by("shop").map_groups(same),
    "pandas records": lambda flow: flow.map(same).key_by("shop").map_groups(same).map(same),
}


@pytest.fixture(autouse=True)
def own_task_state(monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> None:
    monkeypatch.chdir(tmp_path)
    monkeypatch.setattr(carried, "_schemas", None)
    monkeypatch.setattr(counters, "_sums", Counter())
    monkeypatch.setattr(counters, "_details", Counter())
    monkeypatch.setattr(randomness, "begin", lambda _: None)


def outputs(flow: Flow[Any], sink: Any, *tables: pa.Table, has_one_reducer: bool = False) -> Any:
    """Returns what the last tasks write."""
    plan = replace(flow._plan, sink=sink)

    def task(data: bytes) -> Task:
        return Task(plan, Reading(), io.BytesIO(data))

    written = []
    for table in tables:
        stream = io.BytesIO()
        with pa.ipc.new_stream(stream, table.schema) as writer:
            writer.write_table(table, 4)
        written.append(b"".join(task(stream.getvalue()).serve(0, "")))
    for step in range(len(plan.steps)):
        lines: dict[bytes, bytes] = {}
        for line in io.BytesIO(b"".join(written)):
            key = line.partition(b"\t")[0]
            lines[key] = lines.get(key, b"") + line
        partitions = [b"".join(lines.values())] if has_one_reducer else lines.values()
        merged = [b"".join(task(data).merge(step)) for data in partitions]
        written = [b"".join(task(data).serve(step + 1, "")) for data in merged]
    return written


def saved(flow: Flow[Any], *tables: pa.Table, has_one_reducer: bool = False) -> pa.Table:
    """Returns the rows of all files, which must have one schema."""
    files = outputs(flow, sinks.File(".parquet", None), *tables, has_one_reducer=has_one_reducer)
    return pa.concat_tables(parquet.ParquetFile(io.BytesIO(file)).read() for file in files if file)


def assert_same(found: pa.Table, expected: pa.Table) -> None:
    assert found.schema.names == expected.schema.names
    found = found.take(numpy.argsort(found["id"]))
    for name in expected.schema.names:
        assert found[name].type == expected[name].type, expected.field(name)
        # NaN equals itself only as a text.
        assert repr(found[name].to_pylist()) == repr(expected[name].to_pylist()), name


@pytest.mark.parametrize("verb", IDENTITIES)
@pytest.mark.parametrize("seed", SEEDS)
def test_random_table_keeps_its_schema_and_values(seed: int, verb: str) -> None:
    dice = Random(f"{seed} {verb}")
    # pandas takes NaN for null.
    table = random_table(dice, "c", len(EDGES), has_nan="pandas" not in verb)
    flow = IDENTITIES[verb](ROWS)
    assert_same(saved(flow, table[:7], table[7:], has_one_reducer=dice.random() < 0.5), table)


@pytest.mark.parametrize("seed", SEEDS)
def test_random_tables_keep_their_schemas_in_jobs_with_sides(
    seed: int, cluster: vivat.Cluster, monkeypatch: pytest.MonkeyPatch
) -> None:
    dice = Random(seed)
    left, right = (random_table(dice, prefix, 12, has_nan=False) for prefix in "lr")
    right = right.drop_columns("shop")
    for name, table in {"a": left[:5], "b": left[5:], "all": left, "right": right[:9]}.items():
        parquet.write_table(table, f"{name}.parquet")
    if seed % 2:
        monkeypatch.setattr(combining, "LOOKUP_BYTES_MAX", 0)

    lefts, rights = cluster.table("all.parquet"), cluster.table("right.parquet")
    if seed % 3 == 1:
        lefts = cluster.table("a.parquet").union(cluster.table("b.parquet"))
    elif seed % 3 == 2:
        lefts, rights = lefts.cache(), rights.cache()
    pairs = lefts.key_by("id").join(rights.key_by("id"))
    rows = pairs.map(lambda pair: pair[1][0] | pair[1][1])
    result = dice.choice(list(IDENTITIES.values()))(rows).save("out", "parquet", reducers=2)

    names = left.schema.names + right.schema.names[1:]
    assert_same(result.arrow(), pa.table(left.columns + right.columns[1:], names)[:9])


@pytest.mark.parametrize(
    ("column", "change", "expected"),
    [
        (pa.array([100], pa.int8()), lambda n: n * 2, pa.int64()),
        (pa.array([1], pa.int8()), float, pa.float64()),
        (pa.array([1], pa.int8()), bool, pa.bool_()),
        (pa.array([1], pa.float32()), int, pa.int64()),
        (pa.array([1], pa.float32()), lambda x: x / 3, pa.float64()),
        (pa.array([b"a"]), bytes.decode, pa.string()),
        (pa.array(["ab"]), list, pa.list_(pa.string())),
        (pa.array([Decimal("2.00")]), int, pa.int64()),
        (pa.array([0], pa.timestamp("ms")), datetime.date, pa.date32()),
        (pa.array([[1]], pa.list_(pa.int8())), lambda _: [1.0], pa.list_(pa.float64())),
        (
            pa.array([0], pa.timestamp("ms", "Asia/Tokyo")),
            lambda at: at.astimezone(timezone.utc),
            pa.timestamp("us", "UTC"),
        ),
        (
            pa.array([datetime(2024, 1, 1)], pa.timestamp("us", "UTC")),
            lambda at: at.astimezone(ZoneInfo("Europe/London")),
            pa.timestamp("us", "Europe/London"),
        ),
        (
            pa.array([[("a", "b")]], pa.map_(pa.string(), pa.string())),
            lambda pairs: {"twice": pairs * 2},
            pa.struct({"twice": pa.list_(pa.list_(pa.string()))}),
        ),
    ],
)
def test_converted_column_has_the_type_of_its_values(
    column: Any, change: Any, expected: Any
) -> None:
    found = saved(ROWS.map(lambda row: {"x": change(row["x"])}), pa.table({"x": column}))
    assert found == pa.table({"x": pa.array([change(column[0].as_py())], expected)})


def test_renamed_and_nested_columns_keep_their_values() -> None:
    columns = {
        "hash": pa.array([2**64 - 1], pa.uint64()),
        "at": pa.array([1], pa.timestamp("ns")),
        "tags": pa.array([[("a", 1)]], pa.map_(pa.string(), pa.int8())),
    }
    renamed = ROWS.map(lambda row: {name.upper(): row[name] for name in row}).distinct()
    assert saved(renamed, pa.table(columns)).columns == pa.table(columns).columns

    table = pa.table({**columns, "n": pa.array([1], pa.int8())})
    found = saved(ROWS.key_by("hash").group(), table)
    assert found.schema.types == [pa.uint64(), pa.list_(pa.struct(table.schema))]


def test_type_that_a_function_chooses_replaces_the_carried_one() -> None:
    narrow = pa.schema({"n": pa.int8()})
    flow = ROWS.map(same).map_batches(lambda batch: pa.table(batch).cast(narrow), format="arrow")
    assert saved(flow.distinct(), pa.table({"n": [1]})).schema == narrow


def test_values_settle_the_types_of_batches_and_files(monkeypatch: pytest.MonkeyPatch) -> None:
    def changed(row: Any) -> Any:
        return {
            "day": row["day"] and date.fromisoformat(row["day"]),
            "until": row["until"] or datetime(9999, 1, 1),
            "n": row["n"] - 1,
            "hashes": [row["n"] << 63],
        }

    until, n = pa.array([None, 1000], pa.timestamp("ns")), pa.array([0, 1], pa.uint64())
    table = pa.table({"day": [None, "2024-01-02"], "until": until, "n": n})
    expected = list(map(changed, table.to_pylist()))
    monkeypatch.setattr(sinks, "_BATCH", 1)
    for group_bytes in (0, 1000):
        monkeypatch.setattr(arrow, "_GROUP_BYTES", group_bytes)
        assert saved(ROWS.map(changed), table).to_pylist() == expected

    parquet.write_table(table[:1], "a.parquet")
    parquet.write_table(table[1:], "b.parquet")
    assert vivat.table("*.parquet").map(changed).save("out", "parquet").records() == expected


def test_times_and_decimals_of_records_are_texts_in_json() -> None:
    table = pa.table({"day": [date(2024, 1, 2)], "price": [Decimal("0.10")]})
    lines = outputs(ROWS.distinct(), sinks.File(".jsonl", None), table)
    assert lines == [b'{"day": "2024-01-02", "price": "0.10"}\n']


def test_records_without_columns_carry_no_schema() -> None:
    found = outputs(ROWS.map(lambda row: (row["n"], [0.5])), sinks.Between(), pa.table({"n": [1]}))
    carried.begin()
    assert found == list(sinks.Between().add([(1, [0.5])]))


@pytest.mark.parametrize("flow", [ROWS, ROWS.map(same)], ids=["table", "records"])
@pytest.mark.parametrize("has_one_reducer", [False, True])
def test_groups_have_wide_numbers_also_beside_nulls(flow: Any, has_one_reducer: bool) -> None:
    def summary(rows: Any) -> Any:
        found = {"types": f"{rows.n.dtype} {rows.x.dtype}", "squares": (rows.n * rows.n).tolist()}
        return {**found, "mean": rows.mean(numeric_only=True)["n"]}

    values = [100, 2, None, None]
    table = pa.table([list("abbc"), values, values], ["shop", "n", "x"])
    table = table.cast(pa.schema({"shop": pa.string(), "n": pa.int8(), "x": pa.float32()}))
    flow = flow.key_by("shop").map_groups(summary)
    lines = outputs(flow, sinks.Everything(), table, has_one_reducer=has_one_reducer)
    assert vivat.codec.gathered(lines) == [
        {"types": "int64 float64", "squares": [10_000], "mean": 100},
        {"types": "Int64 float64", "squares": [4, None], "mean": 2},
        {"types": "Int64 float64", "squares": [None], "mean": None},
    ]


def test_groups_do_not_change_each_other() -> None:
    result = pandas.DataFrame({"total": [0]})

    def refilled(rows: Any) -> Any:
        assert list(rows) == ["n"]
        result.loc[0, "total"] = rows.n.sum()
        rows.loc[:, "n"] = 0
        return result

    table = pa.table({"shop": list("aba"), "n": [1, 2, 3]})
    flow = ROWS.key_by(lambda row: row.pop("shop")).map_groups(refilled)
    assert saved(flow, table, has_one_reducer=True)["total"].to_pylist() == [4, 2]

    mixed = ROWS.map(lambda row: {**row, "n": 0.5 if row["shop"] == "b" else 1}).key_by("shop")
    found = saved(mixed.map_groups(lambda rows: str(rows.n.dtype)), table, has_one_reducer=True)
    assert found["value"].to_pylist() == ["int64", "float64"]


@pytest.mark.parametrize(
    "flow",
    [
        ROWS.map(same).map_batches(same, format="pandas").filter(None),
        ROWS.map_batches(lambda batch: batch.to_pydict()),
        ROWS.map_batches(lambda rows: rows.astype(object), format="pandas"),
    ],
)
def test_carried_type_does_not_overflow_in_the_next_function(flow: Any) -> None:
    flow = flow.map_batches(lambda rows: rows.assign(square=rows.n * rows.n), format="pandas")
    table = pa.table({"n": pa.array([100], pa.int8())})
    assert saved(flow, table) == table.append_column("square", [[10_000]])


def test_arrays_that_a_function_has_widened_stay_wide() -> None:
    def widened(rows: Any) -> Any:
        return rows.assign(v=[vector.astype("int32") for vector in rows.v])

    table = pa.table({"v": pa.array([[1, 2]], pa.list_(pa.int8()))})
    found = saved(ROWS.map_batches(widened, format="pandas"), table)
    assert found.schema.types == [pa.list_(pa.int32())]


@pytest.mark.parametrize(
    ("values", "own", "expected"),
    [
        ([Decimal("1.50"), Decimal("2.9750")], pa.decimal128(38, 2), pa.decimal128(5, 4)),
        ([Decimal("1.50"), Decimal("2.9750")], pa.decimal128(9, 2), pa.decimal128(11, 4)),
        ([timedelta(1), timedelta(200_000)], pa.duration("ns"), pa.duration("us")),
    ],
)
def test_column_that_changes_in_one_batch_gets_a_type_for_all(
    values: list[Any], own: Any, expected: Any, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(sinks, "_BATCH", 1)
    table = pa.table({"x": pa.array([values[0], None], own)})
    found = saved(ROWS.map(lambda row: {"x": row["x"] or values[1]}), table)
    assert found == pa.table({"x": pa.array(values, expected)})


def test_categories_are_saved_as_their_values() -> None:
    def categories(rows: Any) -> Any:
        return rows.astype("category")

    table = pa.table({"shop": [1] * 70 + [2] * 70, "name": list(map(str, range(140)))})
    assert saved(ROWS.key_by("shop").map_groups(categories), table, has_one_reducer=True) == table
    assert saved(ROWS.map_batches(categories, format="pandas").map(same), table) == table


@pytest.mark.parametrize("key", ["a", 1, True, datetime(2024, 1, 2)])
def test_null_key_of_a_group_comes_back_as_none(key: Any) -> None:
    flow = ROWS.key_by("k").map_groups(lambda rows: (rows.k[0], rows.n.tolist()))
    table = pa.table({"k": [key, None] * 3, "n": range(6)})
    lines = outputs(flow, sinks.Everything(), table[:3], table[3:], has_one_reducer=True)
    assert vivat.codec.gathered(lines) == [(key, [0, 2, 4]), (None, [1, 3, 5])]


def test_groups_of_a_table_have_the_values_of_its_records() -> None:
    buffer = numpy.zeros(1, int)

    def refilled(batch: Any) -> Any:
        buffer[:] = batch["n"]
        return {"n": buffer}

    flow, table = ROWS.map_batches(refilled, 1, format="numpy"), pa.table({"n": [1, 2]})
    assert saved(flow.key_by("n").map_groups(same), table) == table

    table = pa.table({"path": [[1, 2]], "at": pa.array([1001], pa.time64("ns"))})
    for key, path in [(len, [1, 2]), (lambda row: row["path"].pop(), [1])]:
        found = saved(ROWS.key_by(key).map_groups(same), table)
        assert found.to_pylist() == [{"path": path, "at": time(microsecond=1)}]


def test_groups_of_large_records_are_not_held_together() -> None:
    chunks = chunks_of((key, [{"image": [bytes(1 << 20)]}]) for key in range(6))
    assert max(map(len, chunks)) <= 2


def test_map_groups_has_the_fingerprint_of_group_and_flat_map() -> None:
    shops = vivat.table("sales.parquet").key_by("shop")
    released = shops.group().flat_map(partial(groups.mapped, len, floats=False)).map(str)
    assert flow_fingerprint(shops.map_groups(len).map(str), {}) == flow_fingerprint(released, {})


def test_schemas_do_not_change_the_seed_after_a_shuffle(monkeypatch: pytest.MonkeyPatch) -> None:
    seeds: list[str] = []
    monkeypatch.setattr(randomness, "begin", seeds.append)
    keyed = ROWS.map(same).key_by("n")
    for flow in (keyed.group(), keyed.map_groups(len)):
        outputs(flow, sinks.Number(), pa.table({"n": [1]}))
        assert seeds[-1] == blake2b(vivat.codec.packed([(1, [{"n": 1}])])).hexdigest()


def test_failure_names_its_own_group() -> None:
    flow = ROWS.key_by("n").map_groups(lambda rows: 1 // int(rows.n[0]))
    reading, lines = Reading(), sinks.Between().add((n, [{"n": n}]) for n in (1, 0, 2))
    task = Task(replace(flow._plan, sink=sinks.Number()), reading, io.BytesIO(b"".join(lines)))
    with pytest.raises(ZeroDivisionError):
        list(task.serve(1, ""))
    assert reading.latest() == "the key 0"


def test_summary_that_would_miss_decimals_gets_a_remark() -> None:
    table, shops = pa.table({"shop": [1], "price": [Decimal("0.1")]}), ROWS.key_by("shop")
    for flow, remarks in [
        (shops.map_groups(lambda rows: rows.price.sum()), 0),
        (shops.map_groups(lambda rows: rows.mean(numeric_only=True), floats=True), 0),
        (shops.map_groups(lambda rows: rows.mean(numeric_only=True)), 1),
    ]:
        outputs(flow, sinks.Number(), table)
        assert counters._details["frames", "columns of decimals as objects"] == remarks


NOON = datetime(2024, 1, 2, 12)


@pytest.mark.parametrize("is_lookup", [False, True])
@pytest.mark.parametrize(
    ("lefts", "rights", "warning"),
    [
        (["1", None], [1, None], "text on one side only"),
        ([Decimal("0.1"), Decimal("0.5")], [0.1, 0.5], "a decimal on the left and a float"),
        ([NOON.date()], [pandas.Timestamp(NOON)], "a date on the left"),
        ([NOON], [NOON.replace(tzinfo=timezone.utc)], "without a time zone on the left"),
        ([(1, b"a")], [(1, "a")], "key[1] of a join is bytes"),
        ([(1,)], [1], "a tuple of 1"),
        ([(1, 2)], [(1, 2, 3)], "a tuple of 3"),
        ([1, True, Decimal(2)], [numpy.float32(7)], None),
        ([1, "a"], [1], None),
        ([None, float("nan")], ["a"], None),
        ([numpy.str_("b")], ["a"], None),
        ([1], [], None),
    ],
)
def test_keys_that_cannot_match_get_a_warning(
    lefts: list[Any], rights: list[Any], warning: str | None, is_lookup: bool
) -> None:
    if is_lookup:
        list(joining.Lookup(same, list(sinks.Between().add(rights)), False, same)(lefts))
    else:
        for is_left, keys in ((False, rights), (True, lefts)):
            shuffle = joining.Joining(False)
            shuffle.add(joining.tagged(same, is_left, keys))
            shuffle.drain()
    found = key_types.warnings_of(map(".".join, counters._sums))
    assert [str(warning) in text for text in found] == [True] * bool(warning)
