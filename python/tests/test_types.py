"""Every type goes through Vivat, and pyarrow, DuckDB and Polars read it back equal."""

from __future__ import annotations

import json
import math
import struct
from datetime import date, datetime, time, timedelta
from decimal import Decimal
from pathlib import Path
from random import Random
from typing import Any

import duckdb
import polars
import pyarrow as pa
import pytest
from typed_files import FORMATS, lines, result, write

ROWS = 24
TEXTS = ["", "007", "NA", 'a,"b"\n', "Köln 🙂", "longer than the twelve bytes of a view"]
DAYS = [date.min, date(1969, 12, 31), date(2024, 2, 29), date.max]
SECONDS = [datetime(1500, 1, 1), datetime(1969, 12, 31, 23, 59, 59), datetime(9999, 12, 30)]
PRICES = [Decimal("-9999.99"), Decimal("0.10")]
FLOATS = [0.5, -0.0, math.inf, -math.inf, math.nan]
# The type in a file, values at its edges, and the type in a result if that is another.
TYPES: list[tuple[Any, list[Any], Any]] = [
    (pa.bool_(), [True, False], None),
    *[
        (pa.type_for_alias(f"int{n}"), [-(2 ** (n - 1)), 2 ** (n - 1) - 1], None)
        for n in (8, 16, 32, 64)
    ],
    *[(pa.type_for_alias(f"uint{n}"), [0, 2**n - 1], None) for n in (8, 16, 32, 64)],
    (pa.float16(), FLOATS, pa.float32()),
    (pa.float32(), [*FLOATS, 0.1], None),
    (pa.float64(), [*FLOATS, 5e-324, 1e308], None),
    *[
        (of(6, 2), PRICES, pa.decimal128(6, 2))
        for of in (pa.decimal32, pa.decimal64, pa.decimal256)
    ],
    (pa.decimal128(38, 2), [*PRICES, Decimal("9" * 36)], None),
    *[(of(), TEXTS, pa.string()) for of in (pa.string, pa.large_string, pa.string_view)],
    (pa.dictionary(pa.int8(), pa.string()), TEXTS, pa.string()),
    *[
        (of(), [b"", b"\xff\0" * 9], pa.binary())
        for of in (pa.binary, pa.large_binary, pa.binary_view)
    ],
    (pa.binary(12), [b"\xff" * 12], None),
    (pa.uuid(), [bytes(range(16)), b"a" * 16], None),
    (pa.date32(), DAYS, None),
    (pa.date64(), DAYS, pa.date32()),
    (pa.time32("s"), [time(0), time(23, 59, 59)], pa.time64("us")),
    (pa.time32("ms"), [1, 86_399_999], None),
    (pa.time64("us"), [time.max], None),
    (pa.time64("ns"), [1_000, 86_399_999_999_000], None),
    (pa.timestamp("s"), SECONDS, pa.timestamp("us")),
    (pa.timestamp("s", "UTC"), SECONDS, pa.timestamp("us", "UTC")),
    (pa.timestamp("ms"), SECONDS, None),
    (pa.timestamp("us", "America/New_York"), [-1, 1_704_117_600_000_001], None),
    (pa.timestamp("ns"), [-1, 2**62 + 1], None),
    (pa.duration("us"), [timedelta(days=-400), timedelta(microseconds=1)], None),
    (pa.null(), [None], None),
]


@pytest.fixture(autouse=True)
def in_own_folder(monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> None:
    monkeypatch.chdir(tmp_path)


def nested(values: pa.Array, random: Random) -> pa.Array:
    """Puts the values into as many lists, structs or maps."""
    mask = pa.array([random.random() < 0.2 for _ in range(ROWS)])
    offsets = [0]
    for is_null in mask.to_pylist():
        offsets.append(min(ROWS, offsets[-1] + (0 if is_null else random.randrange(3))))
    keys = pa.array(map(str, range(ROWS)))
    return random.choice(
        [
            pa.ListArray.from_arrays(offsets, values, mask=mask),
            pa.LargeListArray.from_arrays(offsets, values, mask=mask),
            pa.StructArray.from_arrays([values, keys], ["a", "b"], mask=mask),
            pa.MapArray.from_arrays(offsets, keys, values, mask=mask),
        ]
    )


@pytest.mark.parametrize("seed", range(len(FORMATS)))
def test_every_type_reads_back_equal(seed: int) -> None:
    random, format = Random(seed), FORMATS[seed % len(FORMATS)]
    given, wanted = {"id": pa.array(range(ROWS))}, {"id": pa.array(range(ROWS))}
    for own, edges, written in TYPES:
        # pyarrow itself writes seconds to Parquet as milliseconds, and cannot cut nested views.
        if format == "parquet" and ("[s" in str(own) or "view" in str(own)):
            continue
        values = random.choices([*edges, None], k=ROWS)
        pair = [pa.array(values, own), pa.array(values, written or own)]
        for depth in range(3):
            given[f"{own} {depth}"], wanted[f"{own} {depth}"] = pair
            shape = random.random()
            pair = [nested(column, Random(shape)) for column in pair]
    write("in", given, format, rows=10)
    write("wanted.parquet", wanted)
    result("select * from 'in' order by id")

    readers = [
        lambda path: pa.parquet.read_table(path),
        lambda path: pa.table(duckdb.read_parquet(path)),
        lambda path: polars.read_parquet(path).to_arrow(),
    ]
    for read in readers:
        found, expected = read("out.parquet"), read("wanted.parquet")
        for name in wanted:
            assert found[name].type == expected[name].type, name
            # NaN equals itself only as a text.
            assert repr(found[name].to_pylist()) == repr(expected[name].to_pylist()), name

    as_json = lines("sql", "select * from 'in'", "--output-format=jsonl")
    assert [json.loads(line)["id"] for line in as_json] == list(range(ROWS))
    assert len(lines("sql", "select * from 'in'")) > ROWS


def test_result_has_microseconds_only_where_nothing_is_lost() -> None:
    exact = "2024-01-02 03:04:05.123456789"
    write("t", {"d": [date(2024, 1, 2)], "s": [exact], "t": pa.array([1], pa.timestamp("ns"))})
    units = {
        "d::timestamp + interval '1 hour'": "us",
        "timestamp '2024-01-02 03:04:05.123456'": "us",
        "from_unixtime(7)": "us",
        "to_timestamp(7)": "us",
        "date_trunc('day', t)": "us",
        "max(d::timestamp) over ()": "us",
        "time '03:04:05'": "us",
        "t": "ns",
        "s::timestamp": "ns",
        f"timestamp '{exact}'": "ns",
        "d::timestamp + interval '1 nanosecond'": "ns",
        "case when s = '' then d::timestamp else t end": "ns",
    }
    columns = ", ".join(f"{value} c{number}" for number, value in enumerate(units))
    types = result(f"select {columns} from 't'").schema.types
    assert dict(zip(units, (own.unit for own in types))) == units
    both = result("select d from 't' union all select t from 't' order by 1")
    assert both[0][0].value == 1


def test_infinite_times_intervals_and_uuids_keep_their_meaning() -> None:
    uuid = "5b1f0c7e-1111-4222-8333-444455556666"
    duckdb.sql(
        f"""select 'infinity'::date d, '-infinity'::timestamptz t, ['infinity'::timestamp] l,
        '{uuid}'::uuid u, {{'i': interval '1 month 2 days 3 seconds'}} s"""
    ).write_parquet("t")
    row = f'infinity,-infinity,"[""infinity""]",{uuid}'
    assert lines("sql", "select d, t, l, u from 't'")[1] == row
    assert lines("run", "sort", "t", "-p", "order-by=u", "--sequential")[1].startswith(
        f"{row},1 mons 2 days 3"
    )
    [line] = lines("sql", "select d, l, u from 't'", "--output-format=jsonl")
    assert json.loads(line) == {"d": "infinity", "l": ["infinity"], "u": uuid}
    assert lines("sql", "select l[1]::date from 't'")[1] == "infinity"
    copy = result("select u, s, timestamp '2024-01-01' + s.i due from 't'")
    assert copy["due"].to_pylist() == [datetime(2024, 2, 3, 0, 0, 3)]
    assert copy["u"].type == pa.uuid()


def test_int96_keeps_far_years_and_nanoseconds() -> None:
    for name, year in [("t/1", 2024), ("t/2", 9999)]:
        day = datetime(year, 12, 31)
        columns = {"far": [day], "fine": pa.array([1], pa.timestamp("ns")), "s": [{"l": [day]}]}
        write(name, columns, use_deprecated_int96_timestamps=True, store_schema=False)
    row = '9999-12-31T00:00:00,1970-01-01T00:00:00.000000001,"[""9999-12-31T00:00:00""]"'
    assert lines("sql", "select far, fine, s.l from 't' order by far")[2] == row
    assert lines("run", "sort", "t", "-p", "order-by=far", "--sequential")[2] == row


def test_nan_is_one_value_that_statistics_do_not_hide() -> None:
    [other] = struct.unpack(">d", b"\xff\xf8\0\0\0\0\0\1")
    values = [3.0, math.nan, 3.0, other, 9.0, None]
    columns = {"x": values, "y": pa.array(values, pa.float32()), "s": [{"x": x} for x in values]}
    write("t", columns, rows=2, write_page_index=True)
    counts = {"<> 3": 3, "> 10": 2, "< 4": 2, "= 3": 2, "not in (3, 9)": 2, "= 'NaN'::double": 2}
    asked = [
        (f"(select count(*) from 't' where {column} {test})", str(count))
        for column in ("x", "y", "s.x")
        for test, count in counts.items()
    ]
    asked.append(("(select count(distinct x) from 't')", "3"))
    query = ", ".join(f"{value} c{number}" for number, (value, _) in enumerate(asked))
    assert lines("sql", f"select {query}")[1].split(",") == [count for _, count in asked]


def test_programs_know_stored_texts_and_lists() -> None:
    write("t", {"a": ["1.10", "3.0", "x"], "b": ["1.1", "3.0", "y"], "l": [[10], [], [1, 2]]})
    found = lines("run", "sort", "t", "-p", "where=a == b or length(l) == 2", "-p", "order-by=a")
    assert found[1:] == ["3.0,3.0,[]", 'x,y,"[1,2]"']


def test_keys_of_maps_are_texts_in_json() -> None:
    write("t", {"m": pa.array([[(1, 2)]], pa.map_(pa.int8(), pa.int8()))})
    assert lines("sql", "select m from 't'", "--output-format=jsonl") == ['{"m":{"1":2}}']


def test_repeated_names_get_keys_of_their_own() -> None:
    Path("t.csv").write_text("id,a,a,a_2,,\n1,2,3,4,5,6\n")
    [line] = lines("run", "sort", "t.csv", "-p", "order-by=id", "--output-format=jsonl")
    assert json.loads(line) == {"id": 1, "a": 2, "a_3": 3, "a_2": 4, "": 5, "_2": 6}
