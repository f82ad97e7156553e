"""The functions of random flows. Tasks import this module, so it imports little itself."""

from __future__ import annotations

import pickle
import random
from collections.abc import Iterator
from datetime import datetime, timezone
from pathlib import Path
from typing import Any

import vivat

Row = dict[str, Any]


def shown(value: Any) -> str:
    """Returns a text that is equal for equal values of the same kinds."""
    if isinstance(value, dict):
        return "{" + ", ".join(f"{name}: {shown(value[name])}" for name in sorted(value)) + "}"
    if isinstance(value, (list, tuple)):
        return "[" + ", ".join(map(shown, value)) + "]"
    if isinstance(value, datetime):
        # pandas has a subclass, and a zone has several classes.
        return (value.astimezone(timezone.utc) if value.tzinfo else value).isoformat()
    return repr(value)


def same(value: Any) -> Any:
    return value


def rank(row: Row) -> tuple[int, str]:
    return row["n"], shown(row)


def with_label(row: Row) -> Row:
    return {**row, "label": f"row {row['n']}"}


def with_draw(row: Row) -> Row:
    return {**row, "draw": random.random()}


def is_kept(row: Row) -> bool:
    return bool(row["n"] % 3)


def repeated(row: Row) -> Iterator[Row]:
    for _ in range(row["n"] % 3):
        yield dict(row)


def later(first: Row, second: Row) -> Row:
    return max(first, second, key=rank)


def second(pair: tuple[Any, Any]) -> Any:
    return pair[1]


def key_of(row: Row) -> Any:
    return row["k"]


def counted_row(pair: tuple[Any, int]) -> Row:
    return {"n": pair[1], "k": pair[0], "q": None if pair[0] is None else pair[1]}


def joined_row(pair: tuple[Any, tuple[Row, Row | None]]) -> Row:
    left, right = pair[1]
    return {**left, "partner": right and right["n"]}


def summary(frame: Any) -> Row:
    """Tells how a null among integers appears. A group with only nulls may have no type."""
    present = frame.q.dropna()
    kind = str(frame.q.dtype) if len(present) else "none"
    return {"n": int(frame.n.sum()), "k": len(frame), "q": len(present), "kind": kind}


def from_line(line: str) -> Row:
    return pickle.loads(bytes.fromhex(line))


def from_record(record: Row) -> Row:
    return from_line(record["row"])


def from_blob(blob: tuple[str, bytes]) -> list[Row]:
    return list(map(from_line, blob[1].decode().split()))


def for_text(row: Row) -> Row:
    """Keeps the columns that CSV and JSON can hold."""
    return {name: row[name] for name in ("n", "k", "q", "string", "int64") if name in row}


def write_file(pair: tuple[int, Row], out: Path) -> None:
    Path(out, f"{pair[0]}.txt").write_text(shown(pair[1]))


class Latest(vivat.MapReduce):
    def mapper(self, row: Row) -> Iterator[tuple[Any, Row]]:
        yield row["k"], row

    def reducer(self, key: Any, rows: Any) -> Iterator[tuple[Any, Row]]:
        yield key, max(rows, key=rank)

    combiner = reducer
