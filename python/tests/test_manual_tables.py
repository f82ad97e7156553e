"""The manual's generated tables and limits are those of the code."""

from __future__ import annotations

from manual_tables import KINDS, TABLE, pages, with_tables


def test_tables_of_the_manual_are_up_to_date() -> None:
    stale = [page.name for page in pages() if with_tables(page.read_text()) != page.read_text()]
    assert not stale, "to write them anew, run: python python/tests/manual_tables.py"


def test_manual_has_each_kind_of_table() -> None:
    found = {table[2].split()[0] for page in pages() for table in TABLE.finditer(page.read_text())}
    assert found == set(KINDS)


def test_stale_table_and_stale_limit_are_noticed() -> None:
    page = with_tables("<!-- table: exit-codes -->\n| 1 | old |\n\n63 (`STEPS_MAX`)")
    assert "old" not in page and "| 130 |" in page and page.endswith("64 (`STEPS_MAX`)")
