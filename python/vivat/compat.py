"""How tasks report details. They run on workers of any release, and older ones know only counters.

A worker of this release turns these counters into details at once. Those of `remarks` stay
counters, because only the script reads them.
"""

from __future__ import annotations

# The group and name of the counter for each field of a detail.
COUNTERS = {
    ("schemas", "files"): ("schema", "files"),
    ("schemas", "empty"): ("schema", "empty"),
    ("schemas", "sum"): ("schema", "sum"),
    ("schemas", "squares"): ("schema", "squares"),
    ("generators", "random"): ("random", "random"),
    ("generators", "numpy"): ("random", "numpy.random"),
    ("generators", "torch"): ("random", "torch"),
    ("generators", "others"): ("random", "generators"),
    ("remarks", "tab-in-field"): ("records", "with a tab in a field"),
    ("remarks", "changed-record"): ("records", "changed after their yield"),
    ("remarks", "decimal-objects"): ("frames", "columns of decimals as objects"),
    ("remarks", "integer-objects"): ("frames", "columns of integers as objects"),
    ("remarks", "key-types"): ("joins", "with keys of two types"),
}
_RESERVED = frozenset(COUNTERS.values())


def escaped(group: str, name: str) -> tuple[str, str]:
    """Returns a user's counter. It gets a backslash if it would stand for a detail."""
    return (group, f"\\{name}") if (group, name) in _RESERVED else (group, name)
