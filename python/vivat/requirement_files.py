"""Reads what users name as requirements: lines, files of lines, other files, and folders."""

from __future__ import annotations

import hashlib
import os
import re
from collections.abc import Iterator
from dataclasses import dataclass, replace
from pathlib import Path
from urllib.parse import unquote

from vivat.errors import usage
from vivat.installer import without_passwords
from vivat.lock_files import LockFile
from vivat.pyprojects import Pyproject, add_project, as_list, dependency_lines, table_at
from vivat.requirement_lines import Packages, checked, existing, parse, split_extras, with_marker

_COMMENT = re.compile(r"(^|\s+)#.*")
_OPTION = re.compile(r"(--[\w-]+|-\w?)[=\s]*(.*)")
_SHORT = {"-r": "--requirement", "-c": "--constraint", "-f": "--find-links", "-e": "--editable"}
# A path, its extras, its marker and its options.
_PATH = re.compile(r"(.*?)(\[[\w\s,.-]*\])?(?:\s*;\s*(.*?))?(\s+--.*)?", re.DOTALL)
_FILE_URL = re.compile(
    r"(?:-e\s+)?(?:[\w.-]+(?P<extras>\[.*?\])?\s*@\s*)?"
    r"file:(?://)?(?P<path>[^\s#;]+)(?:#egg=[\w.-]+|#sha256=(?P<hash>\w+))?(?P<rest>[\s;].*|)"
)
_ARCHIVES = (".whl", ".zip", ".tar.gz", ".tgz", ".tar.bz2", ".tar.xz", ".tar")
# A word with one of these endings is a path even if it does not exist. `flufl.lock` is a package.
_FILES = (".txt", ".toml", "uv.lock", "poetry.lock", *_ARCHIVES)


def split_path(text: str) -> tuple[str, ...]:
    """Returns the path, the extras in their brackets, the marker and the options of a line."""
    found = _PATH.fullmatch(text)
    return (text, "", "", "") if not found or os.path.exists(text) else found.groups("")


@dataclass
class Reader:
    """Adds to the packages. Paths are relative to the file that has them."""

    packages: Packages
    base: Path = Path()
    # The files that include the current one.
    above: tuple[Path, ...] = ()
    is_constraint: bool = False

    def add_text(self, text: str, name: str) -> None:
        """Adds the lines of a requirements file."""
        for number, line in _logical_lines(text):
            self.add_line(line, f"{name}, line {number}")

    def add_line(self, line: str, origin: str) -> None:
        """Adds an option, a path or a package."""
        line = self._with_local_path(line)
        requirement = parse(line)
        if option := _OPTION.fullmatch(line):
            self._add_option(line, _SHORT.get(option[1], option[1]), option[2], origin)
        elif "://" in line or "${" in line or line.startswith("file:"):
            # Only the worker can check these.
            self._keep(line)
        elif requirement and requirement.url:
            path = f"{requirement.url}[{','.join(requirement.extras)}]"
            self.add_path(with_marker(path.removesuffix("[]"), requirement.marker), origin)
        elif self._is_path(split_path(line)[0].strip("'\"")):
            self._add_local(line, origin)
        else:
            self._keep(checked(line, origin).text)

    def _with_local_path(self, line: str) -> str:
        """Turns `NAME @ file:///PATH`, as `pip freeze` writes it, into a path if that is here."""
        found = _FILE_URL.fullmatch(line)
        if not found or not os.path.exists(path := self.base / unquote(found["path"])):
            return line
        if found["hash"] and hashlib.sha256(path.read_bytes()).hexdigest() != found["hash"]:
            raise usage(f"`{line}`: the file has another hash")
        return f"{path.absolute()}{found['extras'] or ''}{found['rest']}"

    def _keep(self, line: str) -> None:
        (self.packages.constraints if self.is_constraint else self.packages.lines).append(line)

    def _is_path(self, word: str) -> bool:
        if word.startswith(".") or "/" in word or word.endswith(_FILES):
            return True
        return word.endswith((".in", ".lock")) and os.path.isfile(self.base / word)

    def _add_local(self, line: str, origin: str) -> None:
        path = split_path(line)[0]
        if os.path.isabs(path) and not os.path.exists(path) and not path.endswith(_FILES):
            # The workers may have this project.
            self._keep(line)
        else:
            self.add_path(line, origin)

    def _add_option(self, line: str, option: str, value: str, origin: str) -> None:
        is_local = "://" not in value
        if option in _SHORT.values() and not value:
            raise usage(f"{origin}: `{without_passwords(line)}` lacks a path")
        if option in ("--requirement", "--constraint") and is_local:
            replace(self, is_constraint=option == "--constraint").add_path(value, origin)
        elif option == "--editable":
            # A link to the sources would lead nowhere after the installation.
            self.add_line(os.path.join(".", value.strip("'\"")) if is_local else value, origin)
        elif option == "--find-links" and is_local:
            value, space, rest = value.partition(" --")
            place = self.packages.send(self._existing(value, origin))
            self.packages.add_option(f"{option} {place}{space}{rest}")
        elif option == "--no-index" and value:
            self.packages.add_option(option)
            self.add_line(value, origin)
        elif option in ("--requirement", "--constraint", "--require-hashes"):
            self.packages.lines.append(line)
        else:
            self.packages.add_option(line)

    def _existing(self, word: str, origin: str) -> Path:
        return existing(self.base / os.path.expanduser(word.strip("'\" ")), origin)

    def add_path(self, text: str, origin: str) -> None:
        """Adds a file or a folder, with extras as in `pyproject.toml[plots]`."""
        word, extras, marker, options = split_path(text)
        path = self._existing(word, origin)
        if path.name.endswith(_ARCHIVES):
            self._keep(with_marker(self.packages.send(path) + extras, marker) + options)
        elif path.is_dir() or path.name in ("setup.py", "setup.cfg") or _is_toml(path):
            try:
                self._add_described(path, split_extras(extras), marker)
            except (LookupError, TypeError, AttributeError, ValueError) as error:
                hint = "write it again with its tool, or export it as a requirements file"
                raise usage(f"{path} has a missing or wrong field: {error}", hint) from error
        elif extras:
            raise usage(f"{origin}: {path} is a list of packages, and has no extras")
        elif path.resolve() in self.above:
            raise usage(f"{path} includes itself", "remove the line with -r or -c that leads back")
        else:
            inner = replace(self, base=path.parent, above=(*self.above, path.resolve()))
            known = len(self.packages.lines)
            inner.add_text(_text(path), str(path))
            added = self.packages.lines[known:]
            if not self.above and all(re.search("--(require-)?hash", line) for line in added):
                self.packages.hashed.update(added)

    def _add_described(self, path: Path, extras: list[str], marker: str) -> None:
        """Adds a project, its dependencies alone, or a lock file."""
        if path.is_dir() or path.stem == "setup":
            add_project(self.packages, path if path.is_dir() else path.parent, extras, marker)
            return
        project = Pyproject(path)
        if path.name != "pyproject.toml" and not project.name:
            LockFile(self.packages, path, project.tables, extras).add()
            return
        if project.is_dynamic():
            lists = table_at(project.tables, "tool.setuptools.dynamic.dependencies.file")
            if not lists:
                hint = f"name the project's folder, {path.parent}/, so that workers build it"
                raise usage(f"{path} does not list its dependencies", hint)
            for name in as_list(lists):
                replace(self, base=path.parent).add_path(name, str(path))
        self.packages.lines.extend(dependency_lines(self.packages, project, extras, marker))


def _is_toml(file: Path) -> bool:
    # Rye's `requirements.lock` is a list of lines.
    has_tables = file.suffix == ".lock" and re.search(r"(?m)^(\[|\w+ = )", _text(file))
    return file.suffix == ".toml" or bool(has_tables)


def _text(file: Path) -> str:
    data = file.read_bytes()
    # PowerShell writes `pip freeze > FILE` as UTF-16.
    is_wide = data[:2] in (b"\xff\xfe", b"\xfe\xff")
    return data.decode("utf-16" if is_wide else "utf-8-sig", "replace")


def _logical_lines(text: str) -> Iterator[tuple[int, str]]:
    """Yields lines without comments and with their continuations, and where they begin."""
    first, joined = 0, ""
    for number, line in enumerate([*text.splitlines(), ""], 1):
        if line.lstrip().startswith("#"):
            continue
        first, joined = first or number, joined + line.removesuffix("\\")
        if not line.endswith("\\"):
            if whole := _COMMENT.sub("", joined).strip():
                yield first, whole
            first, joined = 0, ""
