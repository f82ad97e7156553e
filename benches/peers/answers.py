"""Compares the answers of queries. An answer is a Parquet file, or a folder of them.

Names of columns do not count, nor do the last digits of fractions. The order of rows counts only
for official answers, and where a limit has chosen among ties.
"""

import math
import re
from collections.abc import Callable
from decimal import Decimal
from pathlib import Path
from typing import Any

import duckdb

Row = tuple[Any, ...]
# A quotient of decimals has four more places than its dividend, and a float has all.
TOLERANCE = {"rel_tol": 1e-9, "abs_tol": 1e-4}
# The official answers have two places, and that of query 17 differs from the exact one by 0.03.
OFFICIAL_TOLERANCE = {"rel_tol": 1e-7, "abs_tol": 0.01}
LIMITED = re.compile(
    r"(?P<select>.*)\bfrom\b.*?"
    r"(?P<end>(\border\s+by\b(?P<keys>.*))?\blimit\s+\d+(\s+offset\s+\d+)?)\s*",
    re.I | re.S,
)
DIRECTION = re.compile(r"(\s+(asc|desc))?(\s+nulls\s+\w+)?\s*$", re.I)


def scan(answer: Path) -> str:
    return f"from read_parquet('{answer / '*.parquet' if answer.is_dir() else answer}')"


def define(session: Any, view: str, query: str) -> dict[str, bool]:
    """Makes a view with the columns c0, c1 and so on. Returns whether each one is inexact."""
    types = [column[1] for column in session.sql(f"describe {query}").fetchall()]
    names = [f"c{number}" for number in range(len(types))]
    session.sql(f"create or replace view {view}({', '.join(names)}) as {query}")
    inexact = [bool(re.fullmatch(r"FLOAT|DOUBLE|DECIMAL\(.*\)", kind)) for kind in types]
    return dict(zip(names, inexact, strict=True))


def has_same_rows(one: Path, other: Path) -> bool:
    with duckdb.connect() as session:
        session.sql("set enable_progress_bar = false")
        ours, theirs = define(session, "ours", scan(one)), define(session, "theirs", scan(other))
        counts = session.sql("select count(*) from ours union select count(*) from theirs")
        if len(ours) != len(theirs) or len(counts.fetchall()) > 1:
            return False
        # Most answers have the same bits, which a sum of hashes shows without a sort.
        both = "select 1 as side, * from ours union all select -1, * from theirs"
        balance = f"select sum(side * hash(hash({', '.join(ours)}))::hugeint) from ({both})"
        if not session.sql(balance).fetchall()[0][0]:
            return True
        inexact = [name for name in ours if ours[name] and theirs[name]]
        exact = [name for name in ours if name not in inexact]
        return not session.sql(first_difference(exact, inexact)).fetchall()


def first_difference(exact: list[str], inexact: list[str]) -> str:
    """Returns SQL that pairs the rows in an order in which their last digits come last."""
    order = ", ".join([*exact, *(f"round({name}::double, 2)" for name in inexact), *inexact])
    same = [f"a.{name} is not distinct from b.{name}" for name in exact]
    for name in inexact:
        one, other = f"a.{name}::double", f"b.{name}::double"
        bound = f"greatest({TOLERANCE['abs_tol']}, {TOLERANCE['rel_tol']} * abs({one}))"
        is_close = f"isfinite({one}) and abs({one} - {other}) <= {bound}"
        same.append(f"({one} is not distinct from {other} or {is_close})")
    pairs = f"(from ours order by {order}) a positional join (from theirs order by {order}) b"
    return f"select 1 from {pairs} where ({' and '.join(same)}) is not true limit 1"


def outer_level(query: str) -> str:
    """Overwrites all that is in quotes or brackets, and keeps the rest in its place."""
    for pattern in (r"""'[^']*'|"[^"]*["]""", r"\([^()]*\)"):
        while re.search(pattern, query):
            query = re.sub(pattern, lambda found: "#" * len(found[0]), query)
    return query


def is_choice_among_ties(session: Any, query: str, answer: Path) -> bool:
    """Asks DuckDB whether the answer is one of those that the query's last `limit` allows.

    Ties leave open which rows come, but not their sort keys. So each row, with the keys that belong
    at its place, must be a row of the query without its limit, and none may be used twice.
    """
    parts = LIMITED.fullmatch(outer_level(query))
    if not parts:
        return False
    names = [column[0].lower() for column in session.sql(f"describe {query}").fetchall()]
    keys, hidden = [], []
    for found in re.compile("[^,]+").finditer(parts.string, *parts.span("keys")):
        key = DIRECTION.sub("", query[found.start() : found.end()]).strip()
        if key.isdigit():
            keys.append(int(key) - 1)
        elif (name := key.strip('"').lower()) in names:
            keys.append(names.index(name))
        else:
            keys.append(len(names) + len(hidden))
            hidden.append(key)
    select = ", ".join([query[: parts.end("select")], *hidden])
    unlimited = f"{select} {query[parts.end('select') : parts.start('end')]}"
    expected = session.sql(f"{unlimited} {query[parts.start('end') :]}").fetchall()

    ours = define(session, "ours", scan(answer))
    rows = session.sql("from ours").fetchall()
    if (len(rows), len(ours)) != (len(expected), len(names)):
        return False
    theirs = define(session, "theirs", unlimited)
    exact = [name for name in ours if not (ours[name] or theirs[name])]
    same = " and ".join(f"ours.{name} is not distinct from theirs.{name}" for name in exact)
    listed = ", ".join([*ours, *(f"c{key}" for key in keys)])
    candidates = session.sql(f"select {listed} from theirs semi join ours on {same or 'true'}")
    keyed = [(*row, *(it[key] for key in keys)) for row, it in zip(rows, expected, strict=True)]
    return contains(candidates.fetchall(), keyed)


def contains(candidates: list[Row], rows: list[Row]) -> bool:
    unused = list(candidates)
    for row in rows:
        found = next((it for it in unused if agree([row], [it], is_same)), None)
        if found is None:
            return False
        unused.remove(found)
    return True


def has_official_rows(answer: Path, official: Path) -> bool:
    rows = [tuple(line.split("|")) for line in official.read_text().splitlines()[1:]]
    return agree(duckdb.sql(scan(answer)).fetchall(), rows, is_official)


def is_inexact(value: Any) -> bool:
    return isinstance(value, float | Decimal)


def is_same(one: Any, other: Any) -> bool:
    if is_inexact(one) and is_inexact(other):
        return math.isclose(one, other, **TOLERANCE) or (math.isnan(one) and math.isnan(other))
    return bool(one == other)


def is_official(value: Any, text: str) -> bool:
    if is_inexact(value):
        return math.isclose(value, float(text), **OFFICIAL_TOLERANCE)
    if text.endswith("??"):
        return str(value)[:-2] == text[:-2]
    return str(value).strip() == text.strip()


def agree(ours: list[Row], theirs: list[Row], same: Callable[[Any, Any], bool]) -> bool:
    if list(map(len, ours)) != list(map(len, theirs)):
        return False
    return all(all(map(same, one, other)) for one, other in zip(ours, theirs, strict=True))
