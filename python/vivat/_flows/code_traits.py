"""Tells from its code whether a function gives the same result each time."""

from __future__ import annotations

import dis
import os
import random
import sys
from collections.abc import Iterator
from contextlib import suppress
from functools import lru_cache, partial
from itertools import islice
from operator import itemgetter
from types import BuiltinMethodType, CodeType, FunctionType, MethodType, ModuleType
from typing import Any

from vivat import groups
from vivat.randomness import is_generator

_PLAIN_BUILTINS = {one.__name__: one for one in (abs, float, int, len, max, min, str, tuple)}
# Functions that draw numbers, and are no methods of a generator.
_DRAWING = {
    "os": ("urandom",),
    "secrets": ("randbelow", "token_bytes", "token_hex", "token_urlsafe"),
    "torch": ("bernoulli", "multinomial", "normal", "rand", "randint", "randn", "randperm"),
    "uuid": ("uuid1", "uuid4"),
}
# Without an argument, these take their seed from the system.
_UNSEEDED = ("Random", "RandomState", "SystemRandom", "default_rng")
# A warning is not worth a longer search.
_SEARCHED_MAX = 2000
_MEMBERS_MAX = 100


def only_selects(key_of: Any) -> bool:
    """Returns true if a key is some columns or fields of the record."""
    if isinstance(key_of, partial):
        return key_of.func in (groups.column, groups.columns)
    return isinstance(key_of, itemgetter)


def is_plain_key(key_of: Any) -> bool:
    """Returns true if a function uses only its record, like `lambda pair: pair[0]`."""
    if not isinstance(key_of, FunctionType):
        return any(key_of is builtin for builtin in _PLAIN_BUILTINS.values())
    if key_of.__closure__ or key_of.__defaults__ or key_of.__kwdefaults__:
        return False
    return all(
        step.argval in _PLAIN_BUILTINS and step.argval not in key_of.__globals__
        for step in _instructions(key_of.__code__)
        if step.opname in ("LOAD_GLOBAL", "STORE_GLOBAL", "IMPORT_NAME")
    )


def is_random(function: Any) -> bool:
    """Returns true if a function, or code of the user that it calls, draws random numbers."""
    drawing = [
        vars(sys.modules[module]).get(name, os.urandom)
        for module, names in _DRAWING.items()
        if sys.modules.get(module)
        for name in names
    ]
    waiting: list[Any] = [function]
    seen: dict[int, Any] = {}
    while waiting and len(seen) < _SEARCHED_MAX:
        thing = waiting.pop()
        if id(thing) in seen:
            continue
        seen[id(thing)] = thing
        is_source = is_generator(thing) or isinstance(thing, random.SystemRandom)
        if is_source or any(thing is known for known in drawing):
            return True
        waiting += _parts(thing)
    return False


def _parts(thing: Any) -> Iterator[Any]:
    """Yields what a call of something may use."""
    if isinstance(thing, (MethodType, BuiltinMethodType, staticmethod, classmethod)):
        yield from (getattr(thing, name, None) for name in ("__self__", "__func__"))
    elif isinstance(thing, partial):
        yield from (thing.func, *thing.args, *thing.keywords.values())
    elif isinstance(thing, FunctionType):
        if _is_of_user(thing.__module__):
            yield from _used_by(thing)
    elif isinstance(thing, type):
        if _is_of_user(thing.__module__):
            yield from (*vars(thing).values(), *thing.__bases__)
    elif type(thing) in (dict, list, tuple):
        members = islice(thing.values() if type(thing) is dict else thing, _MEMBERS_MAX)
        yield from (member for member in members if callable(member) or is_generator(member))
    elif _is_of_user(type(thing).__module__):
        yield from (type(thing), *getattr(thing, "__dict__", {}).values())


@lru_cache
def _is_of_user(module: str | None) -> bool:
    from vivat._packing.packing import is_own

    return module is None or module == "__main__" or is_own(module)


def _used_by(function: FunctionType) -> Iterator[Any]:
    """Yields the values that a function names. `os.urandom` stands for a new generator."""
    steps = list(_instructions(function.__code__))
    if any(step.argval in ("seed", "manual_seed") for step in steps if _loads_attribute(step)):
        # It chooses its own numbers.
        return
    yield from (*(function.__defaults__ or ()), *(function.__kwdefaults__ or {}).values())
    if _samples_frame(function.__code__):
        yield os.urandom

    local = {}
    for name, cell in zip(function.__code__.co_freevars, function.__closure__ or ()):
        # A cell may be empty.
        with suppress(ValueError):
            local[name] = cell.cell_contents
    value: Any = None
    for step, following in zip(steps, steps[1:]):
        if step.opname.startswith("STORE_"):
            local[step.argval] = value
        value = _loaded(step, value, function.__globals__, local)
        is_bare_call = following.opname.startswith(("CALL", "PRECALL")) and following.arg == 0
        yield os.urandom if is_bare_call and step.argval in _UNSEEDED else value


def _loaded(step: dis.Instruction, before: Any, outer: Any, local: Any) -> Any:
    """Returns what an instruction loads, or `None`. It follows names like `numpy.random.rand`."""
    if step.opname == "LOAD_GLOBAL":
        return outer.get(step.argval)
    if step.opname.startswith(("LOAD_FAST", "LOAD_DEREF")):
        # Newer Pythons load two variables at once.
        return local.get(step.argval[-1] if isinstance(step.argval, tuple) else step.argval)
    if step.opname == "IMPORT_NAME":
        return sys.modules.get(step.argval)
    if _loads_attribute(step) and isinstance(before, ModuleType):
        # NumPy imports `random` only when it is asked for.
        is_lazy = (before.__name__, step.argval) == ("numpy", "random")
        return before.random if is_lazy else vars(before).get(step.argval)
    return None


def _loads_attribute(step: dis.Instruction) -> bool:
    return step.opname in ("LOAD_ATTR", "LOAD_METHOD", "IMPORT_FROM")


def _samples_frame(code: CodeType) -> bool:
    """Returns true for a call like `frame.sample(frac=0.1)` without a seed."""
    names = {name for names in code.co_consts if isinstance(names, tuple) for name in names}
    has_size = not names.isdisjoint(("frac", "fraction", "n"))
    return "sample" in code.co_names and has_size and names.isdisjoint(("random_state", "seed"))


def _instructions(code: CodeType) -> Iterator[dis.Instruction]:
    for step in dis.get_instructions(code):
        if step.opname not in ("EXTENDED_ARG", "PUSH_NULL"):
            yield step
    for inner in code.co_consts:
        if isinstance(inner, CodeType):
            yield from _instructions(inner)
