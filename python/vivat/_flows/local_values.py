"""Divides values of the script among files, which tasks then share. No batch spans two files."""

from __future__ import annotations

import io
import pickle
from binascii import b2a_base64
from collections import Counter
from collections.abc import Mapping, Sequence
from typing import Any

import cloudpickle

from vivat import randomness
from vivat.batches import Batching
from vivat.plan import Plan

_FILES_MAX = 1024
_ROWS = 256
_LINE_ITEMS = 1000
# A task holds a whole file in memory.
_SLOT_BYTES_MAX = 8 << 20


def divided(values: Any, plan: Plan, options: Mapping[str, Any]) -> dict[str, Any]:
    """Returns slices of a list or an Arrow table, in order, by the names of their files."""
    if plan.source == "items" and options.get("reuse") and values:
        return dict(zip(_names(values), ([value] for value in values)))
    usual = 1 if plan.source == "items" else _ROWS
    sizes = [it.size or _ROWS for it in plan.operations if isinstance(it, Batching)]
    size = max(sizes, default=usual)
    # An item that fails should take no others with it.
    if not options.get("keep_going"):
        size *= len(values) // (size * _FILES_MAX) + 1
    return _sliced(values, size)


def _sliced(values: Any, size: int) -> dict[str, Any]:
    starts = range(0, len(values) or 1, size)
    return {f"part-{number:07}": values[at : at + size] for number, at in enumerate(starts)}


def _names(values: Sequence[Any]) -> list[str]:
    """Names items by their values, so that a name stays when other items come and go."""
    from vivat._packing.fingerprint import digest

    names, seen = [], Counter[str]()
    for value in values:
        name = f"item-{digest(value)[:32]}"
        seen[name] += 1
        names.append(name if seen[name] == 1 else f"{name}-{seen[name]}")
    return names


def encoded(slices: Mapping[str, Any], plan: Plan, capture: randomness.Capture) -> dict[str, bytes]:
    """Returns the bytes of the files."""
    if plan.source == "table":
        from vivat._records.arrow import stored

        return {name: stored(table) for name, table in slices.items()}
    # A generator in one file draws just what it draws in a loop. One in several must not repeat.
    users: Counter[int] = Counter()
    kept: list[Any] = []

    def pickled(values: Any, shared: set[int]) -> bytes:
        out = io.BytesIO()
        pickler = _Pickler(out, shared, capture)
        pickler.dump(values)
        users.update(map(id, pickler.generators))
        # The id of a generator that is gone could come again.
        kept.extend(pickler.generators)
        return out.getvalue()

    files = {name: pickled(values, set()) for name, values in slices.items()}
    if shared := {generator for generator, count in users.items() if count > 1}:
        files = {name: pickled(values, shared) for name, values in slices.items()}
    return files


def bundled(files: Mapping[str, bytes], wanted: int) -> dict[str, bytes]:
    """Joins consecutive files of items into about so many, unless those would be large.

    Each file keeps its name within the bundle, so a seeded function draws the same numbers.
    """
    if len(files) <= wanted:
        return dict(files)
    files_max = -(-len(files) // wanted)
    bundles: list[list[bytes]] = []
    size = 0
    for name, data in files.items():
        if not bundles or len(bundles[-1]) == files_max or size + len(data) > _SLOT_BYTES_MAX:
            bundles.append([])
            size = 0
        bundles[-1].append(pickle.dumps((name, data)))
        size += len(data)
    return {f"part-{number:07}": b"".join(bundle) for number, bundle in enumerate(bundles)}


def encoded_for_slots(
    items: Sequence[Any], slots: int, capture: randomness.Capture
) -> dict[str, bytes]:
    """Returns the files for items that no function maps: one for each slot, if they are small."""
    plan = Plan(source="items")
    files = encoded(_sliced(items, -(-len(items) // max(1, slots)) or 1), plan, capture)
    if max(map(len, files.values())) <= _SLOT_BYTES_MAX:
        return files
    return encoded(divided(items, plan, {}), plan, capture)


def lines_if_small(items: Sequence[Any], bytes_max: int, lines_max: int) -> list[bytes] | None:
    """Returns items as a task would stage them, unless that takes more than the limits."""
    if len(items) > lines_max * _LINE_ITEMS:
        return None
    lines, size = [], 0
    for batch in _sliced(items, _LINE_ITEMS).values():
        lines.append(b2a_base64(cloudpickle.dumps(batch)))
        size += len(lines[-1])
        if size > bytes_max:
            return None
    return lines


class _Pickler(cloudpickle.Pickler):  # type: ignore[misc]
    def __init__(self, out: io.BytesIO, shared: set[int], capture: randomness.Capture):
        super().__init__(out)
        self.generators: list[Any] = []
        self._shared, self._capture = shared, capture

    def reducer_override(self, thing: Any) -> Any:
        if randomness.is_generator(thing):
            if module := randomness.module_of(thing):
                return randomness.global_generator, (module,)
            if id(thing) in self._shared:
                return self._capture.reduced(thing)
            self.generators.append(thing)
        return super().reducer_override(thing)
