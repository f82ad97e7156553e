"""A function gives on workers what it gives in a loop."""

from __future__ import annotations

import csv
import gzip
import json
import random
from collections import Counter
from datetime import date
from operator import itemgetter
from pathlib import Path
from typing import Any

import duckdb
import numpy
import pandas
import pyarrow
import pytest
from pyarrow import parquet
from slow_cases import slow

import vivat
from vivat._client.queries import names_table
from vivat._records.arrow import table_of
from vivat.batches import Batches, Batching


@pytest.fixture(autouse=True)
def here(monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> None:
    (tmp_path / "here/in").mkdir(parents=True)
    monkeypatch.chdir(tmp_path / "here")


def write_inputs(*files: list[Any]) -> vivat.Flow[Any]:
    for number, rows in enumerate(files):
        Path(f"in/{number}.txt").write_text("".join(f"{json.dumps(row)}\n" for row in rows))
    return vivat.files("in/*.txt").map(json.loads)


def random_rows(dice: random.Random) -> list[dict[str, Any]]:
    """Returns the rows of one file. Its types and its order of keys are its own."""
    makers = {
        "number": dice.choice([lambda: dice.randrange(9), dice.random, lambda: None]),
        "large": dice.choice([lambda: dice.randrange(2**62), lambda: None]),
        "text": dice.choice([lambda: dice.choice(["", "NA", 'a,"\n', "é"]), lambda: None]),
        "list": dice.choice([list, lambda: [1, None], lambda: [0.25]]),
        "key": lambda: dice.randrange(3),
    }
    names = dice.sample(sorted(makers), len(makers))
    return [{name: makers[name]() for name in names} for _ in range(dice.randint(1, 4))]


# The gate has the search over flows in its place.
@pytest.mark.slow
@pytest.mark.parametrize("seed", range(8))
def test_random_flow_equals_a_loop_and_reads_back_equal(seed: int) -> None:
    def dated(row: Any) -> Any:
        return {**row, "day": date(2026, 1, 1 + row["key"]) if row["key"] else None}

    def doubled(row: Any) -> Any:
        return [row] * (1 + row["key"] % 2)

    def yielding(batch: Any) -> Any:
        yield from (row for row in batch)

    operations = [
        (lambda flow: flow.map(dated), lambda rows: map(dated, rows)),
        (lambda flow: flow.flat_map(doubled), lambda rows: (y for x in rows for y in doubled(x))),
        (lambda flow: flow.filter(itemgetter("key")), lambda rows: filter(itemgetter("key"), rows)),
        (lambda flow: flow.map_batches(yielding, 2), lambda rows: rows),
    ]
    dice = random.Random(seed)
    files = [random_rows(dice) for _ in range(4)]
    rows = [row for file in files for row in file]
    flow = [write_inputs(*files), vivat.items(rows)][seed % 2]
    for on_workers, in_loop in dice.choices(operations, k=3):
        flow, rows = on_workers(flow), list(in_loop(rows))
    if seed % 4 < 2:
        assert flow.collect(divide=seed < 4) == rows
    else:
        counts = flow.key_by(itemgetter("key")).counts().collect()
        assert dict(counts) == Counter(row["key"] for row in rows)
    saved = flow.save("out", "parquet")
    assert len({str(parquet.read_schema(file)) for file in Path("out").glob("*.parquet")}) == 1
    assert saved.records() == parquet.read_table("out").to_pylist() == rows
    read = duckdb.sql("select * from 'out/*.parquet'")
    assert [dict(zip(read.columns, values)) for values in read.fetchall()] == rows


@pytest.mark.parametrize("place", ["out", slow("vivat://one-schema")])
def test_one_schema_costs_no_second_call_also_after_reuse(
    cluster: vivat.Cluster, place: str
) -> None:
    def save(*values: Any) -> Any:
        def row(value: Any) -> Any:
            vivat.count("calls")
            return {"share": value}

        saved = cluster.items(values).map(row).save(place, "parquet", reuse=True)
        assert saved.records() == [{"share": value} for value in values]
        types = {str(table.schema.types[0]) for table in saved._tables()}
        return saved.job["counters"].get("python.calls", 0), types

    assert save(2, None, 2) == (3, {"int64"})
    assert save(0.75, 2, None, 2) == (1, {"double"})
    assert save(2, None, 2, 0.75) == (0, {"double"})
    with pytest.raises(vivat.JobFailed, match=r"not one table.*share"):
        save(2, "text")
    with pytest.raises(vivat.JobFailed, match=r"not one table.*share"):
        save(2**60 + 1, 0.5)
    if "://" in place:
        cluster.remove("one-schema")


@pytest.mark.parametrize("format", ["csv", slow("csv.zst")])
def test_csv_files_get_one_header(format: str) -> None:
    flow = write_inputs([{"id": 1, "town": "a\nb"}], [], [{"town": "Rome", "id": 2, "more": "x"}])
    flow.save("out", format).save("one.csv")
    with open("one.csv", newline="") as file:
        assert list(csv.reader(file)) == [
            ["id", "town", "more"],
            ["1", "a\nb", ""],
            ["2", "Rome", "x"],
        ]


def test_failed_item_is_named_and_alone_runs_again() -> None:
    flow = vivat.items([4, 0, 2]).map(lambda number: {"share": 8 / number})
    for reused in (0, 2):
        with pytest.warns(vivat.InputsFailed):
            saved = flow.save("out.jsonl", reuse=True, keep_going=True)
        assert saved.records() == [{"share": 2}, {"share": 4}]
        assert [failure["items"] for failure in saved.failures] == [[0]]
        assert saved.job["counters"]["task.inputs.reused"] == reused


def test_suffix_of_one_file_chooses_its_format() -> None:
    result = vivat.sql("select 1 as n, 'a,b' as s, '007' as code")
    for name in ("r.csv", "r.tsv", "r.jsonl.gz", "r.csv.zst", "r.parquet"):
        result.save(name)
        assert duckdb.sql(f"from '{name}'").fetchall() == [(1, "a,b", "007")], name
    assert json.loads(gzip.decompress(Path("r.jsonl.gz").read_bytes()))["n"] == 1
    with pytest.raises(vivat.UsageError, match=r"cannot write r\.xlsx"):
        result.save("r.xlsx")
    vivat.items([1, 2]).save("parts.parquet").save("one.parquet")
    assert parquet.read_table("one.parquet").to_pydict() == {"value": [1, 2]}


def test_query_is_written_by_its_own_method_and_keywords_stay_tables() -> None:
    frame = pandas.DataFrame({"a": [1, 2, 2, 4]})
    frame = frame[[True, False, True, True]]
    with pytest.raises(vivat.UsageError, match="write_sql"):
        vivat.sql("select 1, 2 as output", output="x")
    assert vivat.sql("select * from output", output=frame).records() == frame.to_dict("records")
    saved = vivat.write_sql("select * from t", "x", "csv", tables={"t": frame.set_index("a")})
    assert duckdb.sql("from 'x/*.csv'").fetchall() == [(1,), (2,), (4,)]
    assert saved.records() == [{"a": "1"}, {"a": "2"}, {"a": "4"}]
    for query in ('from a, "output"', "from a join (OUTPUT) using (x)", "from (select 1), output"):
        assert names_table(query, "output"), query
    for query in (
        "select a, output from t",
        "from 'output' -- from output",
        "from t order by output",
    ):
        assert not names_table(query, "output"), query


def test_labels_without_a_name_are_the_column_index_in_queries_as_in_flows() -> None:
    frame = pandas.DataFrame({"a": [1, 2]}, index=["x", "y"])
    for table in (frame, frame.set_index("a", append=True), frame.assign(index=0)):
        assert vivat.sql("select * from t", t=table).records() == table_of(table).to_pylist()


def batched(function: Any, format: str, **columns: Any) -> list[Any]:
    return list(Batching(function, None, format)(Batches([pyarrow.record_batch(columns)])))


@pytest.mark.parametrize("format", ["numpy", "pandas"])
def test_large_integers_beside_nulls_stay_at_any_depth(format: str) -> None:
    large = 2**60 + 1
    columns = {
        "list": [[large, None], [7, 8]],
        "struct": [{"a": large}, {"a": None}],
        "deep": [[{"a": [large]}], [{"a": [None]}]],
    }
    assert batched(lambda batch: batch, format, **columns) == pyarrow.table(columns).to_pylist()


def test_single_values_of_a_batch_hold_for_every_row_as_in_pandas() -> None:
    made = {"x": [1, 2], "lang": "en", "raw": b"ab", "none": None, "mean": numpy.float32(0.5)}
    assert batched(lambda _: made, "list", n=[1]) == pandas.DataFrame(made).to_dict("records")
    for wrong in ({"lang": "en"}, {"x": [1], "lang": [1, 2]}, {"lang": {"a", "b"}}):
        with pytest.raises((TypeError, ValueError), match="lang"):
            batched(lambda _, wrong=wrong: wrong, "list", n=[1])


def test_generator_yields_batches_or_records_or_is_refused() -> None:
    def rows(format: str, function: Any) -> list[Any]:
        return batched(lambda batch: (it for it in function(batch)), format, n=[1, 2, 3])

    same = [{"n": 1}, {"n": 2}, {"n": 3}]
    for format in ("arrow", "pandas"):
        assert rows(format, lambda batch: [batch[:1], batch[1:]]) == same
    assert rows("list", lambda batch: batch) == same
    assert rows("list", lambda batch: [{"n": [0, 0, 0]} for _ in batch]) == [{"n": [0] * 3}] * 3
    with pytest.raises(TypeError, match="may be a record or a batch"):
        rows("numpy", lambda batch: [{"n": batch["n"][:2]}, {"n": batch["n"][2:]}])


@pytest.mark.parametrize("size", [1, 2, 3, 4])
def test_generator_means_the_same_for_batches_of_any_size(size: int) -> None:
    def rows(function: Any, records: list[Any], format: str = "list") -> list[Any]:
        return list(Batching(function, size, format)(records))

    def vectors(batch: Any) -> Any:
        for number in batch:
            if number > 2:
                yield {"vec": numpy.arange(4.0)}

    def words(batch: Any) -> Any:
        while batch:
            if line := batch.pop(0):
                yield line.split()

    def delegating(batch: Any) -> Any:
        yield from words(batch)

    def columns(batch: Any) -> Any:
        yield {"n": batch["n"] * 2}

    assert [row["vec"].tolist() for row in rows(vectors, [1, 2, 3])] == [[0, 1, 2, 3]]
    assert rows(words, ["a b", ""]) == rows(delegating, ["a b", ""]) == [["a", "b"]]
    assert rows(columns, [{"n": 1}] * 3, "numpy") == [{"n": 2}] * 3
    for make in (
        lambda batch: batch,
        lambda batch: {"x": [2 * number for number in batch]},
        lambda batch: {"x": [number for number in batch if number > 1], "lang": "en"},
        lambda batch: {"x": numpy.array(batch), "lang": "en"},
    ):

        def once(batch: Any, make: Any = make) -> Any:
            yield make(batch)

        with pytest.raises(TypeError, match=r"may be a record or a batch.*`return`"):
            rows(once, [1, 2, 3])
