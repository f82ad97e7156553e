"""Reads what users name as requirements: lines, files of lines, other files, and folders.

It only finds the local files that a line needs. pip reads the lines on the worker. pip's own reader
is not used here, because it is private, and the user's Python may have no pip.
"""

from __future__ import annotations

import hashlib
import os
import re
from collections.abc import Iterator
from dataclasses import dataclass, replace
from pathlib import Path
from urllib.parse import unquote

from vivat._requirements.installer import without_passwords
from vivat._requirements.lock_files import LockFile
from vivat._requirements.project_files import is_project
from vivat._requirements.pyprojects import (
    Choice,
    Pyproject,
    add_project,
    by_name,
    dependency_lines,
    table_at,
)
from vivat._requirements.requirement_lines import (
    Packages,
    as_list,
    checked,
    existing,
    missing,
    parse,
    split_extras,
    with_marker,
)
from vivat._requirements.version_ranges import allows_this_python, note_other_python
from vivat.errors import usage

_COMMENT = re.compile(r"(^|\s+)#.*")
_CONTINUATION = re.compile(r"\s*(--hash|--config-settings|-C|[;,=<>!]|~=)")
_OPTION = re.compile(r"(--[\w-]+|-\w?)[=\s]*(.*)")
_NEXT_OPTION = re.compile(r"\s+(?=-\S)")
_LATER_LINKS = re.compile(r"""\s+(?=(?:-f|--find-links)[=\s]*("[^"]*"|'[^']*'|\S+))""")
_QUOTED = re.compile(r"""(["'])(.*?)\1(.*)""")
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
    """Adds to the packages. A path is looked for beside its file, and then where pip looks."""

    packages: Packages
    working_directory: Path
    # The folder of the current file, unless the lines come from the user's call.
    folder: Path | None = None
    # The files that include the current one.
    above: tuple[Path, ...] = ()
    is_constraint: bool = False

    @property
    def base(self) -> Path:
        """Where a path is looked for first."""
        return self.folder or self.working_directory

    def add_text(self, text: str, name: str) -> None:
        """Adds the lines of a requirements file."""
        for number, line in _logical_lines(text):
            self.add_line(line, f"{name}, line {number}")

    def add_line(self, line: str, origin: str) -> None:
        """Adds an option, a path or a package."""
        if not line.startswith("-") and "://" not in _with_variables(line):
            # Those in an address may be passwords, which only the workers should have.
            line = _with_variables(line)
        line = self._with_local_path(line)
        requirement = parse(line)
        if line.startswith("-") and (later := self._later_links(line)):
            self.add_line(line[: later.start()], origin)
            self.add_line(line[later.end() :], origin)
        elif option := _OPTION.fullmatch(line):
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

    def _later_links(self, line: str) -> re.Match[str] | None:
        """Finds a `--find-links` after another option, if workers cannot have its folder."""
        for found in _LATER_LINKS.finditer(line):
            if not os.path.isabs(_expanded(found[1])) and os.path.exists(self._places(found[1])[0]):
                return found
        return None

    def _with_local_path(self, line: str) -> str:
        """Turns `NAME @ file:///PATH`, as `pip freeze` writes it, into a path if that is here."""
        found = _FILE_URL.fullmatch(line)
        if not found or not os.path.exists(path := self._places(unquote(found["path"]))[0]):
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
            # pip looks for these only beside the file.
            existing(self.base / _expanded(split_path(value)[0]), origin)
            replace(self, is_constraint=option == "--constraint").add_path(value, origin)
        elif option == "--editable":
            # A link to the sources would lead nowhere after the installation.
            value = "".join(found.groups()[1:]) if (found := _QUOTED.match(value)) else value
            is_path = is_local and not value.startswith("file:")
            self.add_line(os.path.join(".", value) if is_path else value, origin)
        elif option == "--find-links":
            self._add_links(line, value, origin)
        elif option == "--no-index" and value:
            self.packages.add_option(option)
            self.add_line(value, origin)
        elif option in ("--requirement", "--constraint", "--require-hashes"):
            self.packages.lines.append(line)
        else:
            self.packages.add_option(line)

    def _add_links(self, line: str, value: str, origin: str) -> None:
        """Adds a line that begins with `--find-links`. Further options may follow its value."""
        word, *rest = _NEXT_OPTION.split(value, maxsplit=1)
        if "://" in word:
            self.packages.add_option(line)
            return
        if os.path.exists(self._places(value)[0]):
            word, rest = value, []
        elif quoted := _QUOTED.match(value):
            word, rest = quoted[2], [quoted[3].strip()]
        place = self.packages.send(self._existing(self._places(word), origin))
        self.packages.add_option(" ".join(["--find-links", place, *rest]))

    def _places(self, word: str) -> list[Path]:
        """Returns the places that a path may mean. Those that exist come first."""
        places = [folder / _expanded(word) for folder in (self.base, self.working_directory)]
        return sorted(dict.fromkeys(places), key=lambda place: not os.path.exists(place))

    def _existing(self, places: list[Path], origin: str) -> Path:
        if len(places) > 1 and not os.path.exists(places[0]):
            raise missing(f"{origin}: neither {places[0]} nor {places[1]} exists")
        return existing(places[0], origin)

    def _chosen(self, word: str, origin: str) -> Path:
        """Returns the file or project that a line names."""
        # In `requirements/dev.txt`, the `.` beside the file exists and is no project.
        usable = [place for place in self._places(word) if place.is_file() or is_project(place)]
        is_for_pip = usable and (usable[0].is_dir() or usable[0].name.endswith(_ARCHIVES))
        if is_for_pip and len({place.resolve() for place in usable}) > 1:
            text = f"{origin}: {usable[0]} is installed, and pip would take {usable[1]}"
            self.packages.add_remark("package-sources", text)
        return usable[0] if usable else self._existing(self._places(word), origin)

    def add_path(self, text: str, origin: str) -> None:
        """Adds a file or a folder, with extras as in `pyproject.toml[plots]`."""
        word, extras, marker, options = split_path(text)
        path = self._chosen(word, origin)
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
            inner = replace(self, folder=path.parent, above=(*self.above, path.resolve()))
            known = len(self.packages.lines)
            inner.add_text(_text(path), str(path))
            added = self.packages.lines[known:]
            if not self.above and all(re.search("--(require-)?hash", line) for line in added):
                self.packages.hashed.update(added)

    def _add_described(self, path: Path, extras: list[str], marker: str) -> None:
        """Adds a project, its dependencies alone, or a lock file."""
        if path.is_dir() or path.stem == "setup":
            folder = path if path.is_dir() else path.parent
            add_project(self.packages, folder, Choice(extras, has_groups=True), marker)
            return
        project = Pyproject(path)
        if path.name != "pyproject.toml" and not project.name:
            LockFile(self.packages, path, project.tables, extras).add()
            return
        if not allows_this_python(project.pythons()):
            note_other_python(self.packages, path, project.pythons())
        if project.is_dynamic():
            lists = table_at(project.tables, "tool.setuptools.dynamic.dependencies.file")
            if not lists:
                hint = f"name the project's folder, {path.parent}/, so that workers build it"
                raise usage(f"{path} does not list its dependencies", hint)
            for name in as_list(lists):
                replace(self, folder=path.parent).add_path(name, str(path))
        dynamic = by_name(table_at(project.tables, "tool.setuptools.dynamic.optional-dependencies"))
        for extra in filter(dynamic.get, extras):
            for name in as_list(dynamic[extra]["file"]):
                replace(self, folder=path.parent).add_path(name, str(path))
        listed = [name for name in extras if name in project.names() or name not in dynamic]
        choice = Choice(listed, has_groups=True)
        self.packages.lines.extend(dependency_lines(self.packages, project, choice, marker))


def _expanded(word: str) -> str:
    """Returns a path without its quotes, and with the values of `~` and `${NAME}`."""
    return _with_variables(os.path.expanduser(word.strip("'\" ")))


def _with_variables(text: str) -> str:
    return re.sub(r"\$\{([A-Z0-9_]+)\}", lambda found: os.environ.get(found[1], found[0]), text)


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
    """Yields lines without comments and with their continuations, and where they begin.

    A line with only a comment ends a continuation, as for pip. But what is no line by itself, like
    a further hash, still continues it.
    """
    first, joined, follows_comment = 0, "", False
    for number, line in enumerate([*text.splitlines(), ""], 1):
        if line.lstrip().startswith("#"):
            follows_comment = True
            continue
        if follows_comment and not _CONTINUATION.match(line):
            yield from _without_comment(first, joined)
            first, joined = 0, ""
        first, joined, follows_comment = first or number, joined + line.rstrip("\\"), False
        if not line.endswith("\\"):
            yield from _without_comment(first, joined)
            first, joined = 0, ""


def _without_comment(number: int, line: str) -> Iterator[tuple[int, str]]:
    if whole := _COMMENT.sub("", line).strip():
        yield number, whole
