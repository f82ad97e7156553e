"""Finds out whether the text of a query names a table."""

from __future__ import annotations

import re

_TOKEN = re.compile(r"""--[^\n]*|/\*.*?\*/|'[^']*'|"[^"]*"|\w+|\S""", re.DOTALL)
# A table follows each of these words.
_BEFORE_TABLE = {"from", "join", "table", "describe", "summarize", "copy", "pivot", "unpivot"}
# Each of these ends a list of tables.
_CLAUSES = {"select", "where", "group", "having", "order", "window", "qualify", "values", ";"}


def names_table(query: str, name: str) -> bool:
    """Returns true if a name stands where a table does, and not only as a column or in a text."""
    # For each open bracket, whether a comma in it separates tables.
    in_tables, is_table = [False], False
    for token in _TOKEN.findall(query.lower()):
        if token.startswith(("--", "/*")):
            continue
        if is_table and token.strip('"') == name.lower():
            return True
        if token == "(":
            in_tables.append(is_table)
            continue
        if token == ")" and len(in_tables) > 1:
            in_tables.pop()
        elif token in _BEFORE_TABLE or token in _CLAUSES:
            in_tables[-1] = token in _BEFORE_TABLE
        is_table = token in _BEFORE_TABLE or (token == "," and in_tables[-1])
    return False
