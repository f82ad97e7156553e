"""Tasks read several small files in one process, and no function can tell."""

from __future__ import annotations

import functools
import json
import os
import subprocess
import sys
import uuid
from dataclasses import replace
from pathlib import Path

import vivat
from vivat._packing.packing import pack
from vivat.sinks import Text

# A task has several files if there are enough for two tasks on each core.
FILES = 8 * min(os.cpu_count() or 1, 64)


def write_files(directory: Path) -> list[tuple[str, str]]:
    """Writes small files without a line end, and returns their names and lines."""
    names = [f"{number:03}.txt" for number in range(FILES)]
    for name in names:
        (directory / name).write_text(f"first of {name}\nlast of {name}")
    return [(name, f"{place} of {name}") for name in names for place in ("first", "last")]


def test_small_files_share_processes_and_keep_their_order(tmp_path: Path) -> None:
    expected = write_files(tmp_path)

    @functools.cache
    def process() -> str:
        return uuid.uuid4().hex

    flow = vivat.files(f"{tmp_path}/*.txt")
    found = flow.map(lambda line: (line, process())).collect()
    assert [line for line, _ in found] == [line for _, line in expected]
    assert len({made for _, made in found}) < FILES
    assert dict(flow.map(len).counts().collect()) == {16: FILES, 15: FILES}


def test_function_that_asks_once_for_its_file_gets_the_right_one(tmp_path: Path) -> None:
    expected = write_files(tmp_path)
    # This module travels, too. In one piece, the name would also be known to the functions above.
    variable = "_".join(["mapreduce_map", "input_file"])

    @functools.cache
    def file() -> str:
        return Path(os.environ[variable]).name

    found = vivat.files(f"{tmp_path}/*.txt").map(lambda line: (file(), line)).collect()
    assert found == expected


def framed(name: str, *pieces: bytes) -> bytes:
    """Returns a file as the worker gives it to a task that has several."""
    content = b"".join(b"%d\n%b" % (len(piece), piece) for piece in pieces)
    return json.dumps({"FILE": name}).encode() + b"\n" + content + b"0\n"


def test_each_file_of_a_task_has_variables_of_its_own(tmp_path: Path) -> None:
    """No cluster is needed."""
    files = framed("a", b"one\ntw", b"o\n") + framed("empty") + framed("b", b"three\n")
    flow = vivat.files("unread").map(lambda line: (os.environ["FILE"], line))
    (tmp_path / "job.zip").write_bytes(pack(replace(flow._plan, sink=Text())))
    told = subprocess.run(
        [sys.executable, "job.zip", "map", "0"],
        input=files,
        capture_output=True,
        cwd=tmp_path,
        env={**os.environ, "VIVAT_FRAMES": "1"},
    )
    assert (told.stdout, told.stderr) == (b"a\tone\na\ttwo\nb\tthree\n", b"")
