"""The rules that reorder and split joins give DuckDB's answers, and `explain` shows their choices.

`VIVAT_TEST_TABLES` and `VIVAT_TEST_QUERIES` name folders of Parquet files and of queries, like
those of TPC-H, for the tests with `suite` in their names. `VIVAT_SEEDS` is the number of orders.
"""

from __future__ import annotations

import os
import re
from pathlib import Path

import pytest
from slow_cases import slow, with_slow
from witnessed_tables import IN_STAGES, TABLE_LIST, Tables

duckdb = pytest.importorskip("duckdb")

TABLES = {
    "cities": "select i city_id, 'city ' || i city from range(5) r(i)",
    "buyers": "select i buyer_id, i % 5 buyer_city from range(2000) r(i)",
    "shops": "select i shop_id, i // 100 shop_city from range(500) r(i)",
    "sales": """select i sale_id, i * 7 % 2000 buyer, nullif(i * 11 % 499, 3) shop, i % 9 price
        from range(6000) r(i)""",
    "odd": """from (values (1, 1, '1', 0e0), (1, 1, '1', '-0'::double), (2, null, '2', 'nan'),
        (null, 2, 'x', 1), (7, 0, 'x', null), (null, null, null, 2)) v(a, b, s, f)""",
}
# As written, this joins each buyer with all shops of a city: 200,000 rows.
LOCAL_SALES = """from buyers, shops, sales, cities where buyer_city = shop_city
    and buyer = buyer_id and shop = shop_id and shop_city = city_id and city <> 'city 3'"""
QUERIES = {
    "sums": f"select city, sum(price) {LOCAL_SALES} group by 1",
    "distinct": f"select distinct city, buyer_id % 3 {LOCAL_SALES} and price > shop_city",
}
if folder := os.environ.get("VIVAT_TEST_QUERIES"):
    SUITE = {path.stem: path.read_text() for path in sorted(Path(folder).glob("*.sql"))}
else:
    SUITE = {"sums": QUERIES["sums"]}
SEEDS = int(os.environ.get("VIVAT_SEEDS", "1"))


def write_tables(folder: Path, suffix: str) -> Tables:
    for name, query in TABLES.items():
        if suffix == "delta":
            rows = duckdb.sql(query).to_arrow_table()
            pytest.importorskip("deltalake").write_deltalake(folder / name, rows)
        elif name != "odd" or suffix == "parquet":
            duckdb.sql(f"copy ({query}) to '{folder / name}.{suffix}'")
    return Tables(folder)


@pytest.fixture(scope="module")
def tables(tmp_path_factory: pytest.TempPathFactory) -> Tables:
    return write_tables(tmp_path_factory.mktemp("tables"), "parquet")


@pytest.fixture(scope="module")
def suite(tables: Tables) -> Tables:
    return Tables(Path(os.environ.get("VIVAT_TEST_TABLES", tables.folder)))


@pytest.mark.parametrize("name", [name for name in SUITE if TABLE_LIST.search(SUITE[name])])
def test_suite_has_one_answer_in_all_orders(suite: Tables, name: str) -> None:
    expected = suite.rows(SUITE[name], "all=off")
    for as_chain in (False, True):
        orders = {suite.shuffled(SUITE[name], seed, as_chain=as_chain) for seed in range(SEEDS)}
        for query in sorted(orders):
            assert suite.rows(query, "join-order=always") == expected, query


@pytest.mark.parametrize("name", SUITE)
def test_suite_has_one_answer_with_each_rule_on_and_off(suite: Tables, name: str) -> None:
    query = SUITE[name]
    expected = suite.rows(query, "all=off")
    rules = sorted(set(re.findall(r"(?m)^\W*([a-z-]+):", suite.choices(query, "all=always"))))
    for switches in ["", *(f"all=off,{rule}=always" for rule in rules)]:
        assert suite.rows(query, switches) == expected, switches


@pytest.mark.parametrize("name", SUITE)
def test_suite_has_the_same_plans_in_two_processes(suite: Tables, name: str) -> None:
    one, other = (suite.run(f"explain {SUITE[name]}", "all=always", IN_STAGES) for _ in range(2))
    assert one == other


@pytest.mark.parametrize("suffix", ["parquet", slow("csv"), slow("jsonl"), slow("delta")])
def test_many_rows_are_not_joined_with_many(tables: Tables, tmp_path: Path, suffix: str) -> None:
    own, query = write_tables(tmp_path, suffix), QUERIES["sums"]
    choice = own.choices(query)
    assert max(choice.index("buyers"), choice.index("shops")) > choice.index("sales")

    [[true_rows]] = tables.expected(f"select count(*) {LOCAL_SALES}")
    estimate = int(choice.split("about ")[1].split()[0].replace(",", ""))
    assert 0.5 < estimate / int(true_rows) < 2
    assert own.rows(query, "", "--split-size=64KiB") == tables.expected(query)


def test_written_order_stays_if_it_is_good_or_must(tables: Tables) -> None:
    query = QUERIES["sums"]
    assert not tables.choices(query.replace("shops, sales", "sales, shops"))
    assert not tables.choices(query, "join-order=off")
    ordered = LOCAL_SALES.replace("buyers", "(from buyers order by buyer_city)")
    assert not tables.choices(f"select list(price) {ordered}")


def test_unknown_rule_is_refused(tables: Tables) -> None:
    with pytest.raises(AssertionError, match=r"VIVAT_PLAN_RULES has `joins=off`.*join-order"):
        tables.run("from cities", "joins=off")


MOVED_JOINS = {
    "semi joins": QUERIES["distinct"],
    "two keys of one table": """select count(*) from sales, shops, odd
        where shop = shop_id and a = shop_id and b = shop""",
    "views of one table": """with v as not materialized
        (select shop_id id, city from shops join cities on shop_city = city_id)
        select x.*, y.*, b from v x join v y on x.id = y.id + 99 join odd on a = y.id""",
    "outer join": """select a, shop_id, count(*) from sales, buyers,
        odd left join shops on b = shop_id where buyer = buyer_id and a = buyer group by all""",
    "no key": "select count(*) from shops, cities, odd where shop_id < a + city_id",
}


@pytest.mark.parametrize(
    "name", with_slow(MOVED_JOINS, "two keys of one table", "views of one table", "no key")
)
def test_moved_joins_keep_their_answer(tables: Tables, name: str) -> None:
    query, rules = MOVED_JOINS[name], "all=off,join-order=always"
    assert "join-order" in tables.choices(query, rules)
    assert tables.rows(query, rules, IN_STAGES) == tables.expected(query)


@pytest.mark.parametrize("on", ["x.s::int = y.a", slow("x.f = y.f and x.s::int >= y.a")])
def test_condition_gets_no_row_that_an_earlier_join_removes(tables: Tables, on: str) -> None:
    query = f"select count(*) from odd x join shops on x.a = shop_city join odd y on {on}"
    expected = tables.expected(query.replace("x.s::int", "try_cast(x.s as int)"))
    assert tables.rows(query, "join-order=always") == expected


def test_product_gets_no_row_that_an_earlier_join_removes(tables: Tables) -> None:
    query = """select count(*) from (values (1, 1), (9, 9223372036854775807)) x(k, v)
        join shops on k = shop_city join (values (2)) y(w) on v * 2 = w"""
    assert tables.rows(query, "join-order=always") == [["100"]]


@pytest.mark.parametrize(
    ("join", "on"),
    [
        *(slow(join, "x.a = y.b or x.b = y.a + 1") for join in ("left", "right", "semi")),
        ("anti", "x.a = y.b or x.b = y.a + 1"),
        ("full", "(x.a = y.a and x.b > 0 or x.s = y.s) and x.f <= y.f"),
        slow("inner", "x.f = y.f or x.a = y.b or y.s is null"),
        slow("inner", "x.a in (y.a, y.b, y.a + 1, y.b + 5)"),
    ],
)
def test_or_of_equalities_gives_each_row_once(tables: Tables, join: str, on: str) -> None:
    columns = "x.a, x.b" if join in ("semi", "anti") else "x.a, x.b, y.a, y.s"
    query = f"select {columns} from odd x {join} join (from odd limit 9) y on {on}"
    assert "or-union" in tables.choices(query, "or-union=always")
    assert tables.rows(query, "or-union=always", IN_STAGES) == tables.expected(query)


def test_large_join_on_or_has_no_nested_loop(tables: Tables) -> None:
    query = "select count(*) from sales join buyers on buyer_id = buyer or buyer_id = shop"
    assert "NestedLoopJoin" in tables.run(f"explain {query}", "or-union=off")
    assert "NestedLoopJoin" not in tables.run(f"explain {query}", "")
    assert tables.rows(query, "") == tables.expected(query)


def test_all_branches_see_the_same_random_rows(tables: Tables) -> None:
    query = """select count(*), count(distinct sale_id)
        from (select sale_id, if(random() < 0.5, buyer, -1) k, buyer from sales)
        join buyers on buyer_id = k or buyer_id = buyer"""
    assert "or-union" in tables.choices(query)
    assert tables.rows(query, "", IN_STAGES) == [["6000", "6000"]]


def test_recursive_query_can_join_on_or(tables: Tables) -> None:
    query = """with recursive r(n) as (select 1::bigint union all
        select n + 1 from r join cities on n = city_id or n = city_id + 3) from r"""
    assert tables.rows(query, "all=always") == tables.expected(query)


@pytest.mark.parametrize(
    "on",
    ["v - 1 = w", slow("abs(v) + -1 = w"), slow("abs(v) = w + 1"), slow("j = w and v - u > 0")],
)
def test_sum_gets_no_row_that_an_earlier_join_removes(tables: Tables, on: str) -> None:
    query = f"""select count(*) from (values (1, 2, 3), (9, 2, -9223372036854775807 - 1)) x(k, j, v)
        join shops on k = shop_city join (values (2, 1)) y(w, u) on {on}"""
    assert ("join-order" in tables.choices(query, "join-order=always")) == ("w + 1" not in on)
    assert tables.rows(query, "join-order=always") == [["100"]]


@pytest.mark.parametrize(
    "on",
    [
        "x.a = y.b and x.s::int >= y.b or x.s = y.s",
        slow("x.s <> 'x' and x.s::int = y.a or x.b = y.b"),
        slow("x.s = 'x' or x.s::int = y.a"),
        slow("x.s <> 'x' and (x.s::int = y.a or x.b = y.b)"),
    ],
)
def test_condition_guards_a_cast_in_a_join_on_or(tables: Tables, on: str) -> None:
    for join, switch in [("inner", "always"), ("left", "always"), ("inner", "off")]:
        query = f"select x.s, y.a from odd x {join} join odd y on {on}"
        expected = tables.expected(query.replace("x.s::int", "try_cast(x.s as int)"))
        assert tables.rows(query, f"or-union={switch}") == expected
