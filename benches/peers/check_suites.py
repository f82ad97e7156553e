"""Checks the generated tables, the peers' files, and that wrong answers are found."""

import tempfile
from pathlib import Path

import duckdb
import queries
import tables
from answers import has_same_rows, is_choice_among_ties


def write(path: Path, rows: str) -> Path:
    duckdb.sql(f"copy (values {rows}) to '{path}'")
    return path


def only_order_and_last_digits_may_differ(folder: Path) -> None:
    expected = write(folder / "expected.parquet", "(1, 0.5), (2, 1.5), (2, 1.5)")
    for rows, is_right in {
        "(2, 1.5), (1, 0.5), (2, 1.5)": True,
        "(2, 1.5), (1, 0.500001e0), (2, 1.5)": True,
        "(1, 0.501), (2, 1.5), (2, 1.5)": False,
        "(1, 1.5), (2, 0.5), (2, 1.5)": False,
        "(1, 0.5), (1, 0.5), (2, 1.5)": False,
        "(1, null), (2, 1.5), (2, 1.5)": False,
        "(1, 'nan'::double), (2, 1.5), (2, 1.5)": False,
        "(1, 0.5), (2, 1.5)": False,
    }.items():
        assert has_same_rows(write(folder / "ours.parquet", rows), expected) == is_right, rows


def a_limit_may_choose_only_among_ties(folder: Path) -> None:
    session = duckdb.connect()
    for end, rows, is_right in [
        ("order by i // 3 limit 2 offset 2", "(0), (5)", True),
        ("order by i // 3 limit 2 offset 2", "(0), (1)", False),
        ("order by i // 3 limit 2 offset 2", "(5), (0)", False),
        ("order by greatest(i, 7) desc, i // 3 limit 2", "(8), (1)", True),
        ("order by 1 limit 1", "(1)", False),
        ("order by i desc limit 1", "(7)", False),
        ("limit 2", "(7), (3)", True),
        ("limit 2", "(7), (7)", False),
        ("limit 2", "(7), (9)", False),
        ("limit 2", "(7)", False),
        ("", "(7)", False),
    ]:
        query, answer = f"select i from range(9) t(i) {end}", write(folder / "ours.parquet", rows)
        assert is_choice_among_ties(session, query, answer) == is_right, (end, rows)


def both_peers_find_generated_rows_and_write_zstd(folder: Path) -> None:
    for suite, suffix, rows, count in [
        ("groups", "parquet", "(select distinct id3 from x)", 10),
        ("joins", "csv", "x join large using (id3)", 900),
        ("click", "parquet", f'hits where "UserID" = {tables.ASKED_USER}', 4),
    ]:
        tables.main(suite, "1e3", str(folder / suite), suffix)
        for start in (queries.datafusion, queries.duckdb):
            answer = folder / f"{suite}-{start.__name__}.parquet"
            start(queries.list_tables(str(folder / suite)))(f"select count(*) from {rows}", answer)
            found = f"select a.*, compression from '{answer}' a, parquet_metadata('{answer}')"
            assert duckdb.sql(found).fetchall() == [(count, "ZSTD")], answer.name


if __name__ == "__main__":
    for check in (
        only_order_and_last_digits_may_differ,
        a_limit_may_choose_only_among_ties,
        both_peers_find_generated_rows_and_write_zstd,
    ):
        with tempfile.TemporaryDirectory() as scratch:
            check(Path(scratch))
        print(check.__name__, "ok")
