"""An interval that is made of a duration has DuckDB's days and hours."""

from __future__ import annotations

from pathlib import Path

import pytest
from slow_cases import slow
from witnessed_tables import Tables

SPANS = """with spans as (select n, stop::timestamp - timestamp '2024-01-01' d from (values
    (2, '2024-01-06 20:30:00'), (7, '2023-12-02 01:00:00'), (40, '2024-01-01 05:00:00'),
    (3, null)) t(n, stop))"""


def parts(*intervals: str) -> str:
    units = ("day", "hour", "minute")
    return ", ".join(f"extract({unit} from {value})" for value in intervals for unit in units)


QUERIES = [
    f"select {parts('d / 2', 'd / n', 'n * d', 'd * 1.5', 'd + interval 5 hour')} from spans",
    f"select {parts('d::interval', 'coalesce(d, interval 50 hour)')} from spans",
    f""", w as materialized (select d / n x, n * interval 50 hour y from spans)
        select {parts("x", "y", "(select max(x) from w)")} from w""",
    f""", w as (select d * 3 x, coalesce(d, interval 50 hour) y, d - interval 22 hour z from spans)
        select {parts("x", "y", "z")} from w""",
    "select hour(x) from (select d * 3 x from spans t) t",
    """, v as (select n, d * 3 x from spans), w as (select n, x + x y from v order by n limit 3)
        select hour(y), sum(day(y)) from range(9) r(n) left join w using (n)
        where hour(y) > 24 or y is null group by all""",
    slow(f"select {parts('max(d) / 2', 'min(d / 2)')} from spans"),
    slow(f"select {parts('x')} from (select d / 2 x from spans group by rollup (d / 2))"),
    slow("select hour(y) from (select d, n * interval 50 hour y from spans) group by cube (d, y)"),
    slow("select day(d / 2), hour(d / 2), count(*) from spans group by all"),
    slow("select n, rank() over (order by d * (n * n)) from spans"),
]


@pytest.mark.parametrize("query", QUERIES, ids=range(len(QUERIES)))
def test_parts_are_those_of_duckdb(tmp_path: Path, query: str) -> None:
    (tmp_path / "unused.csv").write_text("a\n1\n")
    tables = Tables(tmp_path)
    assert tables.rows(f"{SPANS} {query}", "") == tables.expected(f"{SPANS} {query}")
