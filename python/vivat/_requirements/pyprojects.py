"""Reads the dependencies in a `pyproject.toml`, and adds local projects."""

from __future__ import annotations

import json
import os
import re
from collections.abc import Collection, Iterable, Iterator, Sequence
from contextlib import suppress
from dataclasses import dataclass
from functools import cached_property
from importlib import import_module
from pathlib import Path
from typing import Any
from urllib.parse import unquote

from vivat._requirements import project_files
from vivat._requirements.indexes import ProjectIndexes, Settings
from vivat._requirements.installer import installed, normalized
from vivat._requirements.requirement_lines import (
    LocalProject,
    Packages,
    Requirement,
    Table,
    all_of,
    as_list,
    brackets,
    checked,
    existing,
    with_marker,
)
from vivat._requirements.version_ranges import allows_this_python, note_other_python, poetry_lines
from vivat.errors import usage

# A list of dependencies is known by its kind and its name. An extra and a group may share a name.
_Key = tuple[str, str]
_EXTRA, _GROUP = "extra", "group"
# uv adds its `dev-dependencies` where the user chooses the group `dev`, but not to an include.
_UV_DEV = "dev-dependencies"
_MAIN = ("", "")
# The settings that may name files for a build.
_BUILD_TABLES = (
    *("build-system", "project.readme", "project.license", "project.license-files"),
    *("tool.setuptools", "tool.setuptools_scm", "tool.hatch.build", "tool.hatch.version"),
    *("tool.hatch.metadata", "tool.poetry.packages", "tool.poetry.include", "tool.poetry.readme"),
    *("tool.flit", "tool.pdm.build", "tool.pdm.version", "tool.maturin", "tool.uv.build-backend"),
)


@dataclass(frozen=True)
class Choice:
    """The extras of a project that are asked for."""

    names: Sequence[str]
    # The user's names also choose groups. Those in a dependency do not.
    has_groups: bool = False
    # The projects that depend on this one, each with its extras.
    above: tuple[tuple[Path, Sequence[str]], ...] = ()

    def below(self, project: Pyproject, extras: Sequence[str]) -> Choice:
        """Returns the choice for a dependency of the project that this choice is for."""
        return Choice(extras, above=(*self.above, (project.file.parent.resolve(), self.names)))


def read_toml(file: Path) -> dict[str, Any]:
    """Returns the tables of a file."""
    # Before 3.11, the Python that the command line uses may have only pip's copy.
    for module in ("tomllib", "tomli", "pip._vendor.tomli"):
        with suppress(ImportError):
            try:
                return dict(import_module(module).loads(file.read_text("utf-8-sig")))
            except ValueError as error:
                raise usage(f"{file} is not valid TOML: {error}") from None
    raise usage(f"this Python cannot read {file}", "pip install tomli")


def table_at(table: Table, path: str) -> Any:
    """Returns the value at a path like `tool.uv.sources`, or an empty table."""
    for key in path.split("."):
        table = table.get(key, {})
    return table


def by_name(table: Table) -> dict[str, Any]:
    """Returns a table with normalized keys."""
    return {normalized(name): value for name, value in table.items()}


def check_extras(file: Path, chosen: Sequence[str], known: Collection[str]) -> None:
    """Refuses an extra or a group that the file lacks."""
    for name in chosen:
        if name not in known:
            hint = f"it has {', '.join(sorted(known)) or 'none'}"
            raise usage(f"{file} has no extra or group {name!r}", hint)


def direct_url(url: str, revision: str | None, subdirectory: str | None) -> str:
    """Returns the address of a repository or an archive as pip takes it."""
    url = re.sub(r"^git\+(\w+@[\w.-]+):", r"git+ssh://\1/", url)
    url += f"@{revision}" if revision else ""
    return f"{url}#subdirectory={subdirectory}" if subdirectory else url


class Pyproject:
    """A `pyproject.toml`, with the tables of uv and Poetry that say where packages come from."""

    def __init__(self, file: Path):
        self.file = file
        self.tables = read_toml(file) if file.exists() else {}
        self._project = self.tables.get("project", {})
        self._poetry = table_at(self.tables, "tool.poetry")
        self.name = normalized(self._project.get("name") or self._poetry.get("name", ""))

    def build_tables(self) -> str:
        """Returns the settings of the build as JSON."""
        return json.dumps([table_at(self.tables, path) for path in _BUILD_TABLES], indent=1)

    def is_dynamic(self) -> bool:
        """Returns true if only a build tells the dependencies."""
        if "dependencies" in self._poetry:
            return False
        if not self._project:
            has_setup = any(self.file.parent.glob("setup.*"))
            return has_setup or "dependency-groups" not in self.tables
        return "dependencies" in self._project.get("dynamic", ())

    def pythons(self) -> Any:
        """Returns the setting that says which versions of Python the project allows."""
        of_poetry = self._poetry.get("dependencies", {}).get("python", "")
        return self._project.get("requires-python") or of_poetry

    def names(self) -> set[str]:
        """Returns the names of the extras and groups."""
        return {name for _, name in self._lists if name}

    def dependencies(self, choice: Choice) -> Iterator[tuple[Requirement, Table]]:
        """Yields each dependency with its source, like `{"path": ...}`, which may be empty."""
        if choice.has_groups:
            check_extras(self.file, choice.names, self.names())
            first = [(kind, name) for name in choice.names for kind in (_EXTRA, _GROUP, _UV_DEV)]
        else:
            first = [self._key(_EXTRA, name) for name in choice.names]
        waiting = [(key, frozenset[str]()) for key in (_MAIN, *first)]
        # The list grows while it is read.
        for key, markers in waiting:
            for text, source in self._lists.get(key, ()):
                requirement = checked(text, str(self.file))
                if requirement.name == (self.name or "self"):
                    kind = _GROUP if "include-group" in source else _EXTRA
                    inner = markers | {requirement.marker}
                    more = [(self._key(kind, name), inner) for name in requirement.extras]
                    waiting += [pair for pair in more if pair not in waiting]
                else:
                    requirement.marker = all_of(*sorted(markers), requirement.marker)
                    chosen = (*choice.names, key[1])
                    for found in [source] if source else self._sources(requirement.name, chosen):
                        yield requirement, found

    def _key(self, kind: str, name: str) -> _Key:
        """Returns the extra or group of this name, preferring the kind that was asked for."""
        other = _GROUP if kind == _EXTRA else _EXTRA
        return (kind, name) if (kind, name) in self._lists else (other, name)

    @cached_property
    def _lists(self) -> dict[_Key, list[tuple[str, Table]]]:
        """The lines of the project, and those of each extra and group."""
        lists: dict[_Key, list[tuple[str, Table]]] = {}
        of_poetry = by_name(self._poetry.get("dependencies", {}))
        main = list(poetry_lines(of_poetry))
        lists[_MAIN] = [(line, source) for line, source in main if not source.get("optional")]
        for name, members in by_name(self._poetry.get("extras", {})).items():
            chosen = {member: of_poetry.get(normalized(member), "*") for member in members}
            lists[_EXTRA, name] = list(poetry_lines(chosen))

        # For these, the standard's tables replace those of Poetry.
        if "dependencies" in self._project:
            lists[_MAIN] = self._lines(self._project["dependencies"])
        for name, entries in by_name(self._project.get("optional-dependencies", {})).items():
            lists[_EXTRA, name] = self._lines(entries)

        for name, lines in self._groups():
            lists.setdefault((_GROUP, name), []).extend(lines)
        if _UV_DEV in (uv := table_at(self.tables, "tool.uv")):
            lists[_UV_DEV, "dev"] = self._lines(uv[_UV_DEV])
        return lists

    def _groups(self) -> Iterator[tuple[str, Iterable[tuple[str, Table]]]]:
        """Yields the parts of each group. Several tables may add to one."""
        standard = by_name(self.tables.get("dependency-groups", {}))
        for name, entries in standard.items():
            yield name, self._lines(entries)
        for name, group in by_name(self._poetry.get("group", {})).items():
            # For a package of the standard's group, Poetry's table only names a source.
            lines = self._lines(standard.get(name, []))
            listed = {checked(line, str(self.file)).name for line, _ in lines}
            own = group.get("dependencies", {})
            yield (
                name,
                poetry_lines({key: own[key] for key in own if normalized(key) not in listed}),
            )
            included = [{"include-group": other} for other in group.get("include-groups", ())]
            yield name, self._lines(included)
        if "dev-dependencies" in self._poetry:
            yield "dev", poetry_lines(self._poetry["dev-dependencies"])

    def _lines(self, entries: Any) -> list[tuple[str, Table]]:
        own = self.name or "self"
        return [
            (entry, {}) if isinstance(entry, str) else (f"{own}[{entry['include-group']}]", entry)
            for entry in as_list(entries)
        ]

    def _sources(self, name: str, extras: Sequence[str]) -> Iterator[Table]:
        """Yields the sources of a package. Their markers cover all machines."""
        owner = self if name in self._uv_sources else self._workspace
        of_uv = owner._uv_sources.get(name)
        of_poetry = by_name(self._poetry.get("dependencies", {})).get(name)
        is_covered = False
        for source in as_list(of_uv or of_poetry or []):
            if not isinstance(source, dict):
                continue
            if normalized(source.get("extra") or source.get("group", "")) not in ("", *extras):
                continue
            if source.get("workspace"):
                source = {**source, "path": self._workspace._member(name)}
            elif of_uv and "path" in source:
                source = {**source, "path": (owner.file.parent / source["path"]).absolute()}
            is_covered = is_covered or "marker" not in source
            yield source
        if not is_covered:
            yield {}

    @cached_property
    def _uv_sources(self) -> dict[str, Any]:
        return by_name(table_at(self.tables, "tool.uv.sources"))

    @cached_property
    def _workspace(self) -> Pyproject:
        """The root of uv's workspace if this project is a member, else this project."""
        own = self.file.resolve()
        for folder in list(own.parents)[1:]:
            if os.access(folder / "pyproject.toml", os.R_OK):
                root = Pyproject(folder / "pyproject.toml")
                return root if own in root._member_files() else self
        return self

    def _member_files(self) -> Iterator[Path]:
        yield self.file.resolve()
        for pattern in table_at(self.tables, "tool.uv.workspace.members"):
            yield from sorted(map(Path.resolve, self.file.parent.glob(f"{pattern}/pyproject.toml")))

    def _member(self, name: str) -> Path:
        for file in self._member_files():
            if Pyproject(file).name == name:
                return file.parent
        raise usage(f"{self.file}: the workspace has no member {name!r}")

    def add_indexes(self, packages: Packages, chosen: Sequence[str]) -> None:
        """Adds indexes and constraints, for these extras and groups."""
        settings = []
        for project in dict.fromkeys([self, self._workspace]):
            settings.append(Settings(project.file, project.tables.get("tool", {})))
            if (file := project.file.with_name("uv.toml")).is_file():
                settings.append(Settings(file, {"uv": read_toml(file)}))
        ProjectIndexes(packages, settings, self._with_included(chosen)).add()

        uv = {**table_at(self._workspace.tables, "tool.uv"), **table_at(self.tables, "tool.uv")}
        for line in uv.get("constraint-dependencies", ()):
            packages.constraints.append(checked(line, str(self.file)).text)
        if uv.get("override-dependencies"):
            text = f"{self.file}: pip ignores override-dependencies; name the lock file instead"
            packages.add_remark("package-sources", text)

    def _with_included(self, chosen: Sequence[str]) -> list[str]:
        """Returns these extras and groups, and all that they include."""
        names = list(chosen)
        # The list grows while it is read.
        for name in names:
            for kind in (_EXTRA, _GROUP):
                for text, _ in self._lists.get((kind, name), ()):
                    requirement = checked(text, str(self.file))
                    if requirement.name == (self.name or "self"):
                        names += [extra for extra in requirement.extras if extra not in names]
        return names


def dependency_lines(
    packages: Packages, project: Pyproject, choice: Choice, outer_marker: str = ""
) -> list[str]:
    """Returns the lines of a project's dependencies, and adds those that are local projects."""
    lines = []
    for requirement, source in project.dependencies(choice):
        marker = all_of(outer_marker, requirement.marker, source.get("marker", ""))
        named = requirement.name + brackets(requirement.extras)
        url = source.get("url") or requirement.url
        if place := source.get("path") or _local_path(url):
            path = existing(project.file.parent / place, str(project.file))
            if path.is_dir():
                add_project(packages, path, choice.below(project, requirement.extras), marker)
                continue
            text = packages.send(path) + brackets(requirement.extras)
        elif "git" in source or url:
            url = f"git+{source['git'].removeprefix('git+')}" if "git" in source else url
            revision = source.get("rev") or source.get("tag") or source.get("branch")
            text = f"{named} @ {direct_url(url, revision, source.get('subdirectory'))}"
        else:
            text = named + requirement.versions
        lines.append(with_marker(text, marker))
    project.add_indexes(packages, choice.names)
    return lines


def _local_path(url: str) -> str:
    """Returns the path in an address, also in those of Hatch and PDM. Others give an empty one."""
    path = re.sub(r"^(\{root:uri\}|file:///\$\{PROJECT_ROOT\})", ".", url)
    path = re.sub(r"^file:(//)?", "", path)
    return "" if "://" in path else unquote(path)


def add_project(packages: Packages, folder: Path, choice: Choice, marker: str) -> None:
    """Adds a local project and its dependencies."""
    if (folder.resolve(), choice.names) in choice.above:
        # Projects may depend on each other.
        return
    known = len(packages.projects)
    project = add_sources(packages, folder, choice.names, marker)
    if len(packages.projects) == known:
        return
    if project.is_dynamic():
        packages.has_dynamic_project = True
        project.add_indexes(packages, choice.names)
        return
    if not choice.has_groups and (unknown := set(choice.names) - project.names()):
        packages.add_remark("package-sources", f"{project.file} has no extra {min(unknown)!r}")
    packages.project_dependencies.extend(dependency_lines(packages, project, choice, marker))


def add_sources(packages: Packages, folder: Path, extras: Sequence[str], marker: str) -> Pyproject:
    """Adds a local project without its dependencies."""
    if not project_files.is_project(folder):
        hint = f"for a folder of wheels, write `--find-links {folder}` and name the packages"
        raise usage(f"{folder} is not a project: it has no pyproject.toml or setup.py", hint)
    project = Pyproject(folder / "pyproject.toml")
    name = project.name or normalized(re.sub(r"[^\w.-]", "-", folder.resolve().name))
    inner = f"{packages.folder_for(folder)}/{name}"
    packages.projects[with_marker(f"./{inner}{brackets(extras)}", marker)] = name
    packages.local_projects.setdefault(name, []).append(LocalProject(folder, extras, marker))
    # Such a marker probably keeps the project from the versions that it does not allow.
    if "python" not in marker and not allows_this_python(project.pythons()):
        note_other_python(packages, project.file, project.pythons())
        packages.has_other_python = True
    for file in project_files.sources(folder, name, project.build_tables()):
        path = f"{inner}/{file.relative_to(folder)}"
        packages.files[path] = file.read_bytes()
        if os.access(file, os.X_OK):
            packages.executables.append(path)

    if re.search("setuptools.scm|hatch.vcs", str(project.tables.get("build-system"))):
        # These ask Git for the version. Without a repository they read this file.
        version = installed()[name].version if name in installed() else "0"
        text = f"Metadata-Version: 2.1\nName: {name}\nVersion: {version}\n"
        packages.files.setdefault(f"{inner}/PKG-INFO", text.encode())
    return project
