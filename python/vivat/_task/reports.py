"""Tells the worker which input a task's prints belong to, and which files functions have left.

Reports look like a status, so that older workers keep them out of the log.
"""

from __future__ import annotations

import os
import sys
from collections.abc import Iterable, Iterator, Sequence
from contextlib import suppress
from itertools import chain, islice
from typing import Any

from vivat.counters import begin_line

# The working directory is also the home and the folder for temporary files. Commands have the same
# rule in `left_files.rs`.
_SCRATCH_PREFIXES = (".", "tmp", "__pycache__", "pymp-", "hsperfdata_", "torchinductor_", "vivat-")
# A remark is not worth a longer search.
_ENTRIES_MAX = 1000
_ITEM_LENGTH_MAX = 80


def name_input(name: str) -> None:
    """Says what the next prints belong to."""
    _report("input", name)


def name_left_file(name: str) -> None:
    """Says that a function has written a file that will be deleted."""
    _report("left-file", name)


def name_items(items: Sequence[Any], file: str) -> None:
    """Names a file of items by its first value if that is short, because users know no file."""
    first = items[0] if items else None
    parts = first if isinstance(first, tuple) else (first,)
    is_short = len(parts) <= 4 and all(map(_is_short, parts))
    more = f" and {len(items) - 1} more" if len(items) > 1 else ""
    name_input(f"item {first}{more}" if is_short else os.path.basename(file))


def _is_short(value: Any) -> bool:
    if type(value) in (int, float):
        return bool(abs(value) < 10**_ITEM_LENGTH_MAX)
    return isinstance(value, (str, os.PathLike)) and len(str(value)) <= _ITEM_LENGTH_MAX


class LeftFiles:
    """Finds a file that functions have written where it will be deleted."""

    def __init__(self, placed: Iterable[str]):
        """Call it before `placed`, the user's modules, are unpacked."""
        self._top = os.getcwd()
        self._folders = [self._top, "/tmp"] if _has_own_tmp() else [self._top]
        self._expected = set(map(os.path.abspath, placed))
        for folder in self._folders:
            with suppress(OSError):
                self._expected.update(os.path.join(folder, name) for name in os.listdir(folder))

    def report(self) -> None:
        """Reports one such file, if there is any."""
        entries = chain.from_iterable(map(self._entries, self._folders))
        for entry in islice(entries, _ENTRIES_MAX):
            if entry.is_file(follow_symlinks=False) and self._counts(entry):
                name_left_file(entry.path.removeprefix(f"{self._top}/"))
                return

    def _counts(self, entry: os.DirEntry[str]) -> bool:
        return not entry.name.startswith(_SCRATCH_PREFIXES) and entry.path not in self._expected

    def _entries(self, folder: str) -> Iterator[os.DirEntry[str]]:
        folders = [folder]
        while folders:
            with suppress(OSError), os.scandir(folders.pop()) as entries:
                for entry in entries:
                    yield entry
                    if entry.is_dir(follow_symlinks=False) and self._counts(entry):
                        folders.append(entry.path)


def _has_own_tmp() -> bool:
    """Returns true if the sandbox has mounted a `/tmp` that ends with this process."""
    with suppress(OSError), open("/proc/self/mounts", "rb") as mounts:
        return any(line.startswith(b"vivat /tmp ") for line in mounts)
    return False


def _report(kind: str, name: str) -> None:
    begin_line()
    sys.stderr.write(f"reporter:status:vivat-{kind}:{' '.join(name.splitlines())}\n")
