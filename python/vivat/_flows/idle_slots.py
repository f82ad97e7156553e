"""Names `divide=True` while a job has fewer files than there are slots."""

from __future__ import annotations

import sys
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from threading import Timer
from typing import Any

from vivat._client.command import Changes

# A shorter step would gain nothing.
_PATIENCE_SECONDS = 1.5


@contextmanager
def remarking(slots: int) -> Iterator[Changes]:
    """Yields a callback for the updates of a job whose first step has a task for each file."""
    latest: dict[str, Any] = {}

    def tasks() -> int:
        is_first = latest["state"] == "running" and not latest["step"]
        is_busy = latest["reduce"]["completed"] < latest["reduce"]["total"]
        return latest["reduce"]["total"] if is_first and is_busy else slots

    def remark() -> None:
        if (used := tasks()) < slots:
            said = f"this job uses {used} of {slots} slots, because one task reads all of a file"
            print(f"vivat: {said}; divide=True lets tasks share it", file=sys.stderr)

    timer = Timer(_PATIENCE_SECONDS, remark)

    def change(job: Mapping[str, Any]) -> None:
        latest.update(job)
        if timer.ident is None and tasks() < slots:
            timer.start()

    try:
        yield change
    finally:
        timer.cancel()
