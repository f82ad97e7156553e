"""Warns of code that gives other answers on workers than in the script. No answer changes."""

from __future__ import annotations

import ast
import dis
import os
import sys
import warnings
from collections.abc import Iterable, Iterator, Mapping
from contextlib import suppress
from functools import cached_property, lru_cache, partial
from importlib.machinery import SourceFileLoader
from inspect import getattr_static
from types import CodeType, FunctionType, ModuleType
from typing import Any

from vivat._client.command import user_depth
from vivat._packing.module_source import parsed
from vivat.errors import Remark
from vivat.pickling import Pickler

# A larger dict or list is data, and not a table of functions.
_MEMBERS_MAX = 100
_DEPTH_MAX = 5
_LITERALS = (bool, int, float, str, bytes, tuple, type(None))


def warn_of_hash(pickler: Pickler, texts: Mapping[str, bytes], seed: str) -> None:
    """Warns if the user's code calls `hash`, and tasks have another seed than this process."""
    own_seed = os.environ.get("PYTHONHASHSEED") if sys.flags.hash_randomization else "0"
    # The variable has no effect if the script has set it after its start.
    is_late = own_seed == "0" and sys.flags.hash_randomization
    if own_seed == seed != "random" and not is_late:
        return
    if user := next(_users_of_hash(pickler, texts), None):
        text = (
            f"{user} uses hash(), which gives other numbers for texts, bytes and dates on workers "
            "than in this script; use zlib.crc32 or hashlib, or start Python with "
            f"PYTHONHASHSEED={seed}"
        )
        warnings.warn(Remark(text, "hash-seed"), stacklevel=user_depth())


def _users_of_hash(pickler: Pickler, texts: Mapping[str, bytes]) -> Iterator[str]:
    if pickler.has_hash:
        yield "the flow"
    for function in pickler.functions:
        if "hash" not in function.__globals__ and _loads_hash(function.__code__):
            yield function.__qualname__
    for name, text in texts.items():
        is_builtin = b"hash" in text and not hasattr(sys.modules.get(name), "hash")
        if is_builtin and _loads_hash(_compiled(text)):
            yield f"the module {name}"


def _loads_hash(code: CodeType) -> bool:
    # Sets and dicts hash their keys anew in each process.
    if code.co_name == "__hash__":
        return False
    steps = dis.get_instructions(code) if "hash" in code.co_names else ()
    names = (step.argval for step in steps if step.opname in ("LOAD_GLOBAL", "LOAD_NAME"))
    return "hash" in names or any(map(_loads_hash, _inner(code)))


def warn_of_edits(texts: Mapping[str, bytes]) -> None:
    """Warns of each module whose functions differ from its file, which is what workers import.

    Python does not keep the text that it has imported, so this compares code. Variables need no
    warning, because the script's values travel.
    """
    for name, source in texts.items():
        module = sys.modules.get(name)
        # Other loaders, like that of pytest, rewrite the code.
        if module is None or type(getattr(module, "__loader__", None)) is not SourceFileLoader:
            continue
        functions = _functions(module, vars(module).values(), _DEPTH_MAX)
        if edited := next(filter(partial(_is_edited, source), functions), None):
            text = (
                f"the module {name} has changed since its import: workers run "
                f"{edited.__qualname__} as {module.__file__} has it now, and this script does "
                f"not; call importlib.reload({name}), or start Python again"
            )
            warnings.warn(Remark(text, "edited-module"), stacklevel=user_depth())


def _functions(module: ModuleType, values: Iterable[Any], depth: int) -> Iterator[FunctionType]:
    """Yields the module's functions among the values, also in classes and below decorators."""
    for value in list(values) if depth else ():
        if type(value) is FunctionType and value.__code__.co_filename == module.__file__:
            yield value
        yield from _functions(module, _members(module, value), depth - 1)


def _members(module: ModuleType, value: Any) -> Iterator[Any]:
    # `isinstance` and `getattr` would run the code of lazy proxies.
    kind = type(value)
    if issubclass(kind, type):
        yield from vars(value).values() if value.__module__ == module.__name__ else ()
    elif kind in (dict, list, tuple) and len(value) <= _MEMBERS_MAX:
        yield from filter(callable, value.values() if kind is dict else value)
    elif kind in (staticmethod, classmethod):
        yield value.__func__
    elif kind in (partial, cached_property):
        yield value.func
    elif kind is property:
        yield from (value.fget, value.fset)
    elif kind is FunctionType:
        for cell in value.__closure__ or ():
            with suppress(ValueError):
                if not issubclass(type(cell.cell_contents), type):
                    yield cell.cell_contents
    elif callable(value):
        yield getattr_static(value, "__wrapped__", None)


def _is_edited(source: bytes, function: FunctionType) -> bool:
    name = function.__code__.co_name
    # A function that the file lacks proves nothing, because it also outlives a reload.
    shapes, signatures = _shapes(source).get(name), _signatures(source).get(name)
    if shapes and _shape(function.__code__) not in shapes:
        return True
    return bool(signatures and not any(map(partial(_has_defaults, function), signatures)))


def _has_defaults(function: FunctionType, signature: ast.arguments) -> bool:
    """Compares the default arguments that are constants. They are not part of the code."""
    written = [*signature.defaults, *filter(None, signature.kw_defaults)]
    loaded = [*(function.__defaults__ or ()), *(function.__kwdefaults__ or {}).values()]
    for expression, value in zip(written, loaded):
        with suppress(ValueError, TypeError):
            if type(value) in _LITERALS and ast.literal_eval(expression) != value:
                return False
    return len(written) == len(loaded)


@lru_cache(maxsize=1024)
def _signatures(source: bytes) -> dict[str, list[ast.arguments]]:
    found: dict[str, list[ast.arguments]] = {}
    for node in ast.walk(parsed(source)):
        if isinstance(node, (ast.FunctionDef, ast.AsyncFunctionDef)):
            found.setdefault(node.name, []).append(node.args)
    return found


@lru_cache(maxsize=1024)
def _shapes(source: bytes) -> dict[str, list[Any]]:
    found: dict[str, list[Any]] = {}
    waiting = _inner(_compiled(source))
    while waiting:
        code = waiting.pop()
        found.setdefault(code.co_name, []).append(_shape(code))
        waiting += _inner(code)
    return found


def _shape(code: Any) -> Any:
    """Returns what code or one of its constants does, without the numbers of its lines."""
    if not isinstance(code, CodeType):
        return type(code), code
    return code.co_code, code.co_names, code.co_varnames, list(map(_shape, code.co_consts))


def _inner(code: CodeType) -> list[CodeType]:
    return [constant for constant in code.co_consts if isinstance(constant, CodeType)]


@lru_cache(maxsize=1024)
def _compiled(source: bytes) -> CodeType:
    """Returns a module's code. It is empty for a template or the like."""
    with suppress(SyntaxError, ValueError):
        return compile(source, "<module>", "exec", dont_inherit=True)
    return compile("", "<module>", "exec")
