"""The task's part of `each`: it copies an input to a path, and sends the files of a folder."""

from __future__ import annotations

import os
import shutil
import time
from collections.abc import Iterable, Iterator
from functools import partial
from pathlib import Path
from tempfile import TemporaryDirectory
from types import GeneratorType
from typing import IO, Any
from urllib.parse import unquote, urlsplit

from vivat import sinks
from vivat._task import reports
from vivat._task.heartbeat import counted
from vivat._task.serving import FileMode, NamedFile
from vivat.batches import Batching

_PIECE_BYTES = 1 << 20


def copied(source: IO[bytes], name: str) -> Iterator[list[Path]]:
    """Yields the path of a copy of the input, and then deletes the copy.

    The path ends as the input's does, because the name of a folder is often a label.
    """
    if name.startswith(("http://", "https://")):
        name = unquote(urlsplit(name).path)
    parts = [part for part in name.split("://")[-1].split("/") if part not in ("", ".", "..")]
    with TemporaryDirectory(prefix="vivat-in-") as folder:
        path = Path(folder, *(parts or ["input"]))
        path.parent.mkdir(parents=True, exist_ok=True)
        with open(path, "wb") as copy:
            shutil.copyfileobj(source, copy, _PIECE_BYTES)
        # With an earlier time, even a quick edit shows.
        copied_ns = time.time_ns() // 10**9 * 10**9 - 10**9
        os.utime(path, ns=(copied_ns, copied_ns))
        yield [path]
        beside = (file for file in path.parent.glob("*") if file != path)
        is_edited = path.is_file() and path.stat().st_mtime_ns != copied_ns
        if left := path if is_edited else next(beside, None):
            reports.name_left_file(str(left.relative_to(folder)))


class Filling(Batching):
    """Turns each record into a folder that a function has filled. The next record deletes it."""

    def __call__(self, records: Iterable[Any]) -> Iterator[Path]:
        for record in counted(records):
            with TemporaryDirectory(prefix="vivat-out-") as folder:
                home = os.getcwd()
                try:
                    made = self.function(record, Path(folder))
                finally:
                    # A function that has entered the folder must not leave the next one there.
                    os.chdir(home)
                if isinstance(made, GeneratorType):
                    raise TypeError("the function of each must write into its folder, not yield")
                yield Path(folder)


class Folders(sinks.File):
    """Makes a result of each file in the folders. It has no suffix, as functions name the files."""

    def __init__(self) -> None:
        super().__init__("", None)

    def add(self, records: Iterable[Path]) -> Iterator[bytes]:
        names, usual_mode = set(), _usual_mode()
        for folder in records:
            for path in _files_below(folder):
                name = path.relative_to(folder).as_posix()
                if name in names:
                    raise ValueError(f"two records have written {name}: give each its own name")
                names.add(name)
                yield NamedFile(name.encode())
                # The usual mode is left to the output, which may have a default ACL.
                if (mode := path.stat().st_mode & 0o777) != usual_mode:
                    yield FileMode(mode.to_bytes(4, "little"))
                with open(path, "rb") as file:
                    yield from iter(partial(file.read, _PIECE_BYTES), b"")


def _usual_mode() -> int:
    mask = os.umask(0o077)
    os.umask(mask)
    return 0o666 & ~mask


def _files_below(folder: Path) -> Iterator[Path]:
    for path in sorted(folder.iterdir()):
        if path.is_symlink() or not (path.is_dir() or path.is_file()):
            raise ValueError(f"the result {path.name} is a link or a special file: write a copy")
        yield from _files_below(path) if path.is_dir() else [path]
