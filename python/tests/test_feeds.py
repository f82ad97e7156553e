"""What a merge makes of the texts of a feed, where the search of feeds does not look."""

from __future__ import annotations

import json
import subprocess
from pathlib import Path
from typing import Any

import pyarrow
import pytest
from deltalake import DeltaTable, QueryBuilder, write_deltalake
from lake_model import INTO_LAKE
from slow_cases import slow

from vivat._client.command import binary

LOAD = ["--table=feed=feed", "--only-new=feed"]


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


def test_warnings_are_printed_under_quiet_and_only_if_something_may_be_wrong() -> None:
    create(id=[7], v=["9999"])
    merge = ["from 'c.csv'", "--merge-on=id", "--newest-by=v", "-q"]
    Path("c.csv").write_text("id,v\n8,1\n")
    assert write(*merge) == ""
    Path("c.csv").write_text("id,v\n007,10000\n")
    said = write(*merge)
    assert "`007`" in said and "`9999` counts as newer than `10000`" in said


@pytest.mark.parametrize(("old", "new"), [(float("nan"), 5), slow("n/a", "b")])
def test_nan_of_the_table_is_the_oldest_version(old: object, new: object) -> None:
    create(id=[1], u=[1], v=[old])
    write(f"select 1 as id, 1 as u, {new!r} as v", "--merge-on=id", "--newest-by=u,v")
    assert column("v") == [new]


def test_newest_of_two_texts_wins() -> None:
    older = ["Sep 2026", "9/2026", "Sep-2026", "2026-9", "10.11.12", "1-2-10", "10.0.1904"]
    newer = ["Oct 2026", "10/2026", "Oct-2026", "2026-10", "10.11.13", "1-2-11", "10.1.1904"]
    create(id=range(len(older)), v=older)
    for versions in (newer, older):
        rows = ", ".join(map(str, enumerate(versions)))
        write(f"from (values {rows}) t(id, v)", "--merge-on=id", "--newest-by=v")
        assert column("v") == sorted(newer)


def test_positions_of_a_log_that_are_ordered_as_texts_get_a_warning() -> None:
    create(id=[1], v=["0/FFFFFF"])
    said = write("select 1 as id, '0/1000000' as v", "--merge-on=id", "--newest-by=v", "-q")
    assert "`0/FFFFFF` counts as newer than `0/1000000`" in said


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
        assert "`1.1` in the form of their guessed type" in write(query, "--merge-on=k", "-q")
        assert column("k") == ["2026-01-01T10:00:00/1.10", "2026-01-01T10:00:00/2.25"]

    write("select 'other' as k", "--overwrite")
    subprocess.run([binary(), "sql", "restore 'lake' to version 0"], check=True)
    write(query, "--merge-on=k")
    assert len(column("k")) == 2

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
