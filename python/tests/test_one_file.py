"""Without a cluster, all cores encode one file. It has what one task would have written."""

from __future__ import annotations

import gzip
import json
import os
import subprocess
from pathlib import Path

import duckdb
import pyarrow
import pytest
from pyarrow import parquet
from slow_cases import slow

from vivat._client.command import binary

pytestmark = pytest.mark.skipif(len(os.sched_getaffinity(0)) < 2, reason="it needs two cores")

ROWS = 3_000
TINY_SPLITS = "--split-size=8KiB"
SORTED = "from 't.parquet' order by tied desc, n"


@pytest.fixture(autouse=True)
def table(monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> None:
    monkeypatch.chdir(tmp_path)
    columns = {
        "n": range(ROWS),
        "tied": [number % 7 or None for number in range(ROWS)],
        "two\nlines": [f'"{number}"\n' for number in range(ROWS)],
        "time": pyarrow.array(range(ROWS), pyarrow.timestamp("us", "+02:00")),
        "list": [[number / 2, None] for number in range(ROWS)],
    }
    parquet.write_table(pyarrow.table(columns), "t.parquet", row_group_size=250)


def encoders(name: str, *words: str) -> int:
    """Writes a file, and returns the number of tasks that have encoded it."""
    flags = [f"--output={name}", f"--output-format={name.split('.')[1]}", "-o", "json"]
    job = json.loads(subprocess.check_output([binary(), *words, *flags]))
    return int(job["stages"][-1]["tasks"])


@pytest.mark.parametrize("format", ["parquet", slow("csv")])
@pytest.mark.parametrize(
    "words",
    [
        ["sql", SORTED],
        ["sql", "from 't.parquet' where n > 2900"],
        ["sql", "from 't.parquet' where n % 2 = 5"],
        ["sql", "select list, time from 't.parquet' where n > 5 order by -n limit 2500 offset 3"],
        ["sql", "select *, sum(n) over (order by n) from 't.parquet' order by n"],
        ["run", "sort", "t.parquet", "-p", "order-by=tied"],
    ],
)
def test_several_tasks_write_the_rows_and_types_of_one(words: list[str], format: str) -> None:
    one, several = f"one.{format}", f"several.{format}"
    assert encoders(one, *words) == 1
    assert encoders(several, *words, TINY_SPLITS) > 1
    if format == "parquet":
        assert parquet.read_table(several).equals(parquet.read_table(one), check_metadata=True)
    else:
        assert Path(several).read_bytes() == Path(one).read_bytes()


def test_small_result_has_one_encoder() -> None:
    query = "select tied, count(*) from 't.parquet' group by 1 order by 1"
    assert encoders("small.parquet", "sql", query, TINY_SPLITS) == 1


def test_only_the_sort_of_a_whole_table_is_divided_by_ranges() -> None:
    for query, has_ranges in [(SORTED, True), ("from 't.parquet' where n > 5 order by -n", False)]:
        line = [binary(), "sql", f"explain {query}", TINY_SPLITS, "--output-format=csv"]
        assert (b"each of its ranges" in subprocess.check_output(line)) == has_ranges


def test_row_groups_are_copied_with_their_statistics_and_indexes() -> None:
    tasks = encoders("out.parquet", "sql", "from 't.parquet' order by tied", TINY_SPLITS)
    footer = parquet.read_metadata("out.parquet")
    assert footer.num_row_groups == tasks > 1
    last = footer.row_group(tasks - 1).column(1)
    assert last.has_column_index and last.has_offset_index and last.statistics.null_count > 0

    # Ties keep the order of the input.
    expected = duckdb.sql("select n from 't.parquet' order by tied, n").fetchall()
    assert duckdb.sql("select n from 'out.parquet'").fetchall() == expected
    query = "select tied from 'out.parquet' where n = 2995"
    assert subprocess.check_output([binary(), "sql", query]) == b"tied\n6\n"


@pytest.mark.parametrize("format", ["csv", "jsonl"])
def test_redirected_output_is_compressed_in_parts(format: str) -> None:
    line = [binary(), "sql", SORTED]
    with open("out.gz", "wb") as file:
        subprocess.check_call([*line, TINY_SPLITS, f"--parts-format={format}.gz"], stdout=file)
    packed = Path("out.gz").read_bytes()
    assert packed.count(packed[:10]) > 1
    assert gzip.decompress(packed) == subprocess.check_output([*line, f"--parts-format={format}"])
