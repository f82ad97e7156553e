"""Generated SQL gives DuckDB's answers, and its plans grow only with its text."""

from __future__ import annotations

import csv
import io
from collections.abc import Callable, Iterable
from pathlib import Path

import pytest
from slow_cases import slow, with_slow
from sql_command import sql

duckdb = pytest.importorskip("duckdb")

TABLE = "id,v,f,s,d\n1,,-0.0,a,2024-01-01\n2,7,,5,2024-02-01\n3,500,2.5,,\n4,0,3.0,b,2024-03-01\n"
STEP = "case when @ > 9 then @ - 9 else @ + 1 end"


@pytest.fixture(autouse=True)
def _table(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    (tmp_path / "t.csv").write_text(TABLE)
    monkeypatch.chdir(tmp_path)


def texts(rows: Iterable[Iterable[object]]) -> list[list[str]]:
    return sorted(["" if value is None else str(value) for value in row] for row in rows)


def check(query: str, *flags: str) -> None:
    _header, *rows = csv.reader(io.StringIO(sql(query, *flags).stdout))
    witness = duckdb.connect()
    # Only its answers count. Without its optimizer, a filter guards no division.
    witness.sql("pragma disable_optimizer")
    witness.sql("set error_on_division_by_zero = false")
    assert texts(rows) == texts(witness.sql(query).fetchall())


def nest(pattern: str, innermost: str, levels: int) -> str:
    """Puts each level in the place of `@`, and its number in that of `#`."""
    for level in range(levels):
        innermost = pattern.replace("#", str(level)).replace("@", innermost)
    return innermost


def steps(count: int, step: str = STEP) -> str:
    tables = (f"s{n + 1} as (select id, {step} as v from s{n})" for n in range(count))
    query = f"with s0 as (from 't.csv'), {', '.join(tables)} from s{count} where v > 8 and id > 1"
    return query.replace("@", "v")


def aliases(first: str, count: int) -> str:
    later = (f"{STEP.replace('@', f'm{n}')} as m{n + 1}" for n in range(count))
    return f"{first} as m0, {', '.join(later)}"


def high(innermost: str) -> str:
    return nest("coalesce(@ + 1, 0)", innermost, 18)


GROWING: dict[str, Callable[[int], str]] = {
    "coalesce": lambda n: f"select {nest('coalesce(@ + 1, 0)', 'v', n)} r from 't.csv'",
    "steps": steps,
    "top rows": lambda n: steps(n).replace("where v > 8 and id > 1", "order by v limit 2"),
    "sums in steps": lambda n: steps(n, "@ + @"),
    "aliases": lambda n: f"select m{n} from (select {aliases('v', n)} from 't.csv' where m{n} > 0)",
}


@pytest.mark.parametrize("kind", with_slow(GROWING, "top rows", "sums in steps"))
def test_plan_of_twice_the_text_is_about_twice_as_large(kind: str) -> None:
    small, large = (sql(f"explain {GROWING[kind](n)}").stdout.split() for n in (12, 24))
    assert len(large) < 3 * len(small)


def test_nested_calls_give_the_right_values() -> None:
    items = [
        nest("ifnull(@ + 1, 0)", "v", 30),
        nest("coalesce(nullif(id, #), @, 1)", "v", 8),
        nest("nullif(@, # * 3)", "f + 0 * f", 8),
        nest("nullif(@, 7 - #)", "f", 8),
        nest("case when @ between 1 and 9 then v else # end", "v", 8),
        nest("abs(case when id > 1 then @ else # end)", "v", 25),
        nest("replace(@, '#', 'y')", "s", 60),
        high("1"),
    ]
    check(f"select {', '.join(items)} from 't.csv'")


def test_branch_of_a_formula_gets_only_its_rows() -> None:
    failing = high("1000 // v")
    check(f"""select case when v <> 0 then {failing} end,
        coalesce(case when v = 0 then 1 end, {failing}) from 't.csv'""")


@pytest.mark.parametrize(
    "query",
    [
        f"select {high('v')}, sum({high('id')}), {high('count(*)')} from 't.csv' group by 1",
        slow(f"select {high('v')}, count(*) from 't.csv' group by rollup ({high('v')})"),
        slow(f"select id, sum({high('v')}) over (order by {high('id')}) from 't.csv'"),
        slow(f"select a.id from 't.csv' a join 't.csv' b on {high('a.id')} = {high('b.v - 5')}"),
        slow(
            f"select id, (select {high('count(*)')} from 't.csv' where v = a.id + 5) from 't.csv' a"
        ),
        slow(f"select {high('x')} from (select id x from 't.csv' union all select 0.5e0)"),
        slow(steps(12)),
        f"""with a as (select v, v {"+ v " * 20} x from 't.csv'),
            b as (select x {"+ v " * 20} y, 7000 // v q from a) select q from b where y > 0""",
        f"""with a as (select id, id {"+ id " * 20} x from 't.csv'),
            b as materialized (select id, x {"+ id " * 20} y, -id z from a order by id desc limit 3)
            select first(id), max(y), max(z) from b""",
        f"""select *, {aliases("7000 // b.v", 7)} from (select id from 't.csv') a
            join 't.csv' b using (id) where b.v <> 0 and m7 > 20 order by b.id""",
    ],
    ids=[
        "groups",
        "rollup",
        "window",
        "join",
        "lookup",
        "union",
        "steps",
        "guard",
        "order",
        "aliases",
    ],
)
def test_large_expression_works_in_each_clause(query: str) -> None:
    check(query, "--split-size=1KiB")


@pytest.mark.parametrize("item", ["7000 // v", slow("s::int")])
def test_filter_on_a_large_column_guards_an_earlier_step(item: str) -> None:
    query = f"""with a as (select v, v {"+ v " * 20} x, {item} q from 't.csv'),
        b as (select x {"+ v " * 20} y, q from a) select count(*), max(q) from b where y > 0"""
    plain = f"select count(*), max({item}) from 't.csv' where v > 0"
    _header, *rows = csv.reader(io.StringIO(sql(query).stdout))
    assert rows == texts(duckdb.sql(plain).fetchall())


def guarded_steps(count: int, reader: str, first: str) -> str:
    step = "case when v > 9 then v - 1 else v + v end"
    tables = (f"s{n + 1} as (select id, q, {step} as v from s{n})" for n in range(count))
    return f"""with s0 as (select id, v, {first} from 't.csv' group by id, v),
        {", ".join(tables)} select id, q from s{count} {reader}"""


@pytest.mark.parametrize(
    ("count", "reader", "first"),
    [
        (12, "where v > 0", "7000 // v q"),
        slow(9, "where v > (select min(id) from 't.csv') and v <> 3", "7000 // v q"),
        slow(40, "join range(9) r(id) using (id) where v > 0", "max(7000 // v) q"),
    ],
)
def test_filter_guards_the_first_of_many_steps(count: int, reader: str, first: str) -> None:
    rows = sql(guarded_steps(count, reader, first)).stdout.split()
    assert sorted(rows[1:]) == ["2,1000", "3,14"]


def test_steps_that_join_the_last_with_itself_read_their_table_once() -> None:
    step = "select id, a.v + b.v as v from @ a join @ b using (id)"
    tables = (f"s{n + 1} as ({step.replace('@', f's{n}')})" for n in range(20))
    query = f"with s0 as (from 't.csv'), {', '.join(tables)} select v from s20 where id = 2"
    assert sql(query).stdout.split() == ["v", str(7 * 2**20)]
    assert "s0 once for 2 uses" in sql(f"explain {query}").stdout


def test_formula_keeps_overflows_remarks_and_names() -> None:
    ones = " + 1" * 40
    overflow = sql(f"select v + 9223372036854775300{ones} from 't.csv'", code=2)
    assert "overflow" in overflow.stderr
    ran = sql(f"from (select v / 2{ones} from 't.csv')")
    assert ran.stdout.startswith("t.csv.v / Int64(2)" + " + Int64(1)" * 40)
    assert "//" in ran.stderr


def test_wide_summary_has_as_few_aggregates_as_a_narrow_one() -> None:
    columns = ", ".join(f"nullif(range * {n}, 6) c{n}" for n in range(20))
    duckdb.sql(f"select {columns}, 's' || range s from range(100)").write_csv("wide.csv")
    exact = "column_name, min, max, avg::double, count, null_percentage"
    check(f"select {exact} from (summarize 'wide.csv')", "--split-size=1KiB")
    wide, narrow = (sql(f"explain from (summarize '{name}.csv')").stdout for name in ("wide", "t"))
    assert wide.count("avg(") == narrow.count("avg(") > 0


def test_refusal_names_its_limit() -> None:
    for pattern in ("abs(@)", "case when 1 = 2 then 1 else @ end"):
        assert "at most 300" in sql(f"select {nest(pattern, '1', 400)}", code=2).stderr
    assert "20000 terms" in sql(f"select {aliases('sum(v)', 20)} from 't.csv'", code=2).stderr
