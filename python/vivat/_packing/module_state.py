"""Finds the variables of the user's modules that a worker's import would not give it.

A script may have run `settings.LIMIT = 5`. A variable stays behind if the source shows that it
still has its first value, so paths beside the module and facts about the machine are the worker's.
If the source does not tell, the variable travels, provided that some function mentions it.
Absolute paths in it stay behind if it derives from the module's place or a temporary one.
"""

from __future__ import annotations

import io
import os
import sys
from abc import ABCMeta
from collections.abc import Iterator, Mapping, Set
from dataclasses import dataclass
from types import FunctionType, ModuleType
from typing import Any

from vivat._packing.module_source import Source, Sources, words_in_functions
from vivat._task.loading import is_place

# With these, a function can read any variable without mentioning it.
_REFLECTION = {"getattr", "vars", "globals", "__dict__", "eval"}


@dataclass
class Variable:
    """A variable of a module, or an attribute of its classes and functions, like `Config.LIMIT`."""

    module: str
    name: str
    value: Any
    # False if it may still have its first value.
    is_changed: bool
    # It stays the worker's if the task has one of these environment variables.
    environment: Set[str] = frozenset()
    # True if the absolute paths in it are the worker's.
    has_local_paths: bool = False
    # True if it is the time of the import, which does not make a job another one.
    is_time: bool = False


def variables(texts: Mapping[str, bytes], words: Set[str]) -> Iterator[Variable]:
    """Yields what must travel. `texts` has the modules by name, `words` what functions mention."""
    words = set(words).union(*map(words_in_functions, texts.values()))
    sources = Sources(texts)
    for module in sorted(texts.keys() & sys.modules.keys()):
        for variable in _of_module(module, sources.read(module)):
            is_mentioned = variable.name.rpartition(".")[2] in words
            # Reflection alone must not send the others, because one may be the user's token.
            is_wanted = variable.is_changed and (words & _REFLECTION or _is_plain(variable.value))
            if is_mentioned or is_wanted:
                yield variable


def _of_module(module: str, source: Source) -> Iterator[Variable]:
    for name, value in list(vars(sys.modules[module]).items()):
        if name.startswith("__") or isinstance(value, (ModuleType, io.IOBase, type(os.environ))):
            continue
        home = getattr(value, "__module__", None) if callable(value) else None
        if name in source.definitions and home != "__main__":
            is_original = home == module and getattr(value, "__qualname__", None) == name
            if is_original:
                yield from _attributes(module, value, source)
            elif not source.definitions[name]:
                yield Variable(module, name, value, True)
        elif name in source.values:
            if not _is_same(source.values[name], value):
                yield Variable(module, name, value, name not in source.foreign or home is not None)
        elif name not in source.bound or home == "__main__":
            yield Variable(module, name, value, True, source.environment.get(name, set()))
        else:
            yield from _perhaps_changed(module, name, value, source)


def _attributes(module: str, holder: Any, around: Source) -> Iterator[Variable]:
    """Yields those of a class or function, and of the classes and methods that it defines."""
    is_class = type(holder) in (type, ABCMeta)
    if not is_class and not isinstance(holder, FunctionType):
        return
    body = around.of_class(holder.__name__) if is_class else around.of_function()
    for name, value in list(vars(holder).items()):
        path = f"{holder.__qualname__}.{name}"
        if name.startswith(("__", "_abc_", "_field")):
            continue
        if isinstance(value, FunctionType) and value.__module__ == "__main__":
            yield Variable(module, path, value, True)
        elif isinstance(value, (type, FunctionType)) and value.__qualname__ == path:
            yield from _attributes(module, value, body)
        elif callable(value) or hasattr(value, "__get__"):
            continue
        elif name not in body.values:
            yield from _perhaps_changed(module, path, value, body)
        elif not _is_same(body.values[name], value):
            yield Variable(module, path, value, True)


def _perhaps_changed(module: str, path: str, value: Any, source: Source) -> Iterator[Variable]:
    """Yields a variable whose first value is unknown, unless it is a path of this process."""
    name = path.rpartition(".")[2]
    environment = source.environment.get(name, set())
    # In `os.environ.get("DATA", HERE)`, the path may be the user's choice.
    is_local = name in source.places and environment.isdisjoint(os.environ)
    if not (is_local and is_place(value)):
        yield Variable(module, path, value, False, environment, is_local, name in source.times)


def _is_same(first: Any, now: Any) -> bool:
    """Compares types and order, too: `1` is not `True`, and a function can tell."""
    if first is now:
        return True
    if type(first) is not type(now):
        return False
    if isinstance(first, dict):
        return _is_same(list(first.items()), list(now.items()))
    if isinstance(first, (list, tuple)):
        return len(first) == len(now) and all(map(_is_same, first, now))
    return (first == now) is True


def _is_plain(value: Any) -> bool:
    """Returns true for strings, numbers, and built-in containers of them."""
    kind = type(value)
    if kind in (list, tuple, set, frozenset):
        return all(map(_is_plain, value))
    if kind is dict:
        return all(map(_is_plain, value)) and all(map(_is_plain, value.values()))
    return value is None or kind in (bool, int, float, complex, str, bytes)
