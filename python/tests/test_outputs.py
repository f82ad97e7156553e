"""Saving keeps the user's files and earlier results."""

from __future__ import annotations

import os
from collections.abc import Iterator
from pathlib import Path

import pytest

import vivat
from vivat._client.outputs import write_file


def test_own_files_stay_in_a_result_and_are_no_part_of_it(tmp_path: Path) -> None:
    source, out = tmp_path / "in.txt", tmp_path / "out"
    source.write_text("a\n")
    lines = vivat.files(source)
    lines.map(str.lower).save(out, format="text", reuse=True)
    (out / "notes.txt").write_text("mine\n")
    saved = lines.map(str.upper).save(out, format="text", reuse=True)
    assert (saved.text(), (out / "notes.txt").read_text()) == ("A\n", "mine\n")
    with pytest.raises(vivat.VivatError, match="the earlier result stays"):
        lines.map(int).save(out, format="text", reuse=True, keep_going=True, max_attempts=1)
    assert saved.text() == "A\n"


def test_file_that_cannot_be_written_whole_stays_as_it_was(tmp_path: Path) -> None:
    def broken() -> Iterator[bytes]:
        yield b"new"
        raise ConnectionError

    path = tmp_path / "folder/result.txt"
    path.parent.mkdir()
    write_file(path, [b"old"])
    with pytest.raises(ConnectionError):
        write_file(path, broken())
    assert (path.read_bytes(), list(path.parent.iterdir())) == (b"old", [path])


def test_file_keeps_the_mode_and_group_of_the_one_that_it_replaces(tmp_path: Path) -> None:
    path = tmp_path / "shared.txt"
    path.touch()
    group = 777 if os.geteuid() == 0 else max([os.getegid(), *os.getgroups()])
    os.chown(path, -1, group)
    path.chmod(0o640)
    write_file(path, [b"new"])
    assert (path.stat().st_mode & 0o777, path.stat().st_gid) == (0o640, group)
