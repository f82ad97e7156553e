"""Runs pip so that it asks only the right index for each package. It runs on a worker.

The installer's archive has this file as `pip.py` if a project has rules for its indexes, so
`python -m pip` runs it. It imports nothing of this package.

pip has no option for such rules, so one of its private methods is wrapped. The rules are never
ignored: the installation fails if pip lacks that method, and pip alone refuses the flag `FLAG`.
"""

from __future__ import annotations

import json
import os
import re
import runpy
import subprocess
import sys
from fnmatch import fnmatchcase
from importlib import import_module
from typing import Any
from urllib.parse import unquote, urlsplit

RULES = "indexes.json"
FLAG = "--rules-for-indexes"
_ADVICE = "name the project's lock file instead"
# These answer 403 for a package that they lack, and uv knows that, too.
_FORBIDDING_HOSTS = ("download.pytorch.org",)


def _normalized(name: str) -> str:
    return re.sub(r"[-_.]+", "-", name).lower()


class _Rules:
    """Chooses the indexes of a package. An index is a dict with the fields of `Index`."""

    def __init__(self, folder: str):
        self._folder = folder
        with open(os.path.join(folder, RULES), encoding="utf-8") as file:
            rules = json.load(file)
        self._bound, self._preferred = rules["bound"], rules["preferred"]

    def places(self, name: str, scope: Any, session: Any) -> tuple[list[str], list[str]]:
        """Returns the indexes and the pages of links in which pip may look for a package."""
        general, links = list(scope.index_urls), list(scope.find_links)
        # A worker with `no-index` has all that it may install in its own folders.
        is_online = bool(general) and not getattr(scope, "no_index", False)

        marker_of = import_module("pip._vendor.packaging.markers").Marker
        chosen = [
            index
            for pattern, marker, index in self._bound
            if fnmatchcase(name, pattern) and (not marker or marker_of(marker).evaluate())
            if is_online or index["is_flat"]
        ]
        if chosen:
            links = []
        for indexes in self._preferred if is_online else ():
            if not chosen and any(self._has(index, name, general, session) for index in indexes):
                chosen = indexes
        if not chosen:
            return general, links

        urls: list[str] = []
        for index in chosen:
            (links if index["is_flat"] else urls).extend(self._urls(index, general))
        return urls, links

    def _urls(self, index: Any, general: list[str]) -> list[str]:
        url = os.path.expandvars(index["url"])
        if not url:
            return general
        return [url if "://" in url else os.path.join(self._folder, url)]

    def _has(self, index: Any, name: str, general: list[str], session: Any) -> bool:
        for url in self._urls(index, general):
            if index["is_flat"]:
                listing = _normalized(_read(url, session, ()) or "")
                if re.search(rf"(?<![\w-]){name}-\d", listing):
                    return True
            elif _read(f"{url.rstrip('/')}/{name}/", session, index["absent_codes"]) is not None:
                return True
        return False


def _read(url: str, session: Any, absent_codes: Any) -> str | None:
    """Returns a page, or `None` if there surely is none.

    An index that fails must not pass for one that lacks the package: pip would ask the next.
    """
    parts = urlsplit(url)
    if parts.scheme in ("", "file"):
        path = os.path.normpath(unquote(parts.path) if parts.scheme else url)
        if os.path.isdir(path):
            return " ".join(os.listdir(path))
        if os.path.isdir(os.path.dirname(path)):
            return None
        problem = "is no folder on the worker"
    else:
        try:
            response = session.get(url)
        except OSError as error:
            problem = f"does not answer: {error}"
        else:
            code = response.status_code
            if code == 200:
                return str(response.text)
            if code in (404, *absent_codes) or (
                code == 403 and parts.hostname in _FORBIDDING_HOSTS
            ):
                return None
            problem = f"answers with status {code}"
    text = re.sub(r"://[^/\s]*@", "://****@", f"the project's index at {url} {problem}")
    raise import_module("pip._internal.exceptions").InstallationError(text)


def _follow(rules: _Rules) -> None:
    try:
        collector = import_module("pip._internal.index.collector").LinkCollector
        collect = collector.collect_sources
    except (ImportError, AttributeError):
        sys.exit(f"ERROR: the worker's pip cannot bind a package to an index: {_ADVICE}")

    def collect_sources(self: Any, project_name: str, *more: Any, **named: Any) -> Any:
        scope = self.search_scope
        before = list(scope.index_urls), list(scope.find_links)
        places = rules.places(_normalized(project_name), scope, self.session)
        scope.index_urls[:], scope.find_links[:] = places
        try:
            return collect(self, project_name, *more, **named)
        finally:
            scope.index_urls[:], scope.find_links[:] = before

    collector.collect_sources = collect_sources


def _run_for_builds(script: str) -> None:
    """Lets this script stand in for the further pip that installs the tools of a build."""
    start = subprocess.Popen.__init__

    def start_with_rules(self: Any, args: Any, *more: Any, **named: Any) -> None:
        if isinstance(args, list) and args[:1] == [sys.executable] and args[2:3] == ["install"]:
            args = [sys.executable, script, *args[2:]]
        start(self, args, *more, **named)

    subprocess.Popen.__init__ = start_with_rules  # type: ignore[method-assign]


def main() -> None:
    """Runs pip with the arguments of this process."""
    script = os.path.abspath(__file__)
    folder = os.path.dirname(script)
    sys.path[:] = [path for path in sys.path if os.path.realpath(path) != os.path.realpath(folder)]
    # The installer has taken this file for pip, so it has not looked for a bundled one.
    runpy.run_path(os.path.join(folder, "__main__.py"))["_prepare_pip"]()
    sys.path += filter(None, os.environ.get("PYTHONPATH", "").split(os.pathsep))

    # pip's modules import each other, and some orders fail.
    run = import_module("pip._internal.cli.main").main
    import_module("pip._internal.commands.install")
    _follow(_Rules(folder))
    _run_for_builds(script)
    sys.exit(run([word for word in sys.argv[1:] if word != FLAG]))


if __name__ == "__main__":
    main()
