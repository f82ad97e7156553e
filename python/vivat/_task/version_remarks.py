"""Warns of packages of which tasks have another version than the script. Tasks count them."""

from __future__ import annotations

from collections.abc import Mapping
from typing import TYPE_CHECKING, Any

from vivat import counters

if TYPE_CHECKING:
    from vivat._requirements.package_versions import Comparison

_GROUP = "other-versions"
# Tasks that run with the script's own packages compare nothing, and import nothing for it.
_comparison: Comparison | None = None


def start(settings: Mapping[str, Any]) -> None:
    """Begins to compare. Call it when a task can import its packages."""
    global _comparison
    if "versions" in settings:
        from vivat._requirements.package_versions import Comparison

        _comparison = Comparison(*settings["versions"])


def differences() -> list[str]:
    """Describes the packages that differ, and that matter so far."""
    return _comparison.differences() if _comparison else []


def count() -> None:
    """Counts the differences for the script."""
    for text in differences():
        counters.count(text, group=_GROUP)


def remark_of(counted: Mapping[str, int]) -> str | None:
    """Returns the remark for the counters of a job, if it has one."""
    found = [name.partition(".")[2] for name in counted if name.startswith(f"{_GROUP}.")]
    if not found:
        return None
    from vivat._requirements.package_versions import remark

    return remark(found)
