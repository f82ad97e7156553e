"""What tasks do for a join. Both ways make `(key, (left, right))` for keys that are equal."""

from __future__ import annotations

import gc
from collections.abc import Iterable, Iterator
from itertools import chain
from tempfile import SpooledTemporaryFile
from typing import Any, Callable

from vivat import codec
from vivat.counters import add_detail
from vivat.heartbeat import counted
from vivat.keys import canonical
from vivat.shuffles import Grouping, together

# The right records of a key go to the disk if they have more bytes.
_HELD_BYTES_MAX = 16 << 20


def tagged(key_of: Callable[[Any], Any], is_left: bool, records: Iterable[Any]) -> Iterator[Any]:
    """Yields `(key, is_left, record)` for the records of one side."""
    for record in counted(records):
        key = key_of(record)
        if type(key) not in (str, int):
            # This raises for what the shuffle cannot group, so that a lookup refuses it, too.
            canonical(key)
            # NaN equals nothing, but the shuffle would bring it together with other NaNs.
            if not is_left and _has_nan(key):
                continue
        yield key, is_left, record


def _has_nan(key: Any) -> bool:
    return any(map(_has_nan, key)) if isinstance(key, tuple) else bool(key != key)


def _text_parts(key: Any) -> Any:
    return tuple(map(_text_parts, key)) if isinstance(key, tuple) else isinstance(key, str)


class Lookup:
    """Joins records with a small right side, which each task gets whole."""

    def __init__(self, key_of: Callable[[Any], Any], lines: list[bytes], keeps_unmatched: bool):
        self._key_of = key_of
        self._lines = lines
        self._unmatched = (None,) if keeps_unmatched else ()
        self._matches: dict[Any, list[Any]] = {}

    def __call__(self, records: Iterable[Any]) -> Iterator[Any]:
        if self._lines:
            self._load()
        key_of, matches_of, unmatched = self._key_of, self._matches.get, self._unmatched
        key = None
        for record in counted(records):
            key = key_of(record)
            for match in matches_of(key, unmatched):
                yield key, (record, match)
        self._check_type(key)

    def _check_type(self, key: Any) -> None:
        """Reports a left key whose type matches no right key. One key is enough to tell."""
        is_missing = _has_nan(key) or None in (key if isinstance(key, tuple) else (key,))
        if is_missing or not self._matches:
            return
        if _text_parts(key) not in map(_text_parts, self._matches):
            add_detail("remarks", "key-types")

    def _load(self) -> None:
        matches: dict[Any, list[Any]] = {}
        # All of this stays until the process ends, so collecting garbage would only cost time.
        gc.disable()
        try:
            for line in counted(codec.unfolded(self._lines)):
                for key, _, record in codec.unpacked(line):
                    matches.setdefault(key, []).append(record)
        finally:
            gc.freeze()
            gc.enable()
        self._matches, self._lines = matches, []


class Joining(Grouping):
    """Joins tagged records in the shuffle, and holds only a few batches of a key at once.

    The values of a key keep the order of the input, which has the right side first.
    """

    def __init__(self, keeps_unmatched: bool):
        super().__init__(together)
        self._unmatched = [None] if keeps_unmatched else []

    def add(self, records: Iterable[Any]) -> int:
        return super().add((key, (is_left, record)) for key, is_left, record in records)

    def merged(self, key: Any, values: Iterator[list[Any]]) -> Iterator[Any]:
        latest: list[Any] = []
        with SpooledTemporaryFile(_HELD_BYTES_MAX) as spill:
            for batch in counted(values):
                if rights := [record for is_left, record in batch if not is_left]:
                    if latest:
                        spill.write(codec.packed(latest))
                    latest = rights

                if lefts := [record for is_left, record in batch if is_left]:
                    spill.seek(0)
                    for matches in chain(map(codec.unpacked, spill), [latest or self._unmatched]):
                        for record in counted(lefts):
                            for match in matches:
                                yield key, (record, match)
