"""A `with` or a view that is read twice is computed once if it picks among ties, or saves work."""

from __future__ import annotations

import re

import pytest
from slow_cases import slow
from witnessed_tables import Tables

duckdb = pytest.importorskip("duckdb")

ROWS = """select id, (id * id + id // 7) % 12 stars, id % 100 k, 'n' || id % 999 as name
    from range(120000) r(id)"""
IN_STAGES = "--split-size=128KiB"
SUMS = "with w as (select k, stars, sum(id) total from t group by all)"
WORST = "with w as (from t order by stars limit 500)"
# Each query with the number of its scans of `t`.
QUERIES = [
    (f"{SUMS} select k from w where total = (select max(total) from w)", 1),
    (f"{SUMS} select x.k, y.total from w x join w y using (stars) where x.k = 1 and y.k = 2", 2),
    slow(f"{SUMS} select k from w x where total > (select avg(total) from w y where y.k = x.k)", 1),
    slow(
        """with w as (select k, sum(id) n from t where id > (select avg(id) from t) group by k)
        select k from w where n > (select avg(n) from w)""",
        2,
    ),
    (
        """with w as (select k, 100 // min(stars) n, min(stars) m from t group by k)
        select n from w where m > 0 union all select n from w where m > 1""",
        1,
    ),
    (
        """with w as (select k, sum(id) n from t group by k order by n desc)
        select k, (select string_agg(k::text, '-') from w) from (from w limit 3)""",
        1,
    ),
    slow(
        """with w as (select distinct on (k) k, id from t order by k desc, id)
        select id, (select max(id) from w) from w limit 3""",
        1,
    ),
    slow(
        """with w as (select grouping(stars) g, sum(id) // count(*) n
            from t group by rollup (stars))
        select x.n - y.n from w x join w y on x.g < y.g""",
        1,
    ),
    slow(
        """with w as (select max(id) m from t)
        select j, (select m from w where m > j) a, (select m from w) b from range(2) u(j)""",
        1,
    ),
    slow(
        """with w as (select k, count(*) c, sum(100 // k) q from t group by k)
        select q, (select sum(c) from w) from w where k > 0""",
        2,
    ),
    slow(
        f"""with a as (select id, id{" + id" * 20} x from t),
            w as (select id, x{" + id" * 20} v from a order by id desc limit 5)
        select string_agg(id::text, '-') from w where v <= (select max(v) from w)""",
        1,
    ),
    slow(
        """with m as materialized (select id, k from t), w as (from m order by id desc limit 5)
        select string_agg(k::text, '-'), (select max(id) from w) from w""",
        1,
    ),
    (
        """select * from (select count(*) from (from range(3) limit 9) r) w
        union all select * from (select count(*) from (from range(5) limit 9) r) w""",
        0,
    ),
]
TIES = [
    WORST,
    slow("create view w as from t order by stars limit 500;"),
    slow("with w as (select distinct on (id % 500) * from t)"),
    slow("with w as (from t qualify row_number() over (partition by k order by stars) <= 5)"),
    slow(
        """with w as (select arg_min(id, stars) id, any_value(name) as name
            from t group by t.id % 500)"""
    ),
]


@pytest.fixture(scope="module")
def tables(tmp_path_factory: pytest.TempPathFactory) -> Tables:
    folder = tmp_path_factory.mktemp("shared")
    duckdb.sql(ROWS).write_parquet(f"{folder}/t.parquet", row_group_size=10240)
    tables = Tables(folder)
    # DuckDB shares every such table, so it also divides in rows that no reader wants.
    tables.witness.sql("set error_on_division_by_zero = false")
    return tables


def scans(plan: str) -> list[str]:
    return [line for line in plan.splitlines() if "file_type=parquet" in line]


@pytest.mark.parametrize(("query", "scan_count"), QUERIES, ids=range(len(QUERIES)))
def test_table_is_shared_where_that_saves_work(tables: Tables, query: str, scan_count: int) -> None:
    plan = tables.run(f"explain {query}", "", IN_STAGES)
    assert len(scans(plan)) == scan_count, plan
    assert "Stage 2" in plan or not scan_count
    for flags in ([], [IN_STAGES]):
        assert tables.rows(query, "", *flags) == tables.expected(query)


@pytest.mark.parametrize(
    ("groups", "condition", "is_shared"),
    [("id", "stars = 1", False), ("k", "stars = 1", True), ("id", "true", True)],
)
def test_many_groups_are_not_shared_if_each_reader_looks_up_a_few(
    tables: Tables, groups: str, condition: str, is_shared: bool
) -> None:
    query = f"""with w as (select {groups} g from t group by 1 having sum(stars) > 4)
        select id from t where {condition} and id in (select g from w)
        union all select id from t where stars = 2 and k in (select g from w)"""
    assert ("shared-with" in tables.choices(query)) == is_shared


@pytest.mark.parametrize("table", TIES, ids=range(len(TIES)))
def test_table_that_picks_among_ties_equals_itself(tables: Tables, table: str) -> None:
    query = "select count(y.name) from w x join w y on x.id = y.id"
    explained = f"{table} explain {query}" if table.endswith(";") else f"explain {table} {query}"
    plan = tables.run(explained, "all=off", IN_STAGES)
    assert len(scans(plan)) == 1
    assert re.search(r"shared-with: w once for 2 uses, about [\d,]+ rows", plan)
    assert tables.rows(f"{table} {query}", "all=off", IN_STAGES) == [["500"]]


@pytest.mark.parametrize("rows", ["@", slow("from (@) s")])
def test_shared_limit_computes_no_column_for_a_dropped_row(tables: Tables, rows: str) -> None:
    rows = rows.replace("@", "select i, 10 // i q from range(5) r(i)")
    query = f"""with w as ({rows} limit 5)
        select sum(i) from (select i from w union all select q from w where i > 0)"""
    assert "once for 2 uses" in tables.run(f"explain {query}", "")
    assert tables.rows(query, "") == [["30"]]


def test_shared_table_reads_only_what_some_reader_wants(tables: Tables) -> None:
    query = """with w as (select *, row_number() over (partition by k order by id) r from t)
        select x.id, y.id from w x join w y using (r) where x.k = 1 and y.k = 2"""
    plan = tables.run(f"explain {query}", "", IN_STAGES)
    (scan,) = scans(plan)
    assert "projection=[id, k]" in scan
    assert "predicate=k@" in scan
    assert tables.run(f"explain {query}", "", IN_STAGES) == plan
    assert tables.rows(query, "", IN_STAGES) == tables.expected(query)


@pytest.mark.parametrize(
    ("reader", "is_cut"),
    [
        ("limit 2 offset 3", True),
        ("where i > 9 limit 2", False),
        slow("order by -i limit 2", False),
    ],
)
def test_shared_table_ends_at_the_largest_limit(tables: Tables, reader: str, is_cut: bool) -> None:
    query = f"""with w as (from range(1000) r(i) limit 777)
        select a.i, b.i from (from w limit 1) a, (from w {reader}) b"""
    assert ("fetch=777" not in tables.run(f"explain {query}", "")) == is_cut
    assert tables.rows(query, "") == tables.expected(query)


@pytest.mark.parametrize(
    ("first", "later"),
    [
        ("id from w", "id from r join w using (id)"),
        slow("id from range(120000) a(id)", "id from (from r limit 999999) r join w using (id)"),
    ],
)
def test_all_rounds_see_the_same_ties(tables: Tables, first: str, later: str) -> None:
    query = f"""{WORST.replace("with", "with recursive")},
        r(n, id) as (select 0, {first} union all select n + 1, {later} where n < 3)
        select count(*) from r where n = 3"""
    plan = tables.run(f"explain {query}", "all=off", IN_STAGES)
    assert len(scans(plan)) == 1
    assert not scans(plan.partition("RecursiveQueryExec")[2])
    assert tables.rows(query, "all=off", IN_STAGES) == [["500"]]
