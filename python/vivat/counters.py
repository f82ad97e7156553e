"""Counters that functions add to while they run on workers, and the details of their tasks."""

from __future__ import annotations

import sys
from collections import Counter
from operator import index

from vivat import compat

_sums: Counter[tuple[str, str]] = Counter()
_details: Counter[tuple[str, str]] = Counter()


def count(name: str, amount: int = 1, group: str = "python") -> None:
    """Adds an integer to a job counter. `Job.counters()` reports the sum as `python.NAME`.

    Does nothing outside of a job.
    """
    _sums[group, name] += index(amount)


def add_detail(kind: str, field: str, amount: int = 1) -> None:
    """Adds to a field of a detail. The job's description has the sum as `job[kind][field]`."""
    _details[compat.COUNTERS[kind, field]] += amount


def report() -> None:
    """Sends details and counters to the worker."""
    # Details go first, because older workers drop the last names if there are too many.
    sums = list(_details.items())
    for texts, amount in _sums.items():
        group, name = (" ".join(str(text).splitlines()) for text in texts)
        sums.append((compat.escaped(group, name), amount))
    if sums:
        begin_line()
    for (group, name), amount in sums:
        print(f"reporter:counter:{group},{name},{amount}", file=sys.stderr)
    _details.clear()
    _sums.clear()


def begin_line() -> None:
    """Ends a partly printed line, because a report must start on a new line."""
    if getattr(sys.stderr, "is_open", False):
        print(file=sys.stderr)
