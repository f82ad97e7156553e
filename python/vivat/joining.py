"""What tasks do for a join. Both ways make `(key, (left, right))` for keys that are equal."""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from itertools import chain
from typing import Any, Callable

from vivat._records import carried, codec, key_types
from vivat._records.keys import canonical
from vivat._task.garbage import lasting_objects
from vivat._task.heartbeat import counted
from vivat.shuffles import Grouping, together

# The right records of a key go to the disk if they have more bytes.
_HELD_BYTES_MAX = 16 << 20
# A lookup checks the types of so many left keys without a match.
_MISSED_KEYS_MAX = 256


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


class Lookup:
    """Joins records with a small right side, which each task gets whole.

    The lines hold tagged records, or plain ones if there is a `right_key`.
    """

    def __init__(
        self,
        key_of: Callable[[Any], Any],
        lines: list[bytes],
        keeps_unmatched: bool,
        right_key: Callable[[Any], Any] | None = None,
    ):
        self._key_of = key_of
        self._lines = lines
        self._right_key = right_key
        self._unmatched = (None,) if keeps_unmatched else ()
        self._matches: dict[Any, list[Any]] = {}
        # The process may serve more inputs, and each needs the schemas of the right side.
        self._schemas: set[bytes] = set()
        self._kinds: key_types.Kinds | None = None

    def __call__(self, records: Iterable[Any]) -> Iterator[Any]:
        if self._lines:
            self._load()
        carried.note(self._schemas)
        key_of, matches_of, unmatched = self._key_of, self._matches.get, self._unmatched
        missed: set[Any] = set()
        matched = None
        try:
            for record in counted(records):
                key = key_of(record)
                matches = matches_of(key, unmatched)
                if matches is not unmatched:
                    matched = key
                elif len(missed) < _MISSED_KEYS_MAX and key not in missed and not _has_nan(key):
                    missed.add(key)
                for match in matches:
                    yield key, (record, match)
        finally:
            # `take` does not read to the end.
            if missed:
                self._check_types([*missed, matched])

    def _check_types(self, left_keys: list[Any]) -> None:
        if self._kinds is None:
            self._kinds = key_types.kinds_of(self._matches)
        if found := key_types.mismatch(key_types.kinds_of(left_keys), self._kinds):
            key_types.report_mismatch(found)

    def _load(self) -> None:
        matches: dict[Any, list[Any]] = {}
        records: Iterable[Any]
        records = chain.from_iterable(map(codec.unpacked, counted(codec.unfolded(self._lines))))
        with lasting_objects(), carried.Scope() as scope:
            records = list(records)
        # The user's function may leave garbage, so it runs between the blocks.
        if self._right_key is not None:
            records = list(tagged(self._right_key, False, records))
        with lasting_objects():
            for key, _, record in records:
                matches.setdefault(key, []).append(record)
        self._matches, self._schemas, self._lines = matches, scope.schemas, []


class Joining(Grouping):
    """Joins tagged records in the shuffle, and holds only a few batches of a key at once.

    The values of a key keep the order of the input, which has the right side first.
    """

    def __init__(self, keeps_unmatched: bool):
        super().__init__(together)
        self._unmatched = [None] if keeps_unmatched else []

    def add(self, records: Iterable[Any]) -> int:
        return super().add((key, (is_left, record)) for key, is_left, record in records)

    def drain(self) -> Iterable[tuple[Any, Any]]:
        groups = self._groups.items()
        lefts = [key for key, values in groups if values[-1][0]]
        rights = [key for key, values in groups if not values[0][0]]
        key_types.report_side("left", key_types.kinds_of(lefts))
        key_types.report_side("right", key_types.kinds_of(rights))
        return super().drain()

    def merged(self, key: Any, values: Iterator[list[Any]]) -> Iterator[Any]:
        # The tasks of a lookup start faster without this module.
        import tempfile

        latest: list[Any] = []
        with tempfile.SpooledTemporaryFile(_HELD_BYTES_MAX) as spill:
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
