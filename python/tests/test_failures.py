"""No function ends a task quietly, and each failure tells the user's line and the record."""

from __future__ import annotations

import ctypes
import errno
import json
import os
import re
import subprocess
import sys
from pathlib import Path
from typing import Any, Callable

import pytest
from conftest import BOOKS

import vivat


def failure(function: Callable[[str], Any], method: str = "map") -> str:
    """Returns the traceback of a job whose function fails."""
    with pytest.raises(vivat.FunctionFailed) as failed:
        getattr(vivat.files(BOOKS), method)(function).count()
    return failed.value.traceback


@pytest.mark.parametrize("method", ["map", "filter", "flat_map"])
def test_stop_iteration_of_a_function_is_an_error(method: str) -> None:
    told = failure(lambda line: next(word for word in [line] if not word), method)
    assert "next(word for word" in told and "StopIteration" in told


def test_function_that_ends_the_program_fails_the_job() -> None:
    assert "sys.exit(0)" in failure(lambda line: sys.exit(0))
    assert "os._exit(0)" in failure(lambda line: os._exit(0))
    assert "ended the Python process" in failure(lambda line: ctypes.CDLL(None).exit(0))


def test_traceback_begins_in_the_function_and_not_in_a_library_that_calls_it() -> None:
    with pytest.raises(vivat.FunctionFailed) as failed:
        vivat.files(BOOKS).top(3, key=lambda line: 1 / 0)
    told = failed.value.traceback
    assert "heapq" not in told and told.count("  File ") == 1 and "1 / 0" in told
    assert "json/decoder.py" in failure(json.loads)
    told = failure(lambda line: vivat.count("seconds", 1.5))  # type: ignore[arg-type]
    assert told.count("  File ") == 1 and 'vivat.count("seconds", 1.5)' in told


def test_long_errors_leave_room_for_the_record_and_the_line() -> None:
    def fail(line: str) -> None:
        print("a long line without an end" * 1000, end="")
        raise ValueError("é" * 100_000)

    told = failure(fail)
    assert told.startswith("At the record ") and 'raise ValueError("é"' in told


def test_function_of_flat_map_must_return_records() -> None:
    told = failure(lambda line: None, "flat_map")
    assert "returned None for a record: return a list" in told


def test_counted_records_must_be_hashable() -> None:
    with pytest.raises(vivat.FunctionFailed, match="a tuple is, a list or dict is not"):
        vivat.files(BOOKS).map(str.split).counts().collect()


def test_commands_of_a_function_do_not_read_the_input(tmp_path: Path) -> None:
    # More than is read at once.
    lines = [f"{number:099}" for number in range(40_000)]
    (tmp_path / "lines.txt").write_text("\n".join(lines) + "\n")

    def first(line: str) -> str:
        if line == lines[0]:
            subprocess.run(["cat"], check=True)
        return line

    assert vivat.files(tmp_path / "lines.txt", split_size="64MiB").map(first).collect() == lines


def test_counters_are_kept_after_an_unfinished_line(cluster: vivat.Cluster, tmp_path: Path) -> None:
    (tmp_path / "latin.txt").write_bytes(b"caf\xe9\nth\xe9\n")

    def look(line: str) -> None:
        print(line, end=".")
        vivat.count("two\nlines")

    job = cluster.files(tmp_path / "latin.txt").map(look).submit()
    assert job.values(timeout=60) == [None, None]
    assert job.counters()["python.two lines"] == 2
    assert re.search(r"caf\S+\.th\S+\.", job.logs())
    with pytest.raises(TypeError):
        vivat.count("seconds", 1.5)  # type: ignore[arg-type]


def test_confined_functions_are_told_what_they_may_do() -> None:
    def fail(line: str) -> None:
        raise PermissionError(errno.EACCES, "Permission denied")

    assert "they write to their working directory" in failure(fail)


def test_jobs_without_pairs_or_records_are_told() -> None:
    class Words(vivat.MapReduce):
        def mapper(self, line: str) -> Any:
            return line.split()

        def reducer(self, key: str, values: Any) -> Any:
            return len(key)

    with pytest.raises(vivat.FunctionFailed, match="is not a key-value pair"):
        vivat.files(BOOKS).map_reduce(Words).collect()
    with pytest.raises(TypeError, match="it must yield records"):
        Words().shuffle().merged("key", iter([[1]]))


def test_mistaken_calls_are_refused_before_a_job_starts() -> None:
    for call in (lambda: vivat.files(BOOKS).take(-1), lambda: vivat.files(BOOKS).top(-1)):
        with pytest.raises(vivat.UsageError, match="-1 is not a valid number of records"):
            call()
    with pytest.raises(TypeError, match="a function is needed, not 'upper'"):
        vivat.files(BOOKS).map("upper")  # type: ignore[arg-type]
    with pytest.raises(AttributeError, match=r"no 'collect': call reduce"):
        vivat.files(BOOKS).key_by(len).collect()  # type: ignore[attr-defined]
    with pytest.raises(vivat.UsageError, match=r"records\(\)"):
        vivat.run("word-count", BOOKS).values()
