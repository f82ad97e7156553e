"""Leaves the counting of many different texts to the worker, which is faster than a large dict.

A job asks for that with `WANTED`. A worker that can do it sets `_OFFERED`, and then counts the
keys on lines without a tab. NUL separates the keys of a line. Older workers do not count, so their
tasks count everything themselves.
"""

from __future__ import annotations

import os
from collections.abc import Iterator
from itertools import groupby, islice
from typing import Any

from vivat.batches import lists
from vivat.shuffles import Shuffle

WANTED = "env.VIVAT_PRINTS_KEYS"
_OFFERED = "VIVAT_COUNTS_KEYS"
# A dict with fewer keys stays in the processor's cache, and is as fast as the worker.
_KEYS_MIN = 4096
_TEXTS_AT_ONCE = 1000
# Lines have a limit, so longer texts do not share one.
_SHARED_CHARACTERS_MAX = 1 << 20
_PRINTABLE_ASCII = bytes(range(0x20, 0x7F))


def is_faster(keys: int) -> bool:
    """Returns true if a task that holds this many keys should let the worker count."""
    return keys >= _KEYS_MIN and _OFFERED in os.environ


def handed_over(records: Iterator[Any], counting: Shuffle) -> Iterator[bytes]:
    """Yields records as lines for the worker, and stops soon after one that is no printable `str`.

    What it has taken and not yielded goes to `counting`.
    """
    for kind, run in groupby(records, type):
        if kind is not str:
            counting.add(islice(run, 1))
            return
        for texts in lists(run, _TEXTS_AT_ONCE):
            lines = _lines(texts)
            if lines is not None:
                yield lines
                continue
            counting.add(texts)
            # After a shorter list, `groupby` already holds the next record.
            if len(texts) == _TEXTS_AT_ONCE:
                return


def _lines(texts: list[str]) -> bytes | None:
    """Returns the lines, or `None` if `codec.pair_line` would write one of the keys differently."""
    text = "\0".join(texts) + "\n"
    if len(text) > _SHARED_CHARACTERS_MAX:
        text = "\n".join(texts) + "\n"
    if not text.isascii():
        return text.encode() if "".join(texts).isprintable() else None
    lines = text.encode()
    return lines if len(lines.translate(None, _PRINTABLE_ASCII)) == len(texts) else None
