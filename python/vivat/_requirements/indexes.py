"""Finds out which index each package of a project must come from.

pip merges all indexes and takes the highest version, so anybody who can publish a package under a
private name could replace it. uv, Poetry and PDM have rules against that. This module reads those
rules, and `pip_with_rules.py` makes pip follow them on the worker.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from pathlib import Path

from vivat._requirements.installer import normalized
from vivat._requirements.requirement_lines import (
    Index,
    Packages,
    Table,
    as_list,
    checked,
    decided,
    existing,
)
from vivat._requirements.version_ranges import poetry_lines
from vivat.errors import usage


@dataclass
class Settings:
    """The table `tool` of one file. Its paths are relative to that file."""

    file: Path
    tool: Table

    def of(self, tool: str) -> Table:
        """Returns the table of one tool."""
        table: Table = self.tool.get(tool, {})
        return table


@dataclass
class ProjectIndexes:
    """The settings of a project, the nearest file first, and the extras and groups in use."""

    packages: Packages
    settings: Sequence[Settings]
    chosen: Sequence[str]

    def add(self) -> None:
        """Adds options for pip, and rules where its options cannot say what the project wants."""
        for settings in self.settings:
            for place in settings.of("uv").get("find-links", ()):
                self.packages.add_option(f"--find-links {self._sent(place, settings.file)}")
        self._add_uv()
        self._add_poetry()
        self._add_pdm()
        if self._uv_setting("no-index"):
            self.packages.add_option("--no-index")

    def _uv_setting(self, key: str) -> object:
        tables = (settings.of("uv") for settings in self.settings)
        return next((table[key] for table in tables if key in table), None)

    def _uv_indexes(self) -> Iterator[tuple[Table, Path]]:
        """Yields the indexes in the order in which uv asks them, each with its file."""
        for settings in self.settings:
            yield from ((entry, settings.file) for entry in settings.of("uv").get("index", ()))
        for settings in self.settings:
            for key in ("index-url", "extra-index-url"):
                for url in as_list(settings.of("uv").get(key, [])):
                    yield {"url": url, "default": key == "index-url"}, settings.file

    def _add_uv(self) -> None:
        merges = self._uv_setting("index-strategy") == "unsafe-best-match"
        has_default = False
        for entry, file in self._uv_indexes():
            if entry.get("explicit") and not entry.get("default"):
                continue
            index = self._index(entry, file)
            if entry.get("default") and not index.is_flat:
                if not has_default:
                    self.packages.add_option(f"--index-url {entry['url']}")
                has_default = True
            elif merges:
                option = "--find-links" if index.is_flat else "--extra-index-url"
                self.packages.add_option(f"{option} {index.url or entry['url']}")
            else:
                self.packages.prefer([index])

        sources = {
            normalized(name): value
            for settings in reversed(self.settings)
            for name, value in settings.of("uv").get("sources", {}).items()
        }
        for name, value in sources.items():
            for source in as_list(value):
                condition = normalized(source.get("extra") or source.get("group", ""))
                if "index" in source and condition in ("", *self.chosen):
                    index = self._named(source["index"], list(self._uv_indexes()))
                    self.packages.bind(name, source.get("marker", ""), index)

    def _add_poetry(self) -> None:
        file, poetry = self.settings[0].file, self.settings[0].of("poetry")
        sources = poetry.get("source", ())
        primary = [self._index(entry, file) for entry in sources if _is_primary(entry)]
        # Poetry merges its primary sources. PyPI is among them only if it is listed.
        is_private = all(index.url for index in primary)
        for entry in sources:
            if entry.get("priority") == "explicit" or "url" not in entry:
                continue
            if entry.get("default"):
                self.packages.add_option(f"--index-url {entry['url']}")
            elif not (is_private and _is_primary(entry)):
                self.packages.add_option(f"--extra-index-url {entry['url']}")
        if primary and is_private and not any(entry.get("default") for entry in sources):
            self.packages.prefer(primary)

        tables = [poetry.get("dependencies", {})]
        for name, group in poetry.get("group", {}).items():
            tables += [group.get("dependencies", {})] if normalized(name) in self.chosen else []
        tables += [poetry.get("dev-dependencies", {})] if "dev" in self.chosen else []
        known = [(entry, file) for entry in (*sources, {"name": "pypi"})]
        for line, source in (pair for table in tables for pair in poetry_lines(table)):
            if "source" in source:
                requirement = checked(line, str(file))
                marker = decided(requirement.marker, self.chosen)
                self.packages.bind(requirement.name, marker, self._named(source["source"], known))

    def _add_pdm(self) -> None:
        file = self.settings[0].file
        for entry in self.settings[0].of("pdm").get("source", ()):
            for pattern in entry.get("include_packages", ()):
                self.packages.bind(
                    normalized(pattern), "", self._named(entry["name"], [(entry, file)])
                )

    def _named(self, name: str, known: Sequence[tuple[Table, Path]]) -> Index:
        for entry, file in known:
            has_place = "url" in entry or name.lower() == "pypi"
            if has_place and entry.get("name", "").lower() == name.lower():
                return self._index(entry, file)
        raise usage(
            f"{self.settings[0].file} binds a package to the index {name!r}, and lacks its URL",
            "add the URL there, or name the lock file instead",
        )

    def _index(self, entry: Table, file: Path) -> Index:
        url = entry.get("url", "")
        if entry.get("format") == "flat" or entry.get("type") == "find_links":
            return Index(self._sent(url, file), is_flat=True)
        return Index.from_url(url, entry.get("ignore-error-codes", ()))

    def _sent(self, place: str, file: Path) -> str:
        """Returns a URL as it is. A local folder is sent along."""
        if "://" in place:
            return place
        return self.packages.send(existing(file.parent / place, str(file)))


def _is_primary(source: Table) -> bool:
    is_primary = source.get("priority", "primary") in ("primary", "default")
    return is_primary and not source.get("secondary")
