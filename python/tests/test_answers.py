"""Everyday queries over Parquet that DataFusion gets wrong, or refuses, have DuckDB's answers."""

from __future__ import annotations

import pytest
from slow_cases import slow, with_slow
from sql_command import sql_text
from witnessed_tables import IN_STAGES, Tables

duckdb = pytest.importorskip("duckdb")

FEW = """select id, s, [s.a, s.b] l, id % 3 n, '0' || id code, date '2024-01-01' + id * 20 d,
        date '2024-03-01' + id e, timestamp '2024-01-01 10:00:00' + to_seconds(id * 100007.25) t
    from (values (1, {a: 1, b: null}), (2, {a: 1, b: 2}), (3, {a: null, b: 1}), (4, {a: 0, b: 5}),
        (5, {a: 1, b: null}), (6, {a: null, b: null}), (7, {a: 1, b: 0}), (8, null)) v(id, s)"""
TWICE = "select id a, id b from many union all select id, id from many where id % 2 = 0"
QUERIES = {
    "days": "select id, e - d from few where date '2024-06-01' - d > 30 and t::date - d < -50",
    "minutes": """select day(u), minute(u), second(u), millisecond(u), microsecond(u),
            extract(minute from u), date_part('mins', u), minute(timestamp '9999-12-31' - t)
        from (select t, t - timestamp '2024-01-04' u from few)""",
    "mean of 800 years": """select epoch(avg(d::timestamp - timestamp '1924-01-01')),
        count(*) from few""",
    "moving means of centuries": """select id,
        epoch(avg(d::timestamp - timestamp '1924-01-01') over (order by id rows 3 preceding)),
        epoch(avg(d::timestamp - timestamp '1924-01-01') over ()) from few""",
    "named numbers": "select 2024 a, -1 b, (5) c, n, count(*) from few group by a, b, (c), n",
    "names of divisions": """select (id * 2 / 2)::int, id * 2 // 2, sum(n / 1)::int, sum(n // 1)
        from few group by id""",
    "cast key": "select a.code, b.id from few a join few b on a.code::numeric = b.id",
    "guards": """select id, case when n = 0 or id % n = 1 then 1 end from few
        where n between 1 and 2 and id * 2 / n > 3 or id = 3""",
    "guard in a subquery": "select id from (from few where n <> 0) where id * 2 // n > 3",
    "nested comparisons": """select x.id, y.id, x.s < y.s, x.l >= y.l, x.s between y.s and x.s,
        greatest(x.s, y.s) = x.s, least(x.l, y.l) = x.l from few x, few y""",
    "nested extremes": """select n, min(s)['a'], min(s)['b'], max(s)['a'], max(s)['b'], max(l)[2]
        from few group by rollup (n)""",
    "nested windows": """select id, rank() over (order by s desc nulls last),
        count(*) over (order by s), (max(s) over (order by id rows 1 preceding))['b'] from few""",
    "nested any": "select id from few where l > any (select l from few where id = 2)",
    "nested sort": "select id from few order by s nulls first, id limit 4",
}
DIVIDED = {
    # Each third gives 1,000 rows, with a standard deviation of 18.
    "even sample": """select third, round(count(*) / 250.0)::int
        from (from many order by random() limit 3000) group by third""",
    "sorted union": f"{TWICE} order by b, a offset 8990",
    "window over a union": f"""select sum(a * r)
        from (select a, rank() over (order by b, a) r from ({TWICE}))""",
}


@pytest.fixture(scope="module")
def tables(tmp_path_factory: pytest.TempPathFactory) -> Tables:
    folder = tmp_path_factory.mktemp("answers")
    duckdb.sql(FEW).write_parquet(f"{folder}/few.parquet")
    many = duckdb.sql("select range * 7 % 6000 id, range // 2000 third from range(6000)")
    many.write_parquet(f"{folder}/many.parquet", row_group_size=2048)
    return Tables(folder)


@pytest.mark.parametrize(
    "name",
    with_slow(
        QUERIES, "moving means of centuries", "guard in a subquery", "nested windows", "nested any"
    ),
)
def test_answer_is_that_of_duckdb(tables: Tables, name: str) -> None:
    expected = [[value.lower() for value in row] for row in tables.expected(QUERIES[name])]
    assert tables.rows(QUERIES[name], "") == sorted(expected)


@pytest.mark.parametrize("name", with_slow(DIVIDED, "window over a union"))
def test_answer_in_stages_is_that_of_duckdb(tables: Tables, name: str) -> None:
    assert tables.rows(DIVIDED[name], "", IN_STAGES) == tables.expected(DIVIDED[name])


@pytest.mark.parametrize(
    ("window", "total"),
    [
        ("ntile(2) over (order by {})", "sum(v)"),
        slow("count(*) over (partition by {} < 0.5)", "round(sum(1e0 / v))::int"),
    ],
)
def test_random_key_of_a_window_is_drawn_once(tables: Tables, window: str, total: str) -> None:
    query = f"select {total} from (select {window} v from {{}})"
    # DuckDB takes a random key only as a column.
    expected = tables.expected(query.format("r", "(select random() r from many)"))
    assert tables.rows(query.format("random()", "many"), "", IN_STAGES) == expected


@pytest.mark.parametrize("guard", ["n >= 0 and", slow("n > 0 or"), slow("id > 0 and")])
def test_condition_that_admits_zero_guards_nothing(tables: Tables, guard: str) -> None:
    query = f"select id from few where {guard} id // n > 1"
    assert "Divide by zero" in sql_text(f"--tables={tables.folder}", query, code=2)
