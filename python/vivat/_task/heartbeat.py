"""Tells the worker that records are moving, so that only a task that hangs is ended for silence."""

from __future__ import annotations

import itertools
import os
import sys
import threading
import time
from collections.abc import Iterable, Iterator
from typing import TypeVar

_INTERVAL_SECONDS = 0.25

_ticks = itertools.count(1)

T = TypeVar("T")


def counted(records: Iterable[T]) -> Iterator[T]:
    """Returns the records. Each that is taken counts as progress, without any Python code."""
    return itertools.compress(records, _ticks)


def start() -> None:
    """Starts to report progress."""
    threading.Thread(target=_report, args=(os.dup(2),), daemon=True).start()


def _report(log: int) -> None:
    seen = next(_ticks)
    while True:
        time.sleep(_INTERVAL_SECONDS)
        before, seen = seen, next(_ticks)
        if seen > before + 1:
            begin = b"\n" if getattr(sys.stderr, "is_open", False) else b""
            os.write(log, begin + b"reporter:status:working\n")
