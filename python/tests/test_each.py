"""A function gets a path or a record, and its files are the results."""

from __future__ import annotations

import os
from pathlib import Path
from typing import Any

import pytest

import vivat


@pytest.fixture(autouse=True)
def inputs(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(tmp_path)
    Path("in/cats").mkdir(parents=True)


def contents(result: Any) -> dict[str, bytes]:
    return {str(path.relative_to(result.place)): path.read_bytes() for path in result.paths()}


def test_only_failed_and_changed_files_run_again(cluster: vivat.Cluster) -> None:
    def reverse(path: Path, out: Path) -> None:
        os.chdir(out)
        if data := path.read_bytes():
            Path(path.name).write_bytes(data[::-1])
            Path(path.stem).mkdir()
            Path(path.stem, path.parent.name).touch()
        if data == b"bad":
            raise ValueError("broken")

    large = bytes(range(256)) * 5000
    for name, data in {"cats/a b.gz": large, "b.bin": b"bad", "empty.bin": b""}.items():
        Path("in", name).write_bytes(data)
    with pytest.warns(vivat.InputsFailed):
        first = cluster.each("in", reverse, "out", reuse=True, keep_going=True)
    expected = {"cats/a b.gz": large[::-1], "cats/a b/cats": b""}
    assert contents(first) == expected
    assert [failure["input"] for failure in first.failures] == ["in/b.bin"]

    Path("in/b.bin").write_bytes(b"good")
    second = cluster.each("in", reverse, "out", reuse=True, keep_going=True)
    assert contents(second) == {**expected, "b.bin": b"doog", "b/in": b""}
    assert second.job["input_counts"]["reused"] == 2


def test_inputs_may_differ_only_in_their_suffix(cluster: vivat.Cluster) -> None:
    files = {"a.csv": b"1", "a.txt": b"2", "a.gz.txt": b"3"}
    for name, data in files.items():
        Path("in", name).write_bytes(data)
    moved = cluster.each("in", lambda path, out: path.rename(out / path.name), "out")
    assert contents(moved) == files


def test_results_keep_their_mode_and_none_is_a_warning(cluster: vivat.Cluster) -> None:
    with pytest.warns(vivat.Remark, match="left no result"):
        assert cluster.each(cluster.items([1]), lambda *_: b"lost", "none").paths() == []
    cluster.each(cluster.items(["key"]), lambda name, out: (out / name).touch(0o700), "out")
    assert Path("out/key").stat().st_mode & 0o777 == 0o700


def test_function_without_results_neither_empties_an_output_nor_loses_its_edits() -> None:
    def copy(path: Path, out: Path) -> None:
        path.rename(out / path.name)

    for name in ("a", "cats/b"):
        Path("in", name).write_text(name)
    vivat.each("in", copy, "out")
    result = vivat.each("in/cats/b", copy, "out", reuse=True)
    with pytest.raises(vivat.UsageError, match="earlier results stay"):
        vivat.each("in", lambda *_: None, "out", overwrite=True)
    assert contents(result) == {"a": b"a", "cats/b": b"cats/b"}
    with pytest.warns(vivat.Remark), pytest.raises(vivat.UsageError, match="works on a copy"):
        vivat.each("in", lambda path, _: path.write_text("x"), "edited")


def test_a_class_writes_a_file_for_each_group(cluster: vivat.Cluster) -> None:
    class Write:
        def __call__(self, group: tuple[int, list[int]], out: Path) -> None:
            (out / f"{group[0]}.bin").write_bytes(bytes(group[1]))

    groups = cluster.items([1, 2, 3], reducers=1).key_by(lambda number: number % 2).group()
    assert contents(cluster.each(groups, Write, "out")) == {"0.bin": b"\2", "1.bin": b"\1\3"}


def test_links_generators_and_equal_names_are_refused() -> None:
    from vivat.folders import Filling, Folders

    for reason, function in {
        "is a link": lambda _, out: (out / "link").symlink_to("other"),
        "not yield": lambda _, out: (yield),
        "two records": lambda _, out: (out / "same").touch(),
    }.items():
        with pytest.raises((TypeError, ValueError), match=reason):
            list(Folders().add(Filling(function, 1, None)([1, 2])))
