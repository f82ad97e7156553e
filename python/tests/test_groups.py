"""The rules for grouping sets and distinct counts give DuckDB's answers."""

from __future__ import annotations

import pytest
from slow_cases import slow
from witnessed_tables import IN_STAGES, Tables

duckdb = pytest.importorskip("duckdb")

ROWS = """select id, nullif(id % 3, 2) a, 'b' || nullif(id % 5, 0) b, nullif(id % 211, 9) k,
        nullif(id % 97, 4) n, (id % 40 / 4)::decimal(15, 2) d, date '2024-01-01' + n::int as day,
        'a text that is long ' || n % 50 s,
        case n % 7 when 0 then 'nan'::double when 1 then '-0' when 2 then 0 else n / 4 end f
    from range(10000) r(id)"""
MERGED = """count(*), count(n), sum(n) filter (where n > 50), floor(avg(d) * 100)::int,
    floor(avg(n))::int, min(s), max(day), round(stddev(n))::int, bool_or(n > 95)::int"""
DISTINCT = """count(distinct n), count(distinct s), count(distinct f), count(distinct d),
    count(distinct day) filter (where a = 1), count(distinct n > 95), sum(n),
    count(distinct case when id < 9 then b end)"""
ROLLUP, PAIRS = "rollup-once", "distinct-pairs"
QUERIES = [
    (f"select a, b, grouping(a, b), {MERGED} from t group by cube (a, b)", [ROLLUP]),
    slow(
        "select a + 1, sum(a) from t group by grouping sets ((a + 1), (a + 1), (b), ())", [ROLLUP]
    ),
    slow("select a, b from t group by a, rollup (b)", [ROLLUP]),
    ("select a, string_agg(b, '-' order by id) from t where id < 9 group by rollup (a)", []),
    (f"select k, {DISTINCT} from t group by k", [PAIRS]),
    (
        """select k, count(distinct (a, b)), count(distinct if(a = 1, [f], null)), sum(n)
            from t group by rollup (k)""",
        [PAIRS, ROLLUP],
    ),
    slow(f"select k, {DISTINCT} from (from t order by k, id limit 9000) group by k", [PAIRS]),
    slow(f"select a, k, {DISTINCT} from t group by rollup (a, k)", [PAIRS, ROLLUP]),
    slow(
        f"select k, {MERGED}, {DISTINCT} from t where id % 2 = 2 group by rollup (k)",
        [PAIRS, ROLLUP],
    ),
]


@pytest.fixture(scope="module")
def tables(tmp_path_factory: pytest.TempPathFactory) -> Tables:
    folder = tmp_path_factory.mktemp("groups")
    duckdb.sql(ROWS).write_parquet(f"{folder}/t.parquet", row_group_size=2048)
    return Tables(folder)


@pytest.mark.parametrize(("query", "rules"), QUERIES, ids=range(len(QUERIES)))
def test_rules_apply_where_they_can_and_keep_the_answer(
    tables: Tables, query: str, rules: list[str]
) -> None:
    choices = tables.choices(query)
    assert [rule for rule in (PAIRS, ROLLUP) if rule in choices] == rules
    for flags in ([], [IN_STAGES]):
        assert tables.rows(query, "", *flags) == tables.expected(query)


def test_sets_of_a_cube_get_only_the_finest_groups(tables: Tables) -> None:
    plan = tables.run("explain analyze select a, b, avg(d) from t group by cube (a, b)", "")
    _sets, finest = [line for line in plan.splitlines() if "mode=Partial" in line]
    assert "output_rows=15," in finest
