"""Draws chains of the public operations, and runs them with Vivat and in plain Python.

Each step takes rows and gives rows. A row has a number `n`, a key `k`, an integer `q`, and other
columns. As a script, it prints what some seeds give with the module of any release since 0.6.0.
"""

from __future__ import annotations

import json
import pickle
import random
import sys
import warnings
from collections import Counter
from datetime import date, datetime, time, timedelta, timezone
from decimal import Decimal
from pathlib import Path
from random import Random
from tempfile import TemporaryDirectory
from typing import Any, Callable, NamedTuple

import flow_functions as functions
import pyarrow as pa
import pyarrow.parquet as pq
from flow_functions import Row, rank, shown

import vivat
from vivat import randomness

Flow = vivat.Flow[Any]
NOON = datetime(2026, 3, 29, 12, 0, 0, 123456)
COLUMNS: dict[str, tuple[pa.DataType, list[Any]]] = {
    "int16": (pa.int16(), [-(2**15), 2**15 - 1]),
    "int64": (pa.int64(), [2**53 + 1, -(2**63), 0]),
    "uint8": (pa.uint8(), [0, 255]),
    "uint64": (pa.uint64(), [2**63 + 7, 1]),
    "float": (pa.float32(), [0.5, -2.0]),
    "double": (pa.float64(), [0.1, 1e300, float("inf")]),
    "bool": (pa.bool_(), [True, False]),
    "string": (pa.string(), ["", 'a,b\n"c"', "für", "007"]),
    "binary": (pa.binary(), [b"", b"\xff\0"]),
    "date": (pa.date32(), [date(1970, 1, 1), date(2026, 2, 28)]),
    "time": (pa.time64("us"), [NOON.time(), time(0)]),
    "timestamp": (pa.timestamp("us"), [NOON, datetime(1969, 12, 31)]),
    "instant": (pa.timestamp("ms", "UTC"), [datetime(2026, 1, 1, tzinfo=timezone.utc)]),
    "duration": (pa.duration("us"), [timedelta(days=2, microseconds=1)]),
    "decimal": (pa.decimal128(9, 2), [Decimal("0.10"), Decimal("-1234567.89")]),
    "list": (pa.list_(pa.int32()), [[], [1, None], [2]]),
    "struct": (pa.struct([("a", pa.int8()), ("b", pa.string())]), [{"a": 1, "b": None}]),
}
SOURCES = ["items", "table", "table of files", "files", "rows", "blobs"]
SINKS = ["collect", "count", "take", "top", "submit", "each", "query", "arithmetic"]
SINKS += ["parquet", "csv", "jsonl"]


class Case(NamedTuple):
    seed: int
    source: str
    columns: tuple[str, ...]
    steps: tuple[str, ...]
    sink: str
    has_cluster: bool

    def draws_numbers(self) -> bool:
        """Only a release can judge these. They depend on the tasks, unless those have items."""
        is_plain = self.source == "items" and set(self.steps) <= {"map", "filter", "flat_map"}
        return is_plain and self.sink in ("collect", "parquet") and self.seed % 2 == 0


class Refusal(Exception):
    """The flow must fail, with this text in its error."""


class Step(NamedTuple):
    # Both also get the second side of a join or union.
    on_flow: Callable[[Flow, Flow], Flow]
    on_rows: Callable[[list[Row], list[Row]], list[Row]]
    keeps_order: bool = False


def groups_of(rows: list[Row]) -> list[list[Row]]:
    keys = dict.fromkeys(row["k"] for row in rows)
    return [[row for row in rows if row["k"] == key] for key in keys]


def latest(rows: list[Row], _: object) -> list[Row]:
    return [max(group, key=rank) for group in groups_of(rows)]


def unchanged(rows: list[Row], _: object) -> list[Row]:
    return rows


def batches_step(format: str) -> Step:
    return Step(lambda flow, _: flow.map_batches(functions.same, 5, format=format), unchanged, True)


def summary_step(kind_with_null: str, **keywords: str) -> Step:
    def summary(group: list[Row]) -> Row:
        for values in ([row[name] for row in group] for name in group[0]):
            is_inexact = any(type(value) is int and float(value) != value for value in values)
            if is_inexact and None in values and keywords.get("nulls") == "nan":
                raise Refusal("which a float cannot hold")
        present = sum(row["q"] is not None for row in group)
        kind = "int64" if present == len(group) else kind_with_null if present else "none"
        return {"n": sum(row["n"] for row in group), "k": len(group), "q": present, "kind": kind}

    return Step(
        lambda flow, _: flow.key_by("k").map_groups(functions.summary, **keywords),
        lambda rows, _: list(map(summary, groups_of(rows))),
    )


def join_step(how: str) -> Step:
    def on_rows(rows: list[Row], others: list[Row]) -> list[Row]:
        joined = []
        for row in rows:
            partners = [other["n"] for other in others if other["k"] == row["k"]]
            joined += [{**row, "partner": n} for n in partners or [None] * (how == "left")]
        return joined

    def on_flow(flow: Flow, other: Flow) -> Flow:
        return flow.key_by("k").join(other.key_by(functions.key_of), how).map(functions.joined_row)

    return Step(on_flow, on_rows)


STEPS = {
    "map": Step(
        lambda flow, _: flow.map(functions.with_label),
        lambda rows, _: list(map(functions.with_label, rows)),
        True,
    ),
    "filter": Step(
        lambda flow, _: flow.filter(functions.is_kept),
        lambda rows, _: list(filter(functions.is_kept, rows)),
        True,
    ),
    "flat_map": Step(
        lambda flow, _: flow.flat_map(functions.repeated),
        lambda rows, _: [copy for row in rows for copy in functions.repeated(row)],
        True,
    ),
    **{f"map_batches {it}": batches_step(it) for it in ("list", "arrow", "pandas")},
    "cache": Step(lambda flow, _: flow.cache(), unchanged, True),
    "union": Step(
        lambda flow, _: flow.union(flow.filter(functions.is_kept)),
        lambda rows, _: rows + list(filter(functions.is_kept, rows)),
        True,
    ),
    "distinct": Step(
        lambda flow, _: flow.distinct(), lambda rows, _: list({shown(r): r for r in rows}.values())
    ),
    "reduce": Step(
        lambda flow, _: flow.key_by("k").reduce(functions.later).map(functions.second), latest
    ),
    "map_reduce": Step(
        lambda flow, _: flow.map_reduce(functions.Latest).map(functions.second), latest
    ),
    "group": Step(
        lambda flow, _: flow.key_by(["k", "q"]).group().flat_map(functions.second), unchanged
    ),
    "counts": Step(
        lambda flow, _: flow.key_by("k").counts().map(functions.counted_row),
        lambda rows, _: list(map(functions.counted_row, Counter(r["k"] for r in rows).items())),
    ),
    "map_groups": Step(lambda flow, _: flow.key_by("k").map_groups(functions.same), unchanged),
    "map_groups summary": summary_step("Int64"),
    "map_groups nan": summary_step("float64", nulls="nan"),
    "join": join_step("inner"),
    "join left": join_step("left"),
}


def draw(seed: int) -> Case:
    random = Random(seed)
    # Items are the most common source, and have the most ways of their own.
    source = random.choice(["items", "table", *SOURCES])
    columns = random.sample(sorted(COLUMNS), random.choice([0, 1, 3, 6]))
    steps = random.choices(random.sample(sorted(STEPS), 3), k=random.randint(0, 3))
    sink = random.choice(SINKS)
    has_cluster = sink == "submit" or random.random() < 0.3
    return Case(seed, source, tuple(columns), tuple(steps), sink, has_cluster)


def make_tables(case: Case) -> tuple[pa.Table, pa.Table]:
    """Returns the rows of the source, and those of a join's second side."""
    random = Random(case.seed)
    size, nulls = random.choice([0, 1, 7, 7, 30, 30]), random.choice([0, 0.2, 0.2, 0.9])

    def column(name: str, type: pa.DataType, values: list[Any]) -> pa.Array:
        own = Random(f"{case.seed} {name}")
        return pa.array(
            [None if own.random() < nulls else own.choice(values) for _ in range(size)], type
        )

    table = {
        "n": pa.array(range(size), pa.int64()),
        "k": column("k", pa.int8(), [0, 1, 2, 127]),
        "q": column("q", pa.int32(), [3, -5, 2_000_000_000]),
        **{name: column(name, *COLUMNS[name]) for name in case.columns},
    }
    return pa.table(table), pa.table({"n": [1, 2, 3, 4], "k": [1, 1, None, 5]})


def source_of(cluster: vivat.Cluster, kind: str, table: pa.Table, folder: Path) -> Flow:
    if kind == "items":
        return cluster.items(table.to_pylist(), reducers=2)
    if kind == "table":
        return cluster.table(table, reducers=2)
    folder.mkdir()
    for number, part in enumerate([table[: len(table) // 2], table[len(table) // 2 :]]):
        lines = "".join(f"{pickle.dumps(row).hex()}\n" for row in part.to_pylist())
        if kind == "table of files":
            pq.write_table(part, folder / f"{number}.parquet")
        elif kind == "rows":
            (folder / f"{number}.csv").write_text(f"row\n{lines}")
        else:
            (folder / f"{number}.txt").write_text(lines)
    if kind == "table of files":
        return cluster.table(folder, reducers=2)
    if kind == "rows":
        return cluster.rows(folder, format="csv", reducers=2).map(functions.from_record)
    if kind == "files":
        return cluster.files(folder, reducers=2).map(functions.from_line)
    return cluster.blobs(folder, reducers=2).flat_map(functions.from_blob)


def finish(cluster: vivat.Cluster, flow: Flow, sink: str, out: Path) -> tuple[Any, str]:
    """Returns the records that a sink gives, and their schema if they have one."""
    if sink in ("query", "arithmetic"):
        columns = "*" if sink == "query" else "n, q * q + k * k as total"
        table = cluster.sql(f"select {columns} from t", t=flow).arrow()
    elif sink == "parquet":
        table = flow.save(out, sink).arrow()
    elif sink in ("csv", "jsonl"):
        return flow.map(functions.for_text).save(out, sink).records(), ""
    elif sink == "each":
        files = cluster.each(flow.key_by("n").reduce(functions.later), functions.write_file, out)
        return [path.read_text() for path in files.paths()], ""
    elif sink == "submit":
        return flow.submit().values(), ""
    elif sink == "top":
        return flow.top(3, rank), ""
    elif sink == "count":
        return [flow.count()], ""
    else:
        return flow.take(4) if sink == "take" else flow.collect(), ""
    return table.to_pylist(), str(table.schema.types) * bool(len(table))


def with_vivat(case: Case, cluster: vivat.Cluster) -> dict[str, Any]:
    """Returns the `records` as texts and their `schema`, or an `error`."""
    table, others = make_tables(case)
    with TemporaryDirectory() as folder, warnings.catch_warnings():
        warnings.simplefilter("ignore", vivat.Remark)
        # A case draws as a new script does. Jobs that earlier cases have submitted would count.
        random.seed(case.seed)
        randomness._numbers.clear()
        try:
            flow = source_of(cluster, case.source, table, Path(folder, "in"))
            other = cluster.table(others) if case.seed % 2 else cluster.items(others.to_pylist())
            for step in case.steps:
                flow = STEPS[step].on_flow(flow, other)
            flow = flow.map(functions.with_draw) if case.draws_numbers() else flow
            records, schema = finish(cluster, flow, case.sink, Path(folder, "out"))
        except (vivat.VivatError, TypeError) as error:
            return {"error": str(error)}
    draws = [row.pop("draw") for row in records] if case.draws_numbers() else []
    return {"records": list(map(shown, records)), "schema": schema, "draws": draws}


def in_plain_python(case: Case) -> list[str]:
    """Returns the same records. For `take` it returns all of them."""
    rows, others = (table.to_pylist() for table in make_tables(case))
    for step in case.steps:
        rows = STEPS[step].on_rows(rows, others)
    records: list[Any] = rows
    if case.sink == "count":
        records = [len(rows)]
    elif case.sink == "top":
        records = sorted(rows, key=rank, reverse=True)[:3]
    elif case.sink == "each":
        records = list({row["n"]: shown(row) for row in sorted(rows, key=rank)}.values())
    elif case.sink == "arithmetic":
        pairs = [(row["q"], row["k"]) for row in rows]
        totals = [None if None in pair else pair[0] ** 2 + pair[1] ** 2 for pair in pairs]
        records = [{"n": row["n"], "total": total} for row, total in zip(rows, totals)]
    elif case.sink == "jsonl":
        records = list(map(functions.for_text, rows))
    elif case.sink == "csv":
        kept = map(functions.for_text, rows)
        records = [{name: "" if it is None else str(it) for name, it in r.items()} for r in kept]
    return list(map(shown, records))


if __name__ == "__main__":
    print(json.dumps([with_vivat(draw(int(seed)), vivat.Cluster()) for seed in sys.argv[1:]]))
