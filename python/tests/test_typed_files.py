"""Several typed files are one table, or the message says why not."""

from __future__ import annotations

from datetime import date, datetime, timezone
from decimal import Decimal
from pathlib import Path
from typing import Any

import polars
import pyarrow as pa
import pytest
from pyarrow import orc
from slow_cases import slow
from typed_files import FORMATS, lines, refusal, result, write

NOON = datetime(2024, 1, 1, 12)
UTC_NOON = NOON.replace(tzinfo=timezone.utc)
NEW_YORK = pa.timestamp("ms", "America/New_York")
# A value in each of two files, and both in the table.
UNITED: list[tuple[Any, Any, list[Any]]] = [
    (pa.scalar(-1, pa.int8()), pa.scalar(255, pa.uint8()), [-1, 255]),
    (-1, pa.scalar(2**64 - 1, pa.uint64()), [-1, 2**64 - 1]),
    (2**60, pa.scalar(0.5, pa.float32()), [2**60, 0.5]),
    (2**63 - 1, Decimal("0.25"), [2**63 - 1, Decimal("0.25")]),
    (Decimal("9" * 38), Decimal("0.001"), [Decimal("9" * 38), Decimal("0.001")]),
    (pa.scalar(Decimal("0.1"), pa.decimal128(38, 18)), 0.5, [0.1, 0.5]),
    (None, {"a": "007"}, [None, {"a": "007"}]),
    ("a", pa.scalar("b", pa.large_string()), ["a", "b"]),
    ("a", b"\xff", [b"a", b"\xff"]),
    (NOON, pa.scalar(UTC_NOON, NEW_YORK), [UTC_NOON, UTC_NOON]),
    (date.max, NOON, [datetime(9999, 12, 31), NOON]),
    ({"a": 1, "b": 2}, {"c": 3, "A": 0.5}, [dict(a=1, b=2, c=None), dict(a=0.5, b=None, c=3)]),
    ({"a": 1}, {"b": 2}, [dict(a=1, b=None), dict(a=None, b=2)]),
    ({"A": 1}, {"a": 2, "A": 3}, [dict(A=1, a=None), dict(A=3, a=2)]),
    (pa.scalar([1], pa.list_(pa.int8(), 1)), [0.5, 2], [[1], [0.5, 2]]),
]
REFUSED = [
    (12, "007"),
    (True, 1),
    (date.max, "soon"),
    ([1], {"a": 1}),
    (2**53 + 1, 0.5),
    (0.5, Decimal("0.12345678901234567891")),
    (datetime.max, pa.scalar(1, pa.timestamp("ns"))),
]


@pytest.fixture(autouse=True)
def in_own_folder(monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> None:
    monkeypatch.chdir(tmp_path)


@pytest.mark.parametrize("format", FORMATS[:2])
def test_types_widen_without_loss_at_every_depth(format: str) -> None:
    for side, spell in enumerate([str.lower, str.upper]):
        columns = {}
        for number, case in enumerate(UNITED):
            own = pa.array([case[side]])
            columns[spell(f"c{number}")] = own
            columns[f"s{number}"] = pa.StructArray.from_arrays([own], [spell("f")])
            columns[f"l{number}"] = pa.ListArray.from_arrays([0, 1], own)
            columns[f"m{number}"] = pa.MapArray.from_arrays([0, 1], ["k"], own)
        write(f"t/{side}", columns, format)

    fields = ", ".join(f"s{number}.f f{number}" for number in range(len(UNITED)))
    found = {
        **result("select * from 't'").to_pydict(),
        **result(f"select {fields} from 't'").to_pydict(),
    }
    for number, (_, _, both) in enumerate(UNITED):
        assert found[f"c{number}"] == found[f"f{number}"] == both
        assert found[f"s{number}"] == [{"f": value} for value in both]
        assert found[f"l{number}"] == [[value] for value in both]
        assert found[f"m{number}"] == [[("k", value)] for value in both]


@pytest.mark.parametrize("format", [FORMATS[0], slow(FORMATS[1])])
@pytest.mark.parametrize("pair", REFUSED)
def test_refusal_names_the_field_and_both_files(pair: tuple[Any, Any], format: str) -> None:
    for side, value in enumerate(pair):
        write(
            f"t/{side}",
            {"id": [side], "s": pa.StructArray.from_arrays([pa.array([value])], ["f"])},
            format,
        )
    for words in [("sql", "select s.f from 't'"), ("run", "sort", "t", "-p", "order-by=id")]:
        said = refusal(*words)
        assert all(part in said for part in ["`s.f`", "t/0", "t/1"]), said


@pytest.mark.parametrize("format", ["parquet", "stream"])
def test_dictionaries_together_may_outgrow_their_keys(format: str) -> None:
    narrow = pa.dictionary(pa.int8(), pa.string())
    chunks = [pa.array([f"{chunk}-{n}" for n in range(100)], narrow) for chunk in range(3)]
    write("t", {"k": pa.chunked_array(chunks)}, format, rows=100)
    assert len(result("select k, count(*) from 't' group by k")) == 300


@pytest.mark.parametrize(("format", "compression"), [("file", "lz4"), ("stream", "zstd")])
def test_each_row_of_arrow_is_read_once_however_it_is_cut(format: str, compression: str) -> None:
    keys = pa.array(["a", "b"] * 15_000).dictionary_encode()
    write("t", {"n": range(30_000), "k": keys}, format, rows=9_000, compression=compression)
    sums = ["a,224985000,0", "b,225000000,1"]
    query = "select k, sum(n), min(n) from 't' group by k order by k"
    assert lines("sql", query, "--split-size=16KiB")[1:] == sums
    assert lines("sql", "select count(*) from 't'")[1] == "30000"
    group = ["run", "group-by", "t", "-p", "key=k", "-p", "aggregate=sum(n), first(n)"]
    for as_text in [[], ["--skip-bad-records=1"]]:
        assert sorted(lines(*group, "--split-size=64KiB", *as_text)[1:]) == sums

    Path("t").write_bytes(Path("t").read_bytes()[:-100])
    assert "the Arrow file cannot be read" in refusal("sql", query)


def test_arrow_of_polars_is_read() -> None:
    frame = polars.DataFrame({"k": polars.Series(["a"], dtype=polars.Categorical), "l": [["b"]]})
    for save in (frame.write_ipc, frame.write_ipc_stream):
        save("t")
        assert result("select * from 't'").to_pylist() == frame.to_dicts()


def test_orc_is_refused_by_name() -> None:
    for compression in ["uncompressed", "zlib", "snappy", "zstd"]:
        orc.write_table(pa.table({"n": range(1000)}), "t", compression=compression)
        assert "an ORC file" in refusal("sql", "select * from 't'")
    Path("t").write_text("ORCID,n\nx,1\n")
    assert lines("sql", "select n from 't'") == ["n", "1"]
