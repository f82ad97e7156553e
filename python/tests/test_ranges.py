"""Joins by inequalities search an index, and give DuckDB's answers."""

from __future__ import annotations

import re

import pytest
from slow_cases import slow
from witnessed_tables import IN_STAGES, Tables

duckdb = pytest.importorskip("duckdb")

ALWAYS = "range-index=always"
# Intervals from `n` to `m` are skewed, and some are reversed, open or very long.
ROWS = """select id, n, m, n::int small, (n + 50)::ubigint + 18446744073709550000::ubigint huge,
        n + 9007199254740992 big, (n / 4)::decimal(15, 2) d, (m / 4)::decimal(30, 3) e,
        case id % 23 when 0 then 'nan'::double when 1 then 'inf' when 2 then '-inf'
            when 3 then '-0' when 4 then 0 else n / 10 end f,
        (n / 10)::float single, date '2024-02-01' + n::int as day,
        timestamp '2024-02-01' + n * interval 20 second t, 'é' || n s,
        'more than fifteen bytes ' || n long
    from (select id, case when id % 17 = 0 then null when id % 5 = 0 then 7
                else id * {step} % 101 - 50 end n,
            case id % 13 when 0 then null when 1 then 1000000 else n + id % 9 - 2 end m
        from range({rows}) r(id))"""
# Each condition has the number of its bounds.
CONDITIONS = {
    "a.n between b.n and b.m": 2,
    "a.n >= b.n and (a.n < b.m or b.m is null)": 2,
    "(b.n is null or a.n > b.n) and (a.n <= b.m or a.id = 17)": 2,
    "a.n < b.m and b.n < a.m and (a.id + b.id) % 7 = 0": 2,
    "a.huge < b.huge": 1,
    "a.d >= b.d and a.d < b.e": 2,
    "a.f >= b.f and a.f <= b.f + 0.3": 2,
    "a.f > b.f": 1,
    "a.day between b.day - 5 and b.day + 5 and a.id < b.id": 3,
    "a.t > b.t and a.t <= b.t + interval 1 minute": 2,
    "a.s < b.s and a.long >= b.long || '0'": 2,
    "a.s > b.s and a.long > b.long": 2,
    "abs(a.small - b.n) <= b.id % 3": 2,
    "abs(a.big - b.big) <= 1": 2,
    "abs(a.d - b.e) < 0.5001": 2,
    "abs(a.f - b.f) <= 0.3": 2,
    "a.f - b.f >= 0.1": 1,
    "abs(a.single - b.single) <= 0.3::float": 2,
    "a.day - b.day between 0 and 3": 2,
    "a.t - b.t between interval 0 minute and interval 1 minute": 2,
    "abs(epoch(a.t - b.t)) / 60 <= 1": 2,
    "abs(a.n - b.n) + abs(a.m - b.m) < 6 and a.id > b.id": 4,
    "abs(a.n - b.n) > 90 and a.id > b.id": 1,
}
PAIRS = "count(*), count(a.id), count(b.id), sum(a.id * 1000 + b.id * a.id)"
SINGLES = "count(*), sum(id), min(id), max(id)"
KINDS = [
    *(f"{PAIRS} from a {kind} join b on {{}}" for kind in ("left", "right", "full")),
    *(
        f"{SINGLES} from {outer} where {test} (from {inner} where {{}})"
        for outer, inner in ("ab", "ba")
        for test in ("exists", "not exists", "id = 0 or exists")
    ),
]


@pytest.fixture(scope="module")
def tables(tmp_path_factory: pytest.TempPathFactory) -> Tables:
    folder = tmp_path_factory.mktemp("ranges")
    for name, rows, step in (("a", 300, 37), ("b", 90, 11)):
        duckdb.sql(ROWS.format(rows=rows, step=step)).write_parquet(f"{folder}/{name}.parquet")
    return Tables(folder)


def united(selections: list[str]) -> str:
    """Makes one query of many, because a command takes longer to start than these to run."""
    return " union all ".join(f"select {number}, {text}" for number, text in enumerate(selections))


@pytest.mark.parametrize("step", [3, slow(1)])
def test_each_form_of_a_range_has_its_bounds_and_loses_no_pair(tables: Tables, step: int) -> None:
    conditions = dict(list(CONDITIONS.items())[::step])
    query = united([f"{PAIRS} from a join b on {condition}" for condition in conditions])
    assert tables.rows(query, "") == tables.expected(query)

    bounds = re.findall(r"RangeJoinExec.* bounds=(\d)", tables.run(f"explain {query}", ""))
    assert list(zip(conditions, map(int, bounds))) == list(conditions.items())


@pytest.mark.parametrize(("number", "flags"), [(2, []), slow(3, [IN_STAGES])])
def test_each_kind_of_join_keeps_its_rows(tables: Tables, number: int, flags: list[str]) -> None:
    query = united([kind.format(list(CONDITIONS)[number]) for kind in KINDS])
    assert tables.rows(query, "", *flags) == tables.expected(query)
    assert tables.run(f"explain {query}", "", *flags).count("RangeJoinExec") == len(KINDS)


@pytest.mark.parametrize("rules", [slow(""), ALWAYS])
def test_intervals_may_come_from_any_table(tables: Tables, rules: str) -> None:
    sources = [
        "values (1, 0, 10), (2, 10, null), (3, 5, -5)",
        "select i, i * 3, i * 3 + 3 from range(9000) r(i)",
        "select id, n, lead(n) over (order by n, id) from b",
        "select id, n, m from a union all select id, m, n from b",
        "select id, n, m from b where id % 2 = 2",
    ]
    condition = "a.n >= b.n and a.n < b.m"
    query = united(
        [f"{PAIRS} from a full join ({rows}) b(id, n, m) on {condition}" for rows in sources]
    )
    assert tables.rows(query, rules) == tables.expected(query)


@pytest.mark.parametrize("flags", [slow([]), [IN_STAGES]])
def test_join_with_equalities_keeps_its_rows(tables: Tables, flags: list[str]) -> None:
    condition = "a.m % 2 = b.m % 2 and left(a.s, 2) = left(b.s, 2) and a.d between b.d and b.e"
    # The cast fails only in rows that have no partner.
    guarded = "a.id % 2 = b.id * 0 and (case when a.id % 2 = 0 then '3' else a.s end)::int < b.n"
    query = united([*(kind.format(condition) for kind in KINDS), KINDS[0].format(guarded)])
    expected = tables.expected(query.replace("else a.s", ""))
    assert tables.rows(query, ALWAYS, *flags) == expected


def test_join_with_an_equality_gets_an_index_only_if_its_keys_repeat(tables: Tables) -> None:
    query = "explain analyze select count(*) from a join b on {} and a.n between b.n and b.m"
    assert "indexed_rows=90" in tables.run(query.format("a.id % 2 = b.id % 2"), "")
    assert "indexed_rows" not in tables.run(query.format("a.id = b.id"), "")


def test_small_range_is_the_side_that_all_tasks_read(tables: Tables) -> None:
    query = "explain select count(i) from a left join range(20) r(i) on n between i and i + 1"
    plan = tables.run(query, ALWAYS)
    assert "RangeJoinExec: bounds=2, else NestedLoopJoinExec: join_type=Right" in plan
    assert "range-index: r is the smaller side, about 20 rows" in plan
    assert "RangeJoinExec" not in tables.run(query, "range-index=off")


def test_whole_days_in_a_condition_need_no_calendar(tables: Tables) -> None:
    ranges = ["a.day between b.day - 3 and b.day + 30", "a.day < b.day + interval 1 month"]
    query = united([f"{PAIRS} from a join b on a.id % 50 = b.id and {text}" for text in ranges])
    assert tables.rows(query, "") == tables.expected(query)
    plan = tables.run(f"explain {query}", "")
    assert re.findall(r"plus_days\(day@\d, (-?\d+)\)", plan) == ["-3", "30"]
