"""Chooses the files that a worker needs to build a local project.

A project's folder often has data, results and credentials, too. They must stay here, and a new
result must not cause a new installation. So only code and import packages travel, and what the
build's settings name.
"""

from __future__ import annotations

import os
import re
import subprocess
from collections.abc import Iterator
from pathlib import Path

from vivat.errors import usage

# A folder with one of these is a project.
BUILD_FILES = ("pyproject.toml", "setup.py", "setup.cfg")
_SETTINGS = (*BUILD_FILES, "MANIFEST.in", "hatch.toml", "CMakeLists.txt", "meson.build")
_METADATA = re.compile(
    r"(?i)(readme|licen[cs]es?|copying|notice|version|pkg-info|cargo|requirements)([._-].*)?"
)
_CODE = (".py", ".pyi", ".pyx", ".pxd", ".c", ".cc", ".cpp", ".h", ".hpp", ".cu", ".rs", ".f90")
_BUILT = ("build", "dist", "target")
# Virtual environments, those of conda, and caches have one of these.
_FOREIGN_MARKS = ("pyvenv.cfg", "conda-meta", "CACHEDIR.TAG")
# Settings that mention files without needing them, with their continuation lines.
_IRRELEVANT = re.compile(
    r'(?m)#.*|^([ \t]*)"?(?:[\w-]*(?:exclude|ignore)|prune|description|keywords).*(?:\n\1[ \t].*)*'
    r"|^\[(?:tool:|flake8|mypy|coverage|isort).*(?:\n(?!\[).*)*"
)
_BYTES_MAX = 256 << 20
_GIT_SECONDS_MAX = 60


def is_project(path: Path) -> bool:
    """Returns true if pip can build this folder."""
    return any(os.path.isfile(path / name) for name in BUILD_FILES)


def sources(project: Path, name: str, build_tables: str) -> list[Path]:
    """Returns the files to send, in a fixed order. `build_tables` is JSON from `pyproject.toml`."""
    named = _named_in_settings(project, build_tables)
    tops = (entry for entry in _entries(project) if entry.name not in _BUILT)
    files = [file for top in tops for file in _files(top, (project.resolve(),))]
    whole = {file.parent for file in files if file.name == "__init__.py"}
    whole |= {*named, project / "src", project / name.replace("-", "_")}
    whole |= {entry for entry in _entries(project) if _METADATA.fullmatch(entry.name)}
    whole -= {project, *project.parents}

    chosen = [file for file in files if file.suffix in _CODE or whole & {file, *file.parents}]
    ignored = _ignored_by_git(project, chosen) - named
    chosen = [file for file in chosen if file not in ignored and file.suffix != ".identity"]

    sizes = {file: file.stat().st_size for file in chosen}
    if sum(sizes.values()) > _BYTES_MAX:
        raise usage(
            f"the project {project} has over {_BYTES_MAX >> 20} MiB in its folders of code; "
            f"the largest file is {max(sizes, key=sizes.__getitem__)}",
            "move the data out, or build a wheel and name that",
        )
    return chosen


def _named_in_settings(project: Path, build_tables: str) -> set[Path]:
    """Returns all that may be paths in the build's settings. A pattern gives its folder."""
    names = set(_SETTINGS)
    for name in _SETTINGS:
        if (project / name).is_file():
            text = (project / name).read_text("utf-8", "replace")
            text = _IRRELEVANT.sub("", build_tables if name == "pyproject.toml" else text)
            before = "[\"']" if name.endswith((".py", ".toml")) else r"[\s\"'(=]"
            names.update(re.findall(rf"{before}\.?/?(\w[\w./-]*)", text))
    return {project / name for name in names}


def _ignored_by_git(project: Path, files: list[Path]) -> set[Path]:
    """Returns none without Git, or if Git ignores the whole project."""
    words = ["git", "ls-files", "-z", "--others", "--ignored", "--exclude-standard", "--directory"]
    try:
        listed = subprocess.run(words, cwd=project, capture_output=True, timeout=_GIT_SECONDS_MAX)
    except FileNotFoundError:
        return set()
    paths = {project / os.fsdecode(name) for name in listed.stdout.split(b"\0") if name}
    if paths & {project, *(project / name for name in BUILD_FILES)}:
        return set()
    return {file for file in files if paths & {file, *file.parents}}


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
