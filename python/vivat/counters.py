"""Counters that functions add to while they run on workers."""

from __future__ import annotations

import sys
from collections import Counter
from operator import index

_sums: Counter[tuple[str, str]] = Counter()


def count(name: str, amount: int = 1, group: str = "python") -> None:
    """Adds an integer to a job counter. `Job.counters()` reports the sum as `python.NAME`.

    Does nothing outside of a job.
    """
    _sums[group, name] += index(amount)


def report() -> None:
    """Sends the counters to the worker."""
    if _sums:
        begin_line()
    for (group, name), amount in _sums.items():
        group, name = (" ".join(str(text).splitlines()) for text in (group, name))
        print(f"reporter:counter:{group},{name},{amount}", file=sys.stderr)
    _sums.clear()


def begin_line() -> None:
    """Ends a partly printed line, because a report must start on a new line."""
    if getattr(sys.stderr, "is_open", False):
        print(file=sys.stderr)
