"""Turns `uv.lock`, `poetry.lock` and `pylock.toml` into pinned lines with hashes.

Markers stay in the lines, because only the worker knows which of them hold there.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Callable, Collection, Iterable, Iterator, Sequence
from dataclasses import dataclass
from pathlib import Path
from urllib.parse import parse_qsl, quote, unquote, urlsplit

from vivat._requirements.installer import normalized
from vivat._requirements.pyprojects import (
    Choice,
    Pyproject,
    add_sources,
    by_name,
    check_extras,
    direct_url,
    table_at,
)
from vivat._requirements.requirement_lines import (
    FALSE,
    LINKS,
    Index,
    Packages,
    Table,
    all_of,
    as_list,
    decided,
    existing,
    parse,
    with_marker,
)
from vivat._requirements.version_ranges import allows_this_python, note_other_python
from vivat.errors import usage

# Files of PyPI are asked for by name, so that a worker's mirror can serve them.
_PYPI = "https://files.pythonhosted.org/"
# It sets the name of a group apart from that of an extra.
_GROUP = "group:"
_HASHES = ("sha256:", "sha384:", "sha512:")


@dataclass
class _Edge:
    """A dependency on the package with this position in the lock file."""

    position: int
    extras: Sequence[str]
    marker: str


def _reachable(
    roots: Iterable[_Edge], edges: Callable[[int, str], Iterable[_Edge]]
) -> dict[int, str]:
    """Returns the marker of each package that the roots need.

    A package is needed where all markers of any path to it hold. A path that has all markers of a
    known one adds nothing, which also ends cycles. `edges` gets a position, and an extra or "".
    """
    paths: dict[tuple[int, str], list[frozenset[str]]] = {}
    waiting = deque((edge, frozenset[str]()) for edge in roots)
    while waiting:
        edge, above = waiting.popleft()
        markers = above | {edge.marker} if edge.marker else above
        for extra in ("", *map(normalized, edge.extras)):
            known = paths.setdefault((edge.position, extra), [])
            if not any(path <= markers for path in known):
                known[:] = [*(path for path in known if not markers <= path), markers]
                waiting.extend((below, markers) for below in edges(edge.position, extra))
    return {
        position: " or ".join(all_of(*sorted(path)) for path in known)
        for (position, extra), known in sorted(paths.items())
        if not extra
    }


@dataclass
class LockFile:
    """A lock file, and the extras and groups that the user has chosen."""

    packages: Packages
    file: Path
    tables: Table
    extras: Sequence[str]

    def add(self) -> None:
        """Adds its packages. The tables tell which tool wrote it."""
        of_poetry = self.tables.get("metadata", {}).get("python-versions", "")
        pythons = self.tables.get("requires-python") or of_poetry
        if not allows_this_python(pythons):
            note_other_python(self.packages, self.file, pythons)
        if "lock-version" in self.tables:
            self._check_version(self.tables["lock-version"], 1)
            self._add_pylock()
        elif "content-hash" in self.tables.get("metadata", {}):
            self._check_version(self.tables["metadata"].get("lock-version", 1), 2)
            self._add_poetry()
        elif "version" in self.tables and "package" in self.tables:
            self._check_version(self.tables["version"], 1)
            self._add_uv()
        else:
            hint = "export it as a requirements file or as pylock.toml"
            raise usage(f"{self.file} is no pyproject.toml, uv.lock, poetry.lock or pylock", hint)

    def _check_version(self, version: object, major_max: int) -> None:
        if int(str(version).partition(".")[0]) > major_max:
            hint = "export it as a requirements file"
            raise usage(f"{self.file} has version {version} of its format, which is too new", hint)

    def _add_pylock(self) -> None:
        defaults = list(map(normalized, self.tables.get("default-groups", ())))
        known = [*self.tables.get("extras", ()), *self.tables.get("dependency-groups", ())]
        check_extras(self.file, self.extras, {*map(normalized, known), *defaults})
        for package in self.tables.get("packages", ()):
            marker = decided(package.get("marker", ""), [*self.extras, *defaults])
            if marker == FALSE:
                continue
            if vcs := package.get("vcs"):
                url = vcs.get("url") or (self.file.parent / vcs["path"]).resolve().as_uri()
                url = direct_url(f"{vcs['type']}+{url}", vcs["commit-id"], vcs.get("subdirectory"))
                self._add_direct(package, url, [], marker)
            elif folder := package.get("directory"):
                place = str(Path(folder["path"], folder.get("subdirectory", "")))
                self._add_direct(package, place, [], marker)
            elif archive := package.get("archive"):
                url = direct_url(archive.get("url", ""), None, archive.get("subdirectory"))
                self._add_direct(package, archive.get("path") or url, [archive], marker)
            else:
                index = package.get("index", "")
                self._add_pinned(package, _files(package), marker, self.file.parent, index)

    def _add_uv(self) -> None:
        listed = self.tables["package"]
        members = table_at(self.tables, "manifest.members")
        own = [at for at, package in enumerate(listed) if "." in package["source"].values()]
        roots = own or [at for at, package in enumerate(listed) if package["name"] in members]
        known = {name.removeprefix(_GROUP) for root in roots for name in _uv_lists(listed[root])}
        known.discard("")
        check_extras(self.file, self.extras, known)
        # Markers have such names for extras and groups that exclude each other.
        chosen = [
            f"{kind}-{len(listed[root]['name'])}-{listed[root]['name']}-{extra}"
            for kind in ("extra", "group")
            for root in roots
            for extra in self.extras
        ]

        graph = _UvGraph(listed, chosen)
        names = [*self.extras, *(_GROUP + name for name in self.extras)]
        first = [_Edge(root, names, "") for root in roots]
        # The lock file of a script has no project.
        first += graph.edges_to(table_at(self.tables, "manifest.requirements"))
        for position, marker in _reachable(first, graph.edges).items():
            if position not in own:
                self._add_uv_package(listed[position], marker)

    def _add_uv_package(self, package: Table, marker: str) -> None:
        source, files = package["source"], _files(package)
        if "registry" in source:
            registry = source["registry"]
            self._add_pinned(package, files, marker, self.file.parent / registry, registry)
        elif "git" in source:
            parts = urlsplit(source["git"])
            url = f"git+{parts.scheme}://{parts.netloc}{parts.path}"
            subdirectory = dict(parse_qsl(parts.query)).get("subdirectory")
            self._add_direct(package, direct_url(url, parts.fragment, subdirectory), [], marker)
        elif "url" in source:
            url = direct_url(source["url"], None, source.get("subdirectory"))
            self._add_direct(package, url, files, marker)
        elif "virtual" not in source:
            place = source.get("path") or source.get("editable") or source["directory"]
            self._add_direct(package, place, files, marker)

    def _add_poetry(self) -> None:
        listed = self.tables.get("package", [])
        has_groups = all("groups" in package for package in listed)
        markers = self._poetry_markers(listed) if has_groups else self._old_poetry_markers(listed)
        old_files = by_name(table_at(self.tables, "metadata.files"))
        for position, marker in markers.items():
            package = listed[position]
            source = package.get("source", {})
            files = package.get("files") or old_files.get(normalized(package["name"]), [])
            if source.get("type", "legacy") == "legacy":
                if source and _hashes(files):
                    self.packages.add_option(f"--extra-index-url {source['url']}")
                self._add_pinned(package, files, marker, self.file.parent, source.get("url", ""))
            else:
                url = f"git+{source['url']}" if source["type"] == "git" else source["url"]
                url = direct_url(url, source.get("resolved_reference"), source.get("subdirectory"))
                self._add_direct(package, url, files, marker)

    def _poetry_markers(self, listed: Sequence[Table]) -> dict[int, str]:
        known = {normalized(group) for package in listed for group in package["groups"]}
        check_extras(self.file, self.extras, {*known, *by_name(self.tables.get("extras", {}))})
        found = {}
        for position, package in enumerate(listed):
            given = package.get("markers", "")
            markers = {
                decided(given if isinstance(given, str) else given.get(group, ""), self.extras)
                for group in package["groups"]
                if normalized(group) in ("main", *self.extras)
            } - {FALSE}
            if markers:
                found[position] = "" if "" in markers else " or ".join(sorted(markers))
        return found

    def _old_poetry_markers(self, listed: Sequence[Table]) -> dict[int, str]:
        """Follows the project's dependencies, because Poetry 1 locks neither groups nor markers."""
        names = _positions_by_name(listed)
        hint = "run `poetry lock` with Poetry 2, or name the file of `poetry export`"

        def position_of(name: str) -> int:
            if (count := len(names.get(name, ()))) != 1:
                raise usage(f"{self.file} has {count} versions of {name}", hint)
            return names[name][0]

        def edges(position: int, extra: str) -> Iterator[_Edge]:
            package = listed[position]
            lines = by_name(package.get("extras", {})).get(extra, ())
            of_extra = {found.name for found in map(parse, lines) if found}
            for name, value in by_name(package.get("dependencies", {})).items():
                for entry in as_list(value) if name in names else ():
                    entry = entry if isinstance(entry, dict) else {}
                    if name in of_extra or not entry.get("optional"):
                        marker = decided(entry.get("markers", ""), [extra])
                        yield _Edge(position_of(name), entry.get("extras", ()), marker)

        project = Pyproject(existing(self.file.with_name("pyproject.toml"), str(self.file)))
        roots = [
            _Edge(position_of(requirement.name), requirement.extras, requirement.marker)
            for requirement, _ in project.dependencies(Choice(self.extras, has_groups=True))
        ]
        return _reachable(roots, edges)

    def _add_pinned(
        self, package: Table, files: Sequence[Table], marker: str, base: Path, url: str
    ) -> None:
        """Adds a package of the index at `url`. pip chooses among its files."""
        has_local_wheel, index = False, Index.from_url(url if "://" in url else "")
        for file in files:
            place = _without_file_scheme(file.get("path") or file.get("url", _PYPI))
            if "://" not in place:
                has_local_wheel = has_local_wheel or place.endswith(".whl")
                place = quote(self.packages.send(existing(base / place, str(self.file))))
            if not place.startswith(_PYPI):
                self.packages.links.append(place)
                index = Index(LINKS, is_flat=True)
        if index.url and not _hashes(files):
            # Only a hash would tell it from the same version on another index.
            self.packages.bind(normalized(package["name"]), marker, index)
        self.packages.lock_needs_index |= not has_local_wheel
        pin = f"=={package['version']}" if "version" in package else ""
        self._add_line(package["name"] + pin, files, marker)

    def _add_direct(self, package: Table, place: str, files: Sequence[Table], marker: str) -> None:
        """Adds a package at an address or a path."""
        place = _without_file_scheme(place)
        if "://" in place:
            text = f"{package['name']} @ {place}"
        elif (path := existing(self.file.parent / place, str(self.file))).is_dir():
            add_sources(self.packages, path, (), marker)
            return
        else:
            text = self.packages.send(path)
        self.packages.lock_needs_index |= not place.endswith(".whl")
        self._add_line(text, files, marker)

    def _add_line(self, text: str, files: Sequence[Table], marker: str) -> None:
        options = [f" --hash={value}" for value in _hashes(files)]
        self.packages.locked.append(with_marker(text, marker) + "".join(options))


def _hashes(files: Sequence[Table]) -> list[str]:
    """Returns those hashes of the files that pip can check."""
    hashes = {file.get("hash", "") for file in files}
    hashes.update(":".join(pair) for file in files for pair in file.get("hashes", {}).items())
    return [value for value in sorted(hashes) if value.startswith(_HASHES)]


def _without_file_scheme(place: str) -> str:
    return unquote(urlsplit(place).path) if place.startswith("file:") else place


def _files(package: Table) -> list[Table]:
    return [*package.get("wheels", ()), *as_list(package.get("sdist", []))]


def _positions_by_name(listed: Sequence[Table]) -> dict[str, list[int]]:
    positions: dict[str, list[int]] = {}
    for position, package in enumerate(listed):
        positions.setdefault(normalized(package["name"]), []).append(position)
    return positions


def _uv_lists(package: Table) -> dict[str, list[Table]]:
    """Returns the dependencies of each extra and group. The package's own have no name."""
    groups = {_GROUP + name: lines for name, lines in package.get("dev-dependencies", {}).items()}
    extras = package.get("optional-dependencies", {})
    return {"": package.get("dependencies", []), **extras, **groups}


class _UvGraph:
    """The dependencies between the packages of a `uv.lock`."""

    def __init__(self, listed: Sequence[Table], chosen: Collection[str]):
        self._listed, self._chosen = listed, chosen
        self._positions = _positions_by_name(listed)

    def edges(self, position: int, extra: str) -> Iterator[_Edge]:
        return self.edges_to(_uv_lists(self._listed[position]).get(extra, ()))

    def edges_to(self, dependencies: Iterable[Table]) -> Iterator[_Edge]:
        for dependency in dependencies:
            # Version and source are there only if the name is ambiguous.
            keys = [key for key in ("version", "source") if key in dependency]
            matches = [
                position
                for position in self._positions.get(normalized(dependency["name"]), ())
                if all(self._listed[position].get(key) == dependency[key] for key in keys)
            ]
            extras = dependency.get("extra") or dependency.get("extras", ())
            for position in matches:
                package = self._listed[position]
                forks = package.get("resolution-markers", ()) if len(matches) > 1 else ()
                marker = all_of(dependency.get("marker", ""), " or ".join(forks))
                yield _Edge(position, extras, decided(marker, self._chosen))
