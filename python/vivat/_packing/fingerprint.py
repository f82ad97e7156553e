"""Detects whether two submissions of Python functions are the same job.

Comparing the packed jobs does not work. Names of notebook cells, line numbers, the order of sets
and the numbers that cloudpickle gives to classes change from one process to the next.
"""

from __future__ import annotations

import hashlib
import io
import os
import re
from collections.abc import Iterable, Mapping
from types import CodeType
from typing import Any

from vivat._packing.packing import own_parts
from vivat.pickling import Pickler
from vivat.plan import Plan

# Metadata that cloudpickle and Python record for functions and classes: where they are defined, in
# which order attributes were seen, and which modules were imported before.
_NOTES = {"__file__", "__firstlineno__", "__static_attributes__", "_cloudpickle_submodules"}


def fingerprint(
    plan: Plan,
    inputs: Iterable[str],
    options: Mapping[str, Any],
    python: str | None,
    withheld: Mapping[str, str] | None = None,
) -> str:
    """Returns a hash that is the same for equal functions, inputs and options.

    It also covers the user's modules, and the values of global variables that functions read.
    """
    out = io.BytesIO()
    pickler = _Stable(out, withheld=withheld)
    pickler.dump(plan)
    files, state = own_parts(pickler)
    settings = {name: _words(value) for name, value in options.items() if value is not None}
    rest = _Stable(out, withheld=withheld)
    rest.dump((sorted(files.items()), sorted(state.items())))
    rest.dump(([lasting_name(name) for name in inputs], sorted(settings.items()), python))
    return hashlib.sha256(out.getvalue()).hexdigest()


def digest(value: Any) -> str:
    """Returns a hash that is the same for a value in each process."""
    out = io.BytesIO()
    _Stable(out).dump(value)
    return hashlib.sha256(out.getvalue()).hexdigest()


def file_digest(path: str) -> str:
    """Returns the hash of a file's bytes."""
    hashed = hashlib.sha256()
    with open(path, "rb") as file:
        while chunk := file.read(1 << 20):
            hashed.update(chunk)
    return hashed.hexdigest()


class _Stable(Pickler):
    """Writes deterministic pickles. They can be compared, but not loaded."""

    def persistent_id(self, thing: Any) -> Any:
        kind = type(thing)
        if kind is str:
            # Equal strings may or may not be one object, and that would change the pickle.
            return thing.encode("utf-8", "surrogatepass")
        if kind in (set, frozenset):
            return kind.__name__, sorted(map(self._alone, thing))
        if kind is CodeType:
            self.note_imports(thing)
            # Leave out the file name and the line numbers.
            names = (thing.co_names, thing.co_varnames, thing.co_freevars, thing.co_cellvars)
            counts = (thing.co_argcount, thing.co_posonlyargcount, thing.co_kwonlyargcount)
            caught = getattr(thing, "co_exceptiontable", b"")
            return thing.co_code, thing.co_consts, names, counts, thing.co_flags, caught
        return None

    def reducer_override(self, thing: Any) -> Any:
        made = super().reducer_override(thing)
        if not isinstance(made, tuple) or len(made) < 3 or not isinstance(made[2], tuple):
            return made
        # Functions and classes of `__main__`, as cloudpickle takes them apart.
        function, arguments, state, *rest = made
        arguments = tuple(_without_notes(one) for one in arguments if not _is_random(one))
        state = tuple(map(_without_notes, state))
        return (function, arguments, state, *rest)

    def _alone(self, thing: Any) -> bytes:
        out = io.BytesIO()
        pickler = _Stable(out)
        pickler.dump(thing)
        self.modules |= pickler.modules
        return out.getvalue()


def _is_random(value: Any) -> bool:
    """Returns true for the number that cloudpickle gives to a class."""
    return isinstance(value, str) and re.fullmatch("[0-9a-f]{32}", value) is not None


def _without_notes(state: Any) -> Any:
    if not isinstance(state, dict):
        return state
    return {name: value for name, value in state.items() if name not in _NOTES}


def lasting_name(name: str) -> str:
    """Returns the same text for an input in each process. A temporary copy has no such name."""
    if hasattr(name, "copy"):
        return file_digest(name)
    return name if "://" in name or name == "-" else os.path.abspath(name)


def _words(value: Any) -> Any:
    """Returns an option as the command line gets it."""
    return list(map(str, value)) if isinstance(value, (list, tuple)) else str(value)
