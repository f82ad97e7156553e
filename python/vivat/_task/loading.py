"""Makes a process of a task look like the script: its functions, and the state of its modules."""

from __future__ import annotations

import io
import linecache
import marshal
import os
import pickle
import sys
from collections.abc import Mapping
from contextlib import suppress
from functools import partial
from importlib.machinery import ModuleSpec
from operator import attrgetter, is_
from typing import Any, Callable

from vivat import randomness
from vivat._task import imports
from vivat.plan import Plan

# A larger value is not compared with the one that the import has made.
_COMPARED_BYTES_MAX = 1 << 20
# The path of a socket has at most 107 bytes, and `multiprocessing` adds up to 40 to its folder's.
_SOCKET_FOLDER_BYTES_MAX = 64


def load(content: Callable[[str], bytes]) -> Plan:
    """Returns the plan. `content` returns a file of the archive."""
    state = marshal.loads(content("state"))
    generators = marshal.loads(content("generators"))
    for module, variables in state.items():
        imports.after(module, partial(_track, module, generators[module], state.keys()))
        imports.after(module, partial(_restore, module, variables, state.keys()))
    plan: Plan = pickle.loads(content("plan"))
    for name, lines in plan.sources.items():
        linecache.cache[name] = (sum(map(len, lines)), None, lines, name)
    for name, thing in plan.definitions.items():
        # cloudpickle loses the qualified name of a class.
        thing.__qualname__ = name
        setattr(sys.modules["__main__"], name, thing)
    return plan


def prepare_children() -> None:
    """Lets `multiprocessing` start processes in all of its ways."""
    # A process that is not forked imports this module in place of the script.
    sys.modules["__main__"].__spec__ = ModuleSpec("vivat._task.spawned", None)
    imports.after("multiprocessing", _shorten_socket_paths)


def _shorten_socket_paths() -> None:
    import multiprocessing

    folder = os.environ.get("TMPDIR", "")
    if len(os.fsencode(folder)) > _SOCKET_FOLDER_BYTES_MAX and os.path.isdir("/proc/self/fd"):
        short = f"/proc/{os.getpid()}/fd/{os.open(folder, os.O_RDONLY)}"
        # There is no public setting. `tempfile.tempdir` would also change the user's paths.
        getattr(multiprocessing.current_process(), "_config", {}).setdefault("tempdir", short)


def _track(module: str, states: Mapping[str, bytes], own: Any) -> None:
    """Seeds the generators of an import for each input. `states` has those of the script's."""
    for path, generator in randomness.held_by(module, own):
        # The script may not have imported the module.
        randomness.track(generator, b"imported" + states.get(path, b""))


def _restore(module: str, variables: Mapping[str, Any], own: Any) -> None:
    """Sets a module's variables to the values that they had in the script."""
    for path, sent in variables.items():
        if any(name in os.environ for name in sent["environment"]):
            continue
        kind, _, name = path.rpartition(".")
        holder = attrgetter(kind)(sys.modules[module]) if kind else sys.modules[module]
        try:
            value = pickle.loads(sent["pickle"])
        except Exception as error:
            if sent["is_changed"]:
                raise
            print(f"{module}.{path} keeps the value of its import: {error!r}", file=sys.stderr)
            continue
        if name in vars(holder):
            old = vars(holder)[name]
            if sent["has_local_paths"]:
                value = _with_own_paths(old, value, set())
            is_compared = not sent["has_generators"] and len(sent["pickle"]) <= _COMPARED_BYTES_MAX
            if (is_compared and _is_equal(old, value)) or _update(old, value, own):
                continue
        setattr(holder, name, value)


def is_place(value: Any) -> bool:
    """Returns true for an absolute path, a package's resource, or a temporary file or folder."""
    if isinstance(value, (str, os.PathLike)):
        return os.path.isabs(value)
    return type(value).__module__.startswith(("tempfile", "importlib.re", "importlib_resources"))


def _with_own_paths(old: Any, new: Any, seen: set[int]) -> Any:
    """Returns the script's value with the absolute paths that the import has made here."""
    if is_place(old) and is_place(new):
        return old
    if type(old) is not type(new) or old is new or id(new) in seen:
        return new
    seen.add(id(new))
    if type(new) in (list, tuple):
        if len(old) != len(new):
            return new
        parts = [_with_own_paths(*pair, seen) for pair in zip(old, new)]
        return new if all(map(is_, parts, new)) else type(new)(parts)
    fields = [it if isinstance(it, dict) else getattr(it, "__dict__", None) for it in (old, new)]
    if isinstance(fields[0], dict) and isinstance(fields[1], dict):
        for key in fields[0].keys() & fields[1].keys():
            fields[1][key] = _with_own_paths(fields[0][key], fields[1][key], seen)
    return new


def _is_equal(old: Any, new: Any) -> bool:
    """An equal value stays, because code may compare it or its parts with `is`."""
    pickles = [io.BytesIO(), io.BytesIO()]
    with suppress(Exception):
        for value, out in zip((old, new), pickles):
            pickler = pickle.Pickler(out)
            # Otherwise the bytes would tell which equal strings are one object.
            pickler.fast = True
            pickler.dump(value)
        return pickles[0].getvalue() == pickles[1].getvalue()
    return False


def _update(old: Any, new: Any, own: Any) -> bool:
    """Changes an object in place if that is possible, because other names may refer to it."""
    kind = type(old)
    if kind is not type(new):
        return False
    if kind is list:
        old[:] = new
        return True
    if kind not in (dict, set):
        is_record = kind.__module__ in own or kind.__name__ in ("Namespace", "SimpleNamespace")
        # Members of enums are shared, and other classes keep their state elsewhere.
        is_record &= all(it.__module__ in own or it is object for it in kind.__mro__[1:])
        if not is_record or not hasattr(old, "__dict__") or hasattr(old, "__slots__"):
            return False
        old, new = vars(old), vars(new)
    old.clear()
    old.update(new)
    return True
