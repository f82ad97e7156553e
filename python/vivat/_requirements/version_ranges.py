"""Translates Poetry's ranges of versions for pip, and compares a range with this Python.

The comparison needs `packaging` or pip in this Python. A project that does not allow this Python is
installed anyway, with a remark. But pip still refuses it if any project of the job tells its
dependencies only when it is built.
"""

from __future__ import annotations

import re
import sys
from collections.abc import Iterator
from contextlib import suppress
from importlib import import_module
from pathlib import Path
from typing import Any

from vivat._requirements.requirement_lines import (
    Packages,
    Table,
    all_of,
    as_list,
    brackets,
    with_marker,
)

_THIS_PYTHON = ".".join(map(str, sys.version_info[:3]))


def allows_this_python(setting: Any) -> bool:
    """Returns true if this Python is in a range like `>=3.10` or `^3.9`, or if nothing can tell."""
    for entry in as_list(setting):
        ranges = entry.get("version", "") if isinstance(entry, dict) else entry
        for alternative in re.split(r"\|+", str(ranges)):
            if _has_this_python(_for_pip(alternative)):
                return True
    return False


def _has_this_python(versions: str) -> bool:
    # The Python that the command line uses may have only pip's copy.
    for module in ("packaging.specifiers", "pip._vendor.packaging.specifiers"):
        with suppress(ImportError, ValueError):
            return not versions or _THIS_PYTHON in import_module(module).SpecifierSet(versions)
    return True


def note_other_python(packages: Packages, file: Path, setting: Any) -> None:
    """Adds the remark for a file that does not allow this Python."""
    text = (
        f"{file} requires Python {setting}, and this is {_THIS_PYTHON}, so packages may be "
        "missing or fail; run the job with such a Python"
    )
    packages.add_remark("other-python", text)


def poetry_lines(dependencies: Table) -> Iterator[tuple[str, Table]]:
    """Yields a line for pip for each of Poetry's dependencies, with its source."""
    for name, value in dependencies.items():
        for entry in as_list(value) if name != "python" else ():
            source = {"version": entry} if isinstance(entry, str) else entry
            pythons = " or ".join(map(_python_marker, source.get("python", "").split("||")))
            platform = f"sys_platform == '{source['platform']}'" if "platform" in source else ""
            clauses = _for_pip(source.get("version", "*"))
            text = f"{name}{brackets(source.get('extras', ()))}{clauses}"
            yield with_marker(text, all_of(source.get("markers", ""), pythons, platform)), source


def _for_pip(versions: str) -> str:
    return ",".join(map("".join, _poetry_clauses(versions)))


def _python_marker(versions: str) -> str:
    return " and ".join(
        f"python_{'full_' if version.count('.') > 1 else ''}version {sign} '{version}'"
        for sign, version in _poetry_clauses(versions)
    )


def _poetry_clauses(versions: str) -> Iterator[tuple[str, str]]:
    """Translates Poetry's ranges: `^0.2.3` is `>=0.2.3,<0.3`, and `~1.2` is `>=1.2,<1.3`."""
    # pip has no alternatives. The last is usually the newest, which Poetry would choose, too.
    for sign, version in re.findall(r"([\^~<>=!]*)\s*(\d[^\s,]*)", versions.split("|")[-1]):
        if sign not in ("^", "~"):
            yield "==" if sign in ("", "=") else sign, version
            continue
        numbers = [int(part) for part in re.split(r"\.?[^\d.]", version)[0].split(".")]
        last = len(numbers) - 1
        first_nonzero = next((place for place, number in enumerate(numbers) if number), last)
        raised = first_nonzero if sign == "^" else min(1, last)
        yield ">=", version
        yield "<", ".".join(map(str, [*numbers[:raised], numbers[raised] + 1]))
