"""Pickles functions so that another process can run them, with cloudpickle.

It also handles common notebook objects that cloudpickle refuses. Errors name the object that cannot
be sent.
"""

from __future__ import annotations

import dis
import inspect
import io
import linecache
import marshal
import os
import pickle
import threading
from collections.abc import Iterator, Mapping
from functools import lru_cache, singledispatch
from types import CodeType, FunctionType, MappingProxyType, ModuleType
from typing import Any

import cloudpickle

from vivat import randomness
from vivat.errors import UsageError
from vivat.flow import Flow, KeyedFlow
from vivat.plain import is_found, is_importable
from vivat.plan import Carrying


class Pickler(cloudpickle.Pickler):  # type: ignore[misc]
    """Records the modules that functions need, and the source of the pickled functions.

    With a `capture`, tasks seed the pickled generators anew for each input. `withheld` has this
    script's values of the job's secrets, and is `None` if the job names none.
    """

    def __init__(
        self,
        out: io.BytesIO,
        capture: randomness.Capture | None = None,
        withheld: Mapping[str, str] | None = None,
    ):
        super().__init__(out, protocol=pickle.DEFAULT_PROTOCOL)
        self.modules: set[str] = set()
        self.sources: dict[str, list[str]] = {}
        # The script's classes and functions, by name.
        self.definitions: dict[str, Any] = {}
        self.functions: list[FunctionType] = []
        # The names and texts that the pickled functions mention.
        self.words: set[str] = set()
        self.has_generators = False
        # Whether `hash` itself is among the values, as in `key_by(hash)`.
        self.has_hash = False
        self._capture = capture
        self.withheld = withheld

    def reducer_override(self, thing: Any) -> Any:
        self.has_hash |= thing is hash
        if thing is os.environ and self.withheld is not None:
            # After `from os import environ`, a copy would hide the task's variables.
            return getattr, (os, "environ")
        if isinstance(thing, CodeType):
            self.note_imports(thing)
            # cloudpickle would forget the name of the file, which tracebacks need.
            return marshal.loads, (marshal.dumps(thing),)
        if isinstance(thing, ModuleType):
            self.modules.add(thing.__name__)
        elif isinstance(thing, Carrying):
            self.modules.update(thing.modules)
        elif isinstance(thing, (FunctionType, type, _Cached)) and thing.__module__:
            self.modules.add(thing.__module__)
        if isinstance(thing, type) and thing.__module__ == "__main__":
            self.definitions[thing.__qualname__] = thing
        elif isinstance(thing, (FunctionType, _Cached)) and _is_of_script(thing):
            # `multiprocessing` looks a function up by its name.
            self.definitions[thing.__qualname__] = thing
        if randomness.is_generator(thing):
            if module := randomness.module_of(thing):
                return randomness.global_generator, (module,)
            if self._capture:
                self.has_generators = True
                return self._capture.reduced(thing)
        if isinstance(thing, FunctionType) and not is_importable(thing):
            self.functions.append(thing)
            name = thing.__code__.co_filename
            if lines := linecache.getlines(name):
                self.sources[name] = lines
            if isinstance(registry := getattr(thing, "registry", None), MappingProxyType):
                return _dispatching, (dict(registry),)
        if isinstance(thing, _Cached) and not is_importable(thing):
            settings = thing.cache_parameters()
            return _cached, (thing.__wrapped__, settings["maxsize"], settings["typed"])
        if type(thing) in _LOCKS:
            # Each task is a process of its own, and so has locks of its own.
            return _LOCKS[type(thing)], ()
        if isinstance(thing, (Flow, KeyedFlow)):
            raise _FlowInFunction("a flow cannot run in a function: collect it before")
        return super().reducer_override(thing)

    def note_imports(self, code: CodeType) -> None:
        """Notes the modules that a function imports when it runs, and what it mentions."""
        self.modules.update(_imported_by(code))
        self.words.update(_words_in(code))


# Functions with `functools.cache` or `lru_cache`.
_Cached = type(lru_cache(len))
_LOCKS = {type(make()): make for make in (threading.Lock, threading.RLock)}


def _is_of_script(function: Any) -> bool:
    return function.__module__ == "__main__" and is_found(function)


def _words_in(code: CodeType) -> Iterator[str]:
    yield from code.co_names
    for constant in code.co_consts:
        if isinstance(constant, CodeType):
            yield from _words_in(constant)
        elif isinstance(constant, str):
            yield constant


def _cached(function: Any, size: int | None, typed: bool) -> Any:
    """Gives a function a cache of its own."""
    return lru_cache(size, typed)(function)


def _dispatching(registry: dict[type, Any]) -> Any:
    """Rebuilds a `functools.singledispatch` function."""
    function = singledispatch(registry[object])
    for kind, implementation in registry.items():
        function.register(kind, implementation)
    return function


def _imported_by(code: CodeType) -> Iterator[str]:
    """Yields the names of the modules that a function imports when it runs."""
    for instruction in dis.get_instructions(code):
        if instruction.opname == "IMPORT_NAME":
            yield instruction.argval
    for inner in code.co_consts:
        if isinstance(inner, CodeType):
            yield from _imported_by(inner)


class _FlowInFunction(TypeError):
    """A function refers to a flow."""


class _NotSent(UsageError, TypeError):
    """A function refers to something that exists only in this process."""


def refusal(error: Exception, functions: list[FunctionType]) -> _NotSent:
    """Returns the error for functions that cannot be sent. It names what they refer to."""
    about = "the functions of this job"
    for function in functions:
        for name, value in _references(function):
            if not isinstance(value, (FunctionType, type)) and not _is_sent(value):
                code = function.__code__
                place = f"{code.co_filename}, line {code.co_firstlineno}"
                about = f"{function.__qualname__} ({place}) uses {name!r}, which"
    hint = (
        "open connections and the like in a separate function; with functools.cache it "
        "runs once for each task"
    )
    if isinstance(error, _FlowInFunction):
        hint = "write records = flow.collect() outside the function, or join the two flows"
    return _NotSent(
        f"{about} cannot be sent to workers: {error}",
        code="not-sent",
        hint=hint,
        exit=2,
    )


def _references(function: FunctionType) -> Iterator[tuple[str, Any]]:
    """Yields the variables that a function uses and does not define."""
    variables = inspect.getclosurevars(function)
    yield from variables.globals.items()
    yield from variables.nonlocals.items()


def _is_sent(value: Any) -> bool:
    try:
        Pickler(io.BytesIO()).dump(value)
    except Exception:
        return False
    return True
