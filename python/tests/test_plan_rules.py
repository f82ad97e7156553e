"""The binary obeys `VIVAT_PLAN_RULES`, and no rule changes the answers of a suite of queries.

`VIVAT_TEST_TABLES` and `VIVAT_TEST_QUERIES` name folders of Parquet files and of queries, like
those of TPC-H, for the tests with `suite` in their names. `VIVAT_SEEDS` is the number of orders.
The cases of single rules are in `sql/src/tests/slt`.
"""

from __future__ import annotations

import os
import re
from pathlib import Path

import pytest
from witnessed_tables import IN_STAGES, TABLE_LIST, Tables

duckdb = pytest.importorskip("duckdb")

TABLES = {
    "cities": "select i city_id, 'city ' || i city from range(5) r(i)",
    "buyers": "select i buyer_id, i % 5 buyer_city from range(2000) r(i)",
    "shops": "select i shop_id, i // 100 shop_city from range(500) r(i)",
    "sales": """select i sale_id, i * 7 % 2000 buyer, nullif(i * 11 % 499, 3) shop, i % 9 price
        from range(6000) r(i)""",
}
# As written, this joins each buyer with all shops of a city: 200,000 rows.
LOCAL_SALES = """from buyers, shops, sales, cities where buyer_city = shop_city
    and buyer = buyer_id and shop = shop_id and shop_city = city_id and city <> 'city 3'"""
SUMS = f"select city, sum(price) {LOCAL_SALES} group by 1"
if folder := os.environ.get("VIVAT_TEST_QUERIES"):
    SUITE = {path.stem: path.read_text() for path in sorted(Path(folder).glob("*.sql"))}
else:
    SUITE = {"sums": SUMS}
SEEDS = int(os.environ.get("VIVAT_SEEDS", "1"))


def write_tables(folder: Path, suffix: str) -> Tables:
    for name, query in TABLES.items():
        if suffix == "delta":
            rows = duckdb.sql(query).to_arrow_table()
            pytest.importorskip("deltalake").write_deltalake(folder / name, rows)
        else:
            duckdb.sql(f"copy ({query}) to '{folder / name}.{suffix}'")
    return Tables(folder)


@pytest.fixture(scope="module")
def tables(tmp_path_factory: pytest.TempPathFactory) -> Tables:
    return write_tables(tmp_path_factory.mktemp("tables"), "parquet")


@pytest.fixture(scope="module")
def suite(tables: Tables) -> Tables:
    return Tables(Path(os.environ.get("VIVAT_TEST_TABLES", tables.folder)))


@pytest.mark.slow
@pytest.mark.parametrize("name", [name for name in SUITE if TABLE_LIST.search(SUITE[name])])
def test_suite_has_one_answer_in_all_orders(suite: Tables, name: str) -> None:
    expected = suite.rows(SUITE[name], "all=off")
    for as_chain in (False, True):
        orders = {suite.shuffled(SUITE[name], seed, as_chain=as_chain) for seed in range(SEEDS)}
        for query in sorted(orders):
            assert suite.rows(query, "join-order=always") == expected, query


@pytest.mark.slow
@pytest.mark.parametrize("name", SUITE)
def test_suite_has_one_answer_with_each_rule_on_and_off(suite: Tables, name: str) -> None:
    query = SUITE[name]
    expected = suite.rows(query, "all=off")
    rules = sorted(set(re.findall(r"(?m)^\W*([a-z-]+):", suite.choices(query, "all=always"))))
    for switches in ["", *(f"all=off,{rule}=always" for rule in rules)]:
        assert suite.rows(query, switches) == expected, switches


def test_shared_table_has_the_same_plan_in_two_processes(tables: Tables) -> None:
    query = """explain with w as
            (select *, row_number() over (partition by price order by sale_id) r from sales)
        select x.sale_id, y.sale_id from w x join w y using (r) where x.price = 1 and y.price = 2"""
    one, other = (tables.run(query, "", IN_STAGES) for _ in range(2))
    assert one == other and "once for 2 uses" in one


@pytest.mark.parametrize("name", SUITE)
def test_suite_has_the_same_plans_in_two_processes(suite: Tables, name: str) -> None:
    one, other = (suite.run(f"explain {SUITE[name]}", "all=always", IN_STAGES) for _ in range(2))
    assert one == other


@pytest.mark.slow
def test_many_rows_of_delta_tables_are_not_joined(tables: Tables, tmp_path: Path) -> None:
    own, query = write_tables(tmp_path, "delta"), SUMS
    choice = own.choices(query)
    assert max(choice.index("buyers"), choice.index("shops")) > choice.index("sales")

    [[true_rows]] = tables.expected(f"select count(*) {LOCAL_SALES}")
    estimate = int(choice.split("about ")[1].split()[0].replace(",", ""))
    assert 0.5 < estimate / int(true_rows) < 2
    assert own.rows(query, "", "--split-size=64KiB") == tables.expected(query)


def test_unknown_rule_is_refused(tables: Tables) -> None:
    with pytest.raises(AssertionError, match=r"VIVAT_PLAN_RULES has `joins=off`.*join-order"):
        tables.run("from cities", "joins=off")
