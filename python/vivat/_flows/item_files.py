"""Lets `reuse` notice a change in a file whose path is an item, or a field of one.

The version of those files follows the item's name, after `@`. Workers take it off again.
"""

from __future__ import annotations

import hashlib
import os
import re
import stat
import warnings
from collections.abc import Iterable, Iterator, Mapping
from contextlib import suppress
from dataclasses import fields, is_dataclass
from functools import cache
from itertools import islice
from pathlib import Path
from typing import Any

from vivat.errors import Remark

_DEPTH_MAX = 4
_FOLDER_ENTRIES_MAX = 100_000


def with_versions(slices: Mapping[str, Any]) -> dict[str, Any]:
    """Adds the version to the name of each slice whose items name files."""
    # Many items may name the same folder.
    version_of = cache(_version)
    named = {}
    for name, items in slices.items():
        versions = sorted(filter(None, map(version_of, _paths(items, _DEPTH_MAX))))
        named[f"{name}@{_digest(versions)}" if versions else name] = items
    return named


def without_version(name: str) -> str:
    """Takes off the version, which older workers leave in the names of inputs and results."""
    return re.sub("@[0-9a-f]{16}", "", name)


def _digest(values: list[Any]) -> str:
    return hashlib.sha256(repr(values).encode()).hexdigest()[:16]


def _version(value: str | Path) -> str | None:
    """Returns the version of a file or folder, or `None` if there are no such files."""
    path = str(value)
    # Most texts are data. Those like "." or "/home" only happen to name a folder.
    is_meant = isinstance(value, Path) or (os.path.isabs(path) and "/" in path.strip("/."))
    files = _files_below(path) if is_meant and os.path.isdir(path) else [path]
    stamps = sorted(stamp for file in files for stamp in _stamps(file))
    return _digest(stamps) if stamps else None


def _paths(value: Any, depth: int) -> Iterator[str | Path]:
    """Yields what may be a path in a value."""
    if isinstance(value, str):
        yield value
    elif isinstance(value, os.PathLike):
        yield Path(os.fsdecode(value))
    elif depth:
        for part in _parts(value):
            yield from _paths(part, depth - 1)


def _parts(value: Any) -> Iterable[Any]:
    if isinstance(value, Mapping):
        return value.values()
    if isinstance(value, (tuple, list, set, frozenset)):
        return value
    if is_dataclass(value):
        return [getattr(value, field.name, None) for field in fields(value)]
    return list(getattr(value, "__dict__", {}).values())


def _files_below(folder: str) -> Iterator[str]:
    entries = (
        os.path.join(parent, name)
        for parent, folders, files in os.walk(folder)
        for name in (*files, *folders)
    )
    yield from islice(entries, _FOLDER_ENTRIES_MAX)
    if next(entries, None):
        text = (
            f"reuse compares only {_FOLDER_ENTRIES_MAX:,} files of the folder {folder}; "
            "after a change in others, save with overwrite=True instead"
        )
        warnings.warn(Remark(text, "reuse-large-folder"), stacklevel=1)


def _stamps(path: str) -> Iterator[tuple[str, int, int, int]]:
    """Yields what changes with a file, if there is one. No tool can restore `st_ctime`."""
    with suppress(OSError, ValueError):
        found = os.stat(path)
        if stat.S_ISREG(found.st_mode):
            yield path, found.st_size, found.st_mtime_ns, found.st_ctime_ns
