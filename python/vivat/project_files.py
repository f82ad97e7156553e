"""Chooses the files that a worker needs to build a local project.

A project's folder often has data, results and credentials, too. They must stay here, and a new
result must not cause a new installation. So only code travels, and what the build's settings name.
"""

from __future__ import annotations

import os
import re
from collections.abc import Iterator
from pathlib import Path

from vivat.errors import usage

# A folder with one of these is a project.
BUILD_FILES = ("pyproject.toml", "setup.py", "setup.cfg")
_SETTINGS = (*BUILD_FILES, "MANIFEST.in", "hatch.toml", "CMakeLists.txt", "meson.build")
_METADATA = re.compile(
    r"(?i)readme|licen[cs]e|copying|notice|version|pkg-info|cargo\.|requirements"
)
_CODE = (".py", ".pyi", ".pyx", ".pxd", ".c", ".cc", ".cpp", ".h", ".hpp", ".cu", ".rs", ".f90")
_BUILT = ("build", "dist", "target")
# Virtual environments, those of conda, and caches have one of these.
_FOREIGN_MARKS = ("pyvenv.cfg", "conda-meta", "CACHEDIR.TAG")
# Settings that mention files without needing them, with their continuation lines.
_IRRELEVANT = re.compile(
    r"(?m)#.*|^([ \t]*)(?:[\w-]*(?:exclude|ignore)|prune|description|keywords).*(?:\n\1[ \t].*)*"
)
_BYTES_MAX = 256 << 20


def is_project(path: Path) -> bool:
    """Returns true if pip can build this folder."""
    return any(os.path.isfile(path / name) for name in BUILD_FILES)


def sources(project: Path) -> list[Path]:
    """Returns the files to send, in a fixed order."""
    named = _named_in_settings(project)
    chosen: list[Path] = []
    for entry in _entries(project):
        is_wanted = entry.name in named or _METADATA.match(entry.name)
        if entry.name not in _BUILT:
            files = list(_files(entry, (project.resolve(),)))
            if is_wanted or any(file.suffix in _CODE for file in files):
                chosen += files

    sizes = {file: file.stat().st_size for file in chosen}
    if sum(sizes.values()) > _BYTES_MAX:
        raise usage(
            f"the project {project} has over {_BYTES_MAX >> 20} MiB in its folders of code; "
            f"the largest file is {max(sizes, key=sizes.__getitem__)}",
            "move the data out, or build a wheel and name that",
        )
    return chosen


def _named_in_settings(project: Path) -> set[str]:
    """Returns the first parts of all that may be paths in the build's settings."""
    names = set(_SETTINGS)
    for name in _SETTINGS:
        if (project / name).is_file():
            text = _IRRELEVANT.sub("", (project / name).read_text("utf-8", "replace"))
            has_quotes = name.endswith((".py", ".toml"))
            before = "[\"']" if has_quotes else r"[\s\"'(=]"
            names.update(re.findall(rf"{before}\.?/?([\w.-]+)", text))
    return names


def _entries(folder: Path) -> Iterator[Path]:
    for entry in sorted(folder.iterdir()):
        is_generated = entry.name.endswith(("__pycache__", ".egg-info", "node_modules"))
        if not is_generated and not entry.name.startswith("."):
            yield entry


def _files(path: Path, above: tuple[Path, ...]) -> Iterator[Path]:
    """Yields the files at or below a path. `above` ends loops of links."""
    if path.is_file():
        yield path
    elif path.is_dir() and path.resolve() not in above and os.access(path, os.R_OK | os.X_OK):
        if any((path / mark).exists() for mark in _FOREIGN_MARKS):
            return
        for entry in _entries(path):
            yield from _files(entry, (*above, path.resolve()))
