"""What a merge makes of the texts of a feed, where the search of feeds does not look."""

from __future__ import annotations

import json
import subprocess
from base64 import b64encode
from pathlib import Path
from typing import Any

import pyarrow
import pytest
from deltalake import DeltaTable, QueryBuilder, write_deltalake
from lake_model import INTO_LAKE
from slow_cases import slow

from vivat._client.command import binary

LOAD = ["--table=feed=feed", "--only-new=feed"]
PLACEHOLDER = "__debezium_unavailable_value"


@pytest.fixture(autouse=True)
def here(monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> None:
    monkeypatch.chdir(tmp_path)
    Path("feed").mkdir()


def write(query: str, *flags: str, code: int = 0) -> str:
    words = [binary(), "sql", query, *INTO_LAKE, *flags]
    ended = subprocess.run(words, capture_output=True, text=True)
    assert ended.returncode == code, ended.stderr
    return ended.stdout + ended.stderr


def column(name: str) -> list[Any]:
    query = QueryBuilder().register("t", DeltaTable("lake"))
    found = pyarrow.table(query.execute(f'select "{name}" from t order by 1').read_all())
    return list(found[0].to_pylist())


def create(**columns: Any) -> None:
    write_deltalake("lake", pyarrow.table(columns))


@pytest.mark.parametrize(
    "query",
    [
        "select item.code as code from feed, unnest(items) as u(item)",
        slow("select item.code as code from (select unnest(items) as item from feed)"),
        slow("select items[n].code as code from feed, range(1, 3) r(n)"),
        slow(
            "select code from (select item.code as code from feed, unnest(items) as u(item)) "
            "group by rollup (code)"
        ),
        slow(
            "select arg_max(item.code, n) as code "
            "from feed, unnest(items) with ordinality u(item, n) group by n"
        ),
    ],
)
def test_key_within_a_list_keeps_its_spelling(query: str) -> None:
    Path("feed/1.json").write_text('{"items": [{"code": 1.1}, {"code": 1.10}]}\n')
    write(f"from ({query}) where code is not null", *LOAD, "--merge-on=code")
    assert column("code") == ["1.1", "1.10"]


def test_printed_column_keeps_its_type_and_its_value_elsewhere() -> None:
    Path("feed/1.csv").write_text("price\n10.5\n9.25\nNA\n")
    others = "price, price > '9.5' as dear, try_cast(price as int) as whole"
    write(f"select 'p' || price as k, {others} from feed", *LOAD, "--merge-on=k")
    assert column("k") == ["p10.5", "p9.25", "pNA"]
    assert [price and float(price) for price in column("price")] == [9.25, 10.5, None]
    assert (column("dear"), column("whole")) == ([False, True, None], [9, 10, None])


def test_key_that_the_query_orders_is_refused_with_the_cast_that_helps() -> None:
    create(k=["1.10"])
    Path("c.csv").write_text("a,b\n1.1,1.05\n2.25,2\n")
    said = write("select greatest(a, b) as k from 'c.csv'", "--merge-on=k", code=2)
    assert "`cast(b as text)`" in said
    write("select greatest(cast(a as text), cast(b as text)) as k from 'c.csv'", "--merge-on=k")
    assert column("k") == ["1.1", "1.10", "2.25"]


def test_key_from_a_folder_keeps_its_spelling() -> None:
    create(version=["1.50"], n=[0])
    for version in ("1.5", "2.25"):
        Path(f"feed/version={version}").mkdir()
        Path(f"feed/version={version}/1.csv").write_text("n\n1\n")
    write("from feed", *LOAD, "--merge-on=version")
    assert column("version") == ["1.5", "1.50", "2.25"]


@pytest.mark.parametrize("last", ["7.50", slow("9000.50")])
def test_spelling_beyond_the_sample_decides_the_type_of_a_key(last: str) -> None:
    Path("feed/1.csv").write_text("".join(["k\n0.25\n", *(f"{n}.5\n" for n in range(2_999)), last]))
    write("from feed", *LOAD, "--merge-on=k", "--split-size=1KiB")
    assert len(column("k")) == 3_001
    assert isinstance(column("k")[0], str) == (last == "7.50")


@pytest.mark.parametrize(
    ("name", "text"),
    [
        ("1.csv", "id,zip\n2,01067\n"),
        ("1.json", '{"id": 2, "zip": "+1067"}\n'),
        slow("zip=01067/1.csv", "id\n2\n"),
        slow("1.csv", "id,zip\n" + "2,1067\n" * 2_000 + "2,01067.0\n"),
    ],
    ids=["csv", "json", "folder", "beyond the sample"],
)
def test_code_becomes_a_number_only_if_the_query_says_so(name: str, text: str) -> None:
    create(id=[1], zip=[80331])
    Path("feed", name).parent.mkdir(exist_ok=True)
    Path("feed", name).write_text(text)
    code = 1 if name == "1.csv" else 2
    assert "column `zip` has the value" in write("from feed", *LOAD, "--append", "--yes", code=code)
    write(
        "select distinct id, cast(cast(zip as double) as bigint) as zip from feed",
        *LOAD,
        "--append",
        "--yes",
    )
    assert column("zip") == [1067, 80331]


def test_january_follows_december_in_a_column_of_numbers() -> None:
    for month, day in [("12", "31"), ("01", "01")]:
        Path(f"feed/month={month}").mkdir()
        Path(f"feed/month={month}/1.csv").write_text(f"order_day\n{day}\n")
        write("from feed", *LOAD, "--append")
    assert (column("month"), column("order_day")) == ([1, 12], [1, 31])


@pytest.mark.parametrize(
    ("first", "later", "code"), [("42", "0042", 1), ("250.1", "250.10", 2), slow("1200", "12E2", 2)]
)
def test_key_in_another_spelling_replaces_a_row_only_if_its_type_is_named(
    first: str, later: str, code: int
) -> None:
    Path("feed/1.csv").write_text(f"k,n\n{first},1\n")
    write("from feed", *LOAD, "--merge-on=k")
    Path("feed/2.csv").write_text(f"k,n\n{later},2\n")
    assert f"`{later}`" in write("from feed", *LOAD, "--merge-on=k", code=code)
    assert column("n") == [1]
    write("from read(feed, types = {k: 'decimal(18, 1)'})", *LOAD, "--merge-on=k")
    assert column("n") == [2]


def test_whole_float_is_the_key_of_its_integer() -> None:
    create(id=[7, 100_000], n=[1, 1])
    Path("c.csv").write_text("id,n\n7.0,2\n1e+05,2\n")
    write("from 'c.csv'", "--merge-on=id")
    assert column("n") == [2, 2]


@pytest.mark.parametrize("advice", ["types", slow("coalesce")])
def test_file_of_json_without_a_field_erases_nothing_until_the_query_expects_that(
    advice: str,
) -> None:
    flags = [*LOAD, "--merge-on=id", "--delete-where=op = 'D'"]
    query = "select id, upper(name) as name, op from feed"
    rows = [{"id": n, "name": "a", "op": "I"} for n in range(3)]
    Path("feed/1.json").write_text("\n".join(map(json.dumps, rows)))
    write(query, *flags)

    # One file has only deletes, and the other has the field beyond its sample.
    rows = [{"id": n, "op": "I"} for n in range(10, 1_200)]
    Path("feed/2.json").write_text('{"id": 0, "op": "D"}\n')
    Path("feed/3.json").write_text("\n".join(map(json.dumps, [*rows, {"id": 9, "name": None}])))
    write(query, *flags)

    Path("feed/4.json").write_text('{"id": 2, "op": "D"}\n')
    Path("feed/5.json").write_text('{"id": 1, "op": "U"}\n')
    assert "5.json: no record has the field `name`" in write(query, *flags, code=1)
    assert column("name").count("A") == 2
    if advice == "types":
        write("from read(feed, types = {name: 'text'})", *flags)
    else:
        write("select * replace (coalesce(name, null) as name) from feed", *flags)
    assert set(column("name")) == {None}


def test_nested_field_that_a_later_file_of_the_first_run_lacks_is_missed() -> None:
    Path("feed/1.json").write_text('{"after": {"id": 1}, "v": 1}\n')
    Path("feed/2.json").write_text('{"after": {"id": 1, "name": "a"}, "v": 2}\n')
    Path("feed/3.json").write_text('{"after": {"id": 1}, "v": 3}\n')
    flags = [*LOAD, "--merge-on=id", "--newest-by=v"]
    said = write("select after.*, v from feed", *flags, code=1)
    assert "3.json" in said and "`coalesce(after.name, null) as name`" in said
    write("select after.* replace (coalesce(after.name, null) as name), v from feed", *flags)
    assert column("v") == [3]


@pytest.mark.parametrize(("version", "code"), [(1, 0), slow(3, 1)])
def test_file_of_the_first_run_may_lack_a_column_if_it_is_older(version: int, code: int) -> None:
    Path("feed/changes.csv").write_text("id,v,zip\n1,2,N-6400\n")
    Path("feed/full.csv").write_text(f"id,v\n1,{version}\n")
    said = write("from feed", *LOAD, "--merge-on=id", "--newest-by=v", code=code)
    assert "full.csv: it lacks the column `zip`" in said if code else column("zip") == ["N-6400"]


@pytest.mark.parametrize(
    "value",
    [
        f"decode('{b64encode(PLACEHOLDER.encode()).decode()}', 'base64')",
        slow(f"'{PLACEHOLDER.encode().hex()}'"),
        slow(f"{{'{PLACEHOLDER}': '{PLACEHOLDER}'}}"),
        slow(f"map(['{PLACEHOLDER}'], ['{PLACEHOLDER}'])"),
        slow(str([float(byte) for byte in PLACEHOLDER.encode()])),
        slow(f"'{list(PLACEHOLDER.encode())}'"),
    ],
    ids=["bytes", "hex", "struct", "map", "decimals", "array as text"],
)
def test_placeholder_is_refused_also_after_a_conversion(value: str) -> None:
    said = write(f"select 7 as id, {value} as note", "--merge-on=id", code=2)
    assert "id = 7, `note` is" in said and "replica identity full" in said


def test_text_that_mentions_the_placeholder_is_a_value() -> None:
    write(f"select 1 as id, '[why {PLACEHOLDER}?]' as note", "--merge-on=id")
    assert column("note") == [f"[why {PLACEHOLDER}?]"]


def test_first_snapshot_beats_no_change_even_if_its_file_is_read_last() -> None:
    Path("feed/changes.csv").write_text("id,city,lsn,op\n1,Molde,90,u\n")
    Path("feed/snapshot.csv").write_text("id,city,lsn,op\n1,Oslo,100,r\n2,Voss,100,r\n")
    flags = [*LOAD, "--merge-on=id", "--newest-by=lsn"]
    write("from feed", *flags)
    assert column("city") == ["Molde", "Voss"]
    Path("feed/again.csv").write_text("id,city,lsn,op\n1,Oslo,100,r\n")
    write("from feed", *flags)
    assert column("city") == ["Molde", "Voss"]


@pytest.mark.parametrize(("old", "new"), [(float("nan"), 5), slow("n/a", "b")])
def test_nan_of_the_table_is_the_oldest_version(old: object, new: object) -> None:
    create(id=[1], u=[1], v=[old])
    write(f"select 1 as id, 1 as u, {new!r} as v", "--merge-on=id", "--newest-by=u,v")
    assert column("v") == [new]


def test_newest_of_two_texts_wins() -> None:
    older = ["Sep 2026", "9/2026", "Sep-2026", "2026-9", "10.11.12", "1-2-10", "10.0.1904", "9"]
    newer = ["Oct 2026", "10/2026", "Oct-2026", "2026-10", "10.11.13", "1-2-11", "10.1.1904", "10"]
    create(id=range(len(older)), v=older)
    for versions in (newer, older):
        rows = ", ".join(map(str, enumerate(versions)))
        write(f"from (values {rows}) t(id, v)", "--merge-on=id", "--newest-by=v")
        assert column("v") == sorted(newer)


def test_month_with_two_digits_is_refused() -> None:
    create(id=[1], v=["Sep-26"])
    said = write("select 1 as id, 'Oct-26' as v", "--merge-on=id", "--newest-by=v", code=2)
    assert "strptime(v, '%b-%y')" in said


def pretend_release(release: str, version: int) -> None:
    """Makes a commit look like one of a release that recorded no spellings."""
    commit = Path(f"lake/_delta_log/{version:020}.json")
    first, rest = commit.read_text().split("\n", 1)
    info = json.loads(first)["commitInfo"] | {"engineInfo": f"Vivat/{release}"}
    info.pop("vivatPrintedColumns", None)
    commit.write_text(json.dumps({"commitInfo": info}) + "\n" + rest)


@pytest.mark.parametrize("release", [None, "0.6.0"])
def test_merge_prints_a_key_as_the_job_that_has_filled_its_table(release: str | None) -> None:
    Path("feed/1.csv").write_text("t,code\n2026-01-01 10:00:00,1.1\n2026-01-01 10:00:00,2.25\n")
    query = "select t || '/' || code as k from 'feed'"
    write(query)
    if release:
        pretend_release(release, 0)
    for _ in range(2):
        assert "`cast(code as decimal(18,2))`" in write(query, "--merge-on=k", code=2)
        write(query.replace("code", "cast(code as decimal(18,2))"), "--merge-on=k")
        assert column("k") == ["2026-01-01T10:00:00/1.10", "2026-01-01T10:00:00/2.25"]

    write("select 'other' as k", "--overwrite")
    subprocess.run([binary(), "sql", "restore 'lake' to version 0"], check=True)
    assert "an earlier job has printed" in write(query, "--merge-on=k", code=2)

    write("select 'other' as k", "--overwrite")
    write(query, "--merge-on=k")
    assert column("k") == ["2026-01-01 10:00:00/1.1", "2026-01-01 10:00:00/2.25", "other"]


def test_one_commit_of_an_older_release_does_not_change_the_spelling_of_keys() -> None:
    Path("feed/1.csv").write_text("code\n1.1\n2.25\n")
    query = "select 'a' || code as k from 'feed'"
    write(query, "--merge-on=k")
    write("select 'b' as k", "--append")
    pretend_release("0.6.0", 1)
    write(query, "--merge-on=k")
    assert column("k") == ["a1.1", "a2.25", "b"]


def test_cast_to_text_changes_no_other_part_of_a_plain_write() -> None:
    Path("c.csv").write_text("p\n1.1\n1.10\nNA\n")
    write("select cast(p as text) as t, count(*) as n from 'c.csv' where p is not null group by p")
    assert (column("t"), column("n")) == (["1.10"], [2])


def test_key_keeps_its_spelling_behind_lists_and_is_refused_behind_json() -> None:
    Path("c.csv").write_text("code\n1.1\n1.10\n")
    said = write("select md5(to_json({'c': code})) as k from 'c.csv'", "--merge-on=k", code=2)
    assert "`cast(code as text)`" in said
    write("select list_reverse([code])[1] as k from 'c.csv'", "--merge-on=k")
    assert column("k") == ["1.1", "1.10"]


def test_advice_for_a_null_key_keeps_the_deletes() -> None:
    create(id=[1, 2], op=["I", "I"])
    Path("c.csv").write_text("id,old,op\n,,X\n,1,D\n3,,I\n")
    flags = ["--merge-on=id", "--delete-where=op = 'D'"]
    condition = "where id is not null or (op = 'D')"
    assert condition in write("select id, op from 'c.csv'", *flags, code=2)
    said = write(f"select id, op from 'c.csv' {condition}", *flags, code=2)
    assert "coalesce(" in said and "is not null" not in said


def test_load_takes_the_options_of_read_csv_but_only_one_set_of_them() -> None:
    Path("feed/1.csv").write_text("1.1|03/04/2026\n1.10|-\n")
    options = "names = ['v', 'day'], types = {v: 'text'}, nullstr = '-', dateformat = '%d/%m/%Y'"
    table = f"read_csv(FEED, header = false, sep = '|', {options})"
    assert "in two ways" in write(f"from {table} union all from feed", *LOAD, "--append", code=2)
    write(f"select feed.v, month(day) as month from {table}", *LOAD, "--append")
    assert (column("v"), column("month")) == (["1.1", "1.10"], [4, None])


def test_file_may_lack_a_typed_column_only_if_that_tells_the_deletes() -> None:
    query = "from read(feed, types = {op: 'text', zip: 'text'})"
    flags = [*LOAD, "--merge-on=id", "--delete-where=op = 'D'"]
    Path("feed/1.csv").write_text("op,id,zip\nI,1,0150\n")
    write(query, *flags)
    Path("feed/2.csv").write_text("id,zip\n2,5003\n")
    write(query, *flags)
    Path("feed/3.csv").write_text("op,id\nU,1\n")
    assert "lacks the column `zip`" in write(query, *flags, code=1)


def test_any_query_passes_over_tombstones_but_not_over_broken_lines() -> None:
    Path("feed/1.json").write_text('null\n{"id": 1}\nnull\nnull\n')
    words = [binary(), "sql", "from 'feed'", "--skip-bad-records=1"]
    ended = subprocess.run(words, capture_output=True, text=True)
    assert ended.stdout == "id\n1\n"
    Path("feed/2.json").write_text('nul\n{"id": 2}\n')
    assert subprocess.run(words, capture_output=True).returncode == 1


def test_table_with_a_change_feed_gets_no_reserved_column() -> None:
    properties = {"delta.enableChangeDataFeed": "true"}
    write_deltalake("lake", pyarrow.table({"id": [1]}), configuration=properties)
    flags = ["--append", "--add-columns"]
    assert "`_Change_Type`" in write("select 2 as id, 'x' as _Change_Type", *flags, code=4)
    write("select 2 as id, 'x' as change", *flags)
    assert pyarrow.table(DeltaTable("lake").load_cdf().read_all()).num_rows == 2
