"""Checks single requirements, and collects them with the local files that they need."""

from __future__ import annotations

import re
from collections.abc import Collection, Iterable, Mapping, Sequence
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

from vivat._requirements.installer import normalized, without_passwords
from vivat.errors import NotFound, usage

Table = Mapping[str, Any]

# The installer's page with `Packages.links`.
LINKS = "links.html"

_NAME = r"[A-Za-z0-9](?:[\w.-]*[A-Za-z0-9])?"
_CLAUSE = r"(?:===|[=!~<>]=|[<>])\s*[\w*][\w.*+!-]*"
# This accepts more than pip does, whose rules depend on its release. It finds the common typos.
_REQUIREMENT = re.compile(
    rf"(?P<name>{_NAME})\s*(?:\[(?P<extras>[\w\s,.-]*)\])?\s*"
    rf"(?:@\s*(?P<url>\S+?)|\(?\s*(?P<versions>(?:{_CLAUSE}[\s,]*)*)\)?)"
    r"\s*(?:;\s*(?P<marker>.+?))?(?P<options>\s+(?:--|-C).*)?"
)
_TYPO = re.compile(rf"({_NAME}(?:\[.*\])?)\s*(=>|=<|[=^~@: ])\s*(\d[\w.*]*)(?:=\w+)?")
# The parts of a marker: a bracket, `and`, `or`, or a comparison with its sign.
_OPERAND = r"""(?:"[^"]*"|'[^']*'|[\w.]+)"""
_MARKER_PART = re.compile(
    rf"\s*(?:([()]|and\b|or\b)|({_OPERAND})\s*([=!~<>]+|not\s+in|in)\s*({_OPERAND}))"
)
_OPPOSITE = {"==": "!=", "!=": "==", "<": ">=", ">=": "<", ">": "<=", "<=": ">", "in": "not in"}
# De Morgan's laws. The brackets keep the precedence, which `and` and `or` exchange.
_DUAL = {"(": "((", ")": "))", "and": " or ", "or": ") and ("}
# Texts of one kind. All members of a workspace may have the same cause.
_REMARKS_MAX = 3
_MEANT = {"=>": ">=", "=<": "<=", "^": ">=", "~": "~="}
_TRUE, FALSE = "os_name != 'none'", "os_name == 'none'"
_EXTRA = re.compile(r"""extra\s*(?P<sign>[=!]=)\s*['"](?P<name>[^'"]*)['"]""")
_MEMBER = re.compile(
    r"""['"](?P<name>[^'"]*)['"]\s*(?P<sign>not in|in)\s+(?:extras|dependency_groups)"""
)
_PYPI = re.compile(r"https://pypi\.(python\.)?org/simple/?")


@dataclass
class Requirement:
    """A line like `pandas[excel]>=2; os_name == 'posix'`, and its parts."""

    text: str
    name: str
    extras: list[str]
    versions: str
    url: str
    marker: str
    # Those like ` --hash=...`.
    options: str


def parse(text: str) -> Requirement | None:
    """Returns the parts of a line, or `None` if it does not begin with a package."""
    found = _REQUIREMENT.fullmatch(text.strip())
    if not found or _TYPO.fullmatch(text):
        return None
    parts = found.groupdict("")
    name, extras = normalized(parts["name"]), split_extras(parts["extras"])
    versions, url, marker = parts["versions"].strip(), parts["url"], parts["marker"]
    return Requirement(text.strip(), name, extras, versions, url, marker, parts["options"])


def checked(text: str, origin: str) -> Requirement:
    """Returns the parts of a line. `origin` tells the user where a wrong one is."""
    if requirement := parse(text):
        return requirement
    hint = "write one package on a line, like pillow==11.0.0 or pandas>=2"
    if typo := _TYPO.fullmatch(text):
        hint = f"did you mean {typo[1]}{_MEANT.get(typo[2], '==')}{typo[3]}?"
    raise usage(f"{origin}: `{without_passwords(text)}` is not a requirement", hint)


def split_extras(text: str) -> list[str]:
    """Returns the names in a text like `[excel, plot]`."""
    return [normalized(name) for name in re.findall(_NAME, text)]


def with_marker(text: str, marker: str) -> str:
    """Returns a line that holds only where the marker is true. An empty marker always is."""
    return f"{text} ; {marker}" if marker else text


def all_of(*markers: str) -> str:
    """Returns the marker that is true where all of these are."""
    given = [marker for marker in markers if marker]
    return given[0] if len(given) == 1 else " and ".join(f"({marker})" for marker in given)


def negated(marker: str) -> str | None:
    """Returns the marker that is true where this one is false, or `None` if there is none."""
    parts = []
    for word, left, sign, right in _MARKER_PART.findall(marker):
        opposite = "in" if sign.startswith("not") else _OPPOSITE.get(sign)
        if not word and not opposite:
            return None
        parts.append(_DUAL[word] if word else f"{left} {opposite} {right}")
    return f"({''.join(parts)})" if parts else None


def decided(marker: str, chosen: Collection[str]) -> str:
    """Replaces the conditions on extras and groups, which pip does not know, by constants."""

    def constant(found: re.Match[str]) -> str:
        is_chosen = normalized(found["name"]) in chosen
        return _TRUE if is_chosen == (found["sign"] in ("==", "in")) else FALSE

    marker = _MEMBER.sub(constant, _EXTRA.sub(constant, marker))
    return "" if marker == _TRUE else marker


def as_list(value: Any) -> list[Any]:
    """Returns the alternatives of a setting that may have one or several."""
    return value if isinstance(value, list) else [value]


def brackets(extras: Sequence[str]) -> str:
    """Returns extras as they follow a name."""
    return f"[{','.join(extras)}]" if extras else ""


def existing(path: Path, origin: str) -> Path:
    """Returns the path, or raises `NotFound`."""
    if not path.exists():
        raise missing(f"{origin}: {path} does not exist")
    return path


def missing(message: str) -> NotFound:
    """Returns the error for a path that does not exist."""
    hint = "name packages, a requirements or lock file, a pyproject.toml or a project's folder"
    return NotFound(message, code="not-found", hint=hint, exit=3)


@dataclass
class LocalProject:
    """A project that is installed with these extras where the marker holds."""

    folder: Path
    extras: Sequence[str]
    marker: str


@dataclass(frozen=True)
class Index:
    """A place with packages. An empty `url` stands for the worker's own indexes."""

    url: str
    # It is one folder or page with the files of all its packages.
    is_flat: bool = False
    # The statuses other than 404 with which it says that it lacks a package.
    absent_codes: tuple[int, ...] = ()

    @staticmethod
    def from_url(url: str, absent_codes: Iterable[int] = ()) -> Index:
        """Returns the index at a URL. PyPI becomes the worker's index, which may be a mirror."""
        return Index("" if _PYPI.fullmatch(url) else url, absent_codes=tuple(absent_codes))


@dataclass
class Packages:
    """All that pip gets. Paths in the lines are those inside the installer."""

    # pip finds the dependencies of these.
    lines: list[str] = field(default_factory=list)
    # Those of the lines that come from files in which every line has hashes.
    hashed: set[str] = field(default_factory=set)
    # These come from lock files, which list all dependencies.
    locked: list[str] = field(default_factory=list)
    constraints: list[str] = field(default_factory=list)
    # Lines like `--index-url URL`.
    options: list[str] = field(default_factory=list)
    # The addresses of the files that lock files name, unless they are on PyPI.
    links: list[str] = field(default_factory=list)
    # Patterns for the names of packages, each with a marker and the only index that may serve it.
    bound: list[tuple[str, str, Index]] = field(default_factory=list)
    # Any other package comes from the first of these lists that has it, or else from pip's indexes.
    preferred: list[list[Index]] = field(default_factory=list)
    # Whether a locked package needs an index, if only to be built.
    lock_needs_index: bool = False
    # The lines of local projects, with the projects' names.
    projects: dict[str, str] = field(default_factory=dict)
    # The same lines in their parts, by the projects' names.
    local_projects: dict[str, list[LocalProject]] = field(default_factory=dict)
    # Whether a local project asks for another version of Python. pip would refuse to install it.
    has_other_python: bool = False
    project_dependencies: list[str] = field(default_factory=list)
    # Whether a project tells its dependencies only when it is built.
    has_dynamic_project: bool = False
    files: dict[str, bytes] = field(default_factory=dict)
    executables: list[str] = field(default_factory=list)
    # Texts for the user, by their kinds.
    remarks: dict[str, str] = field(default_factory=dict)
    _folders: dict[Path, str] = field(default_factory=dict)

    def folder_for(self, path: Path) -> str:
        """Returns the installer's folder for a local path. It is the same on every machine."""
        return self._folders.setdefault(path.resolve(), f"local/{len(self._folders)}")

    def send(self, path: Path) -> str:
        """Adds a file, or the files of a folder, and returns its path for pip."""
        folder = self.folder_for(path)
        for file in sorted(path.iterdir()) if path.is_dir() else [path]:
            if file.is_file():
                self.files[f"{folder}/{file.name}"] = file.read_bytes()
        return f"./{folder}/{'' if path.is_dir() else path.name}"

    def add_option(self, line: str) -> None:
        """Adds an option once."""
        if line not in self.options:
            self.options.append(line)

    def bind(self, name: str, marker: str, index: Index) -> None:
        """Lets only this index serve a package, where the marker holds."""
        if (name, marker, index) not in self.bound:
            self.bound.append((name, marker, index))

    def prefer(self, indexes: list[Index]) -> None:
        """Lets these indexes serve all that they have, unless earlier ones have it."""
        if indexes not in self.preferred:
            self.preferred.append(indexes)

    def add_remark(self, kind: str, text: str) -> None:
        """Adds a text to the remark of its kind."""
        earlier = self.remarks.get(kind, "")
        if text not in earlier and earlier.count("\n") < _REMARKS_MAX - 1:
            self.remarks[kind] = f"{earlier}\n{text}".strip()

    def text(self) -> str:
        """Returns all lines and addresses."""
        urls = [index.url for _, _, index in self.bound]
        urls += [index.url for indexes in self.preferred for index in indexes]
        lines = self.lines + self.locked + self.constraints + self.options
        return "\n".join(lines + self.links + urls)

    def contents(self) -> list[bytes]:
        """Returns all that leaves this machine."""
        return [self.text().encode(), *self.files.values()]

    def named(self) -> list[Requirement]:
        """Returns the requirements that have a name."""
        return [found for found in map(parse, self.lines + self.locked) if found]

    def remove(self, name: str) -> list[Requirement]:
        """Removes the lines of a package, and returns them."""
        removed = [requirement for requirement in self.named() if requirement.name == name]
        texts = {requirement.text for requirement in removed}
        self.lines = [line for line in self.lines if line not in texts]
        self.locked = [line for line in self.locked if line not in texts]
        return removed
