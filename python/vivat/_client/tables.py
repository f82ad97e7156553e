"""Reads table rows as dicts keyed by column name."""

from __future__ import annotations

import csv
import io
import sys
from collections.abc import Iterable


def rows_of(text: str) -> list[dict[str, str]]:
    """Returns the rows of a CSV table with a header."""
    # The limit is process-wide and the application may rely on it, so restore it afterwards.
    limit = csv.field_size_limit(sys.maxsize)
    try:
        rows = csv.DictReader(io.StringIO(text, newline=""))
        rows.fieldnames = distinct(rows.fieldnames or ())
        return list(rows)
    finally:
        csv.field_size_limit(limit)


def distinct(names: Iterable[str]) -> list[str]:
    """Makes column names unique: a second column `a` becomes `a.1`, as in pandas.

    In a dict, columns of the same name would lose all values but the last.
    """
    names = list(names)
    taken = set(names)
    found: dict[str, None] = {}
    for name in names:
        free, number = name, 0
        while free in found or (number and free in taken):
            number += 1
            free = f"{name}.{number}"
        found[free] = None
    return list(found)
