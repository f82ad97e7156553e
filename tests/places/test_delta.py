"""A Delta table has the rows of every append that succeeded, as delta-rs reads it."""

from __future__ import annotations

import tempfile
from pathlib import Path

import pytest
from deltalake import DeltaTable, QueryBuilder
from jobs import Vivat, finish
from places import Folder, Place


def append(place: Place, number: int, *flags: str) -> list[str]:
    output = ["--output", place.url("table"), "--parts-format=delta", "--append"]
    # The first write through a mounted bucket needs this promise, and later ones do not.
    if number == 1 and isinstance(place, Folder) and not place.has_links():
        output.append("--single-writer")
    return ["sql", f"select {number} as n", *output, *flags]


def rows(place: Place) -> list[int]:
    with tempfile.TemporaryDirectory() as copy:
        Folder(Path(copy)).write(place.files("table"))
        query = QueryBuilder().register("t", DeltaTable(copy))
        return sorted(query.execute("select n from t").read_all()["n"].to_pylist())


def test_appends_add_up(place: Place, vivat: Vivat) -> None:
    for number in (1, 2):
        vivat.run(append(place, number))
    assert rows(place) == [1, 2]
    assert place.top_names() == {"table"}


@pytest.mark.usefixtures("failpoints")
def test_appends_at_the_same_moment_both_count(place: Place, vivat: Vivat) -> None:
    vivat.run(append(place, 1))
    assert vivat.race(append(place, 2), append(place, 3)) == [0, 0]
    assert rows(place) == [1, 2, 3]


def test_append_from_a_second_mount_counts_or_is_refused(
    twice_mounted: tuple[Folder, Folder], vivat: Vivat
) -> None:
    here, there = twice_mounted
    if not here.has_links():
        code, said = finish(vivat.start(append(here, 0)))
        assert code == 4 and "--single-writer" in said
    vivat.run(append(here, 1))
    if here.has_links():
        vivat.run(append(there, 2))
        vivat.run(append(here, 3))
    else:
        code, said = finish(vivat.start(append(there, 0)))
        assert code != 0 and "--single-writer" in said
        vivat.run(append(there, 2, "--single-writer"))
        vivat.run(append(there, 3, "--single-writer"))
    assert rows(here) == [1, 2, 3]


def test_vacuum_leaves_the_files_of_the_newest_version(place: Place, vivat: Vivat) -> None:
    table = place.url("table")
    vivat.run(append(place, 1))
    vivat.run(["sql", "select 2 as n", "--output", table, "--parts-format=delta", "--overwrite"])
    for retention, files in [("", 2), ("retain 0 hours", 1)]:
        vivat.run(["sql", f"vacuum '{table}' {retention}", "--yes"])
        assert sum(name.endswith(".parquet") for name in place.files("table")) == files
    assert rows(place) == [2]
