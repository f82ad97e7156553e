"""Reads from the source of a user's module which values an import gives its variables.

The module is never run again. Only expressions without effects are evaluated: literals, arithmetic,
paths, and questions about the machine.
"""

from __future__ import annotations

import ast
import builtins
import importlib.util
import sys
from collections.abc import Iterator, Mapping
from contextlib import suppress
from functools import lru_cache
from types import ModuleType
from typing import Any

# Functions and methods of Python and its libraries that have no effects.
_PURE = {
    *("abs", "bool", "bytes", "dict", "float", "frozenset", "int", "len", "list", "max", "min"),
    *("range", "round", "set", "sorted", "str", "sum", "tuple", "format", "lower", "split"),
    *("strip", "upper", "Path", "PurePath", "absolute", "abspath", "basename", "dirname", "join"),
    *("joinpath", "normpath", "realpath", "resolve", "with_name", "with_suffix", "cwd", "getcwd"),
    *("expanduser", "gettempdir", "home", "cpu_count", "device", "device_count", "gethostname"),
    *("get_available_providers", "getpid", "is_available", "sched_getaffinity", "which"),
}
_DEFINITIONS = (ast.FunctionDef, ast.AsyncFunctionDef, ast.ClassDef)
_ENVIRONMENT = {"environ", "getenv"}
# These are not in a task what they are in the script.
_OF_PROCESS = {"argv", "stdin", *_ENVIRONMENT}
# Paths that are made with these are in another place in each process.
_PLACES = {
    *("__file__", "__path__", "__spec__", "cwd", "getcwd", "tempfile", "resources"),
    *("importlib_resources", "pkg_resources"),
}
_CLOCKS = {"time", "time_ns", "monotonic", "perf_counter", "process_time", "now", "utcnow"}


@lru_cache(maxsize=1024)
def parsed(text: bytes) -> ast.Module:
    """Returns the syntax tree. It is empty for a template or the like."""
    try:
        return ast.parse(text)
    except (SyntaxError, ValueError):
        return ast.Module([], [])


def _words(tree: ast.AST) -> Iterator[str]:
    for node in ast.walk(tree):
        word: Any = _last_name(node)
        if isinstance(node, ast.Constant):
            word = node.value
        elif isinstance(node, ast.alias):
            word = node.name
        if isinstance(word, str):
            yield word


def _last_name(node: ast.AST) -> str | None:
    """Returns `b` for `b` and for `a.b`."""
    return getattr(node, "id", None) or getattr(node, "attr", None)


@lru_cache(maxsize=1024)
def words_in_functions(text: bytes) -> frozenset[str]:
    """Returns the names and texts that a module's functions and classes mention."""
    nodes = (it for it in ast.walk(parsed(text)) if isinstance(it, (*_DEFINITIONS, ast.Lambda)))
    return frozenset(word for node in nodes for word in _words(node))


def _unpacked(target: ast.expr, value: Any) -> Iterator[tuple[str, Any]]:
    """Yields the names that an assignment sets, with their values."""
    if isinstance(target, ast.Name):
        yield target.id, value
    elif isinstance(target, ast.Tuple) and isinstance(value, (tuple, list)):
        for inner, part in zip(target.elts, value) if len(target.elts) == len(value) else ():
            yield from _unpacked(inner, part)


class Sources:
    """The user's modules. Each is read once."""

    def __init__(self, texts: Mapping[str, bytes]):
        self.texts = texts
        self._read: dict[str, Source] = {}

    def read(self, module: str) -> Source:
        """Reads an imported module. In a cycle of imports it is read only in part, as by Python."""
        if module not in self._read:
            source = self._read[module] = Source(sys.modules[module], self)
            source.read(parsed(self.texts[module]).body)
        return self._read[module]


class Source:
    """What the statements of one module tell."""

    def __init__(self, module: ModuleType, own: Sources):
        self._module, self._own = module, own
        self._statements: list[ast.stmt] = []
        # The variables whose first value is known.
        self.values: dict[str, Any] = {"__file__": module.__file__, "__name__": module.__name__}
        # The names of `def` and `class`, with whether they have decorators.
        self.definitions: dict[str, bool] = {}
        # The names that were imported from libraries.
        self.foreign: set[str] = set()
        # For each variable, the texts that may name environment variables that it depends on.
        self.environment: dict[str, set[str]] = {}
        # All names that a statement sets.
        self.bound: set[str] = set()
        # The names that derive from the module's place, or from a temporary one.
        self.places = set(_PLACES)
        # The variables that are set to the time of the import.
        self.times: set[str] = set()

    def read(self, statements: list[ast.stmt]) -> None:
        """Follows statements at the top of the module or class."""
        self._statements += statements
        for statement in statements:
            if isinstance(statement, (ast.Import, ast.ImportFrom)):
                self._import(statement)
            elif isinstance(statement, _DEFINITIONS):
                self._forget(statement.name)
                self.definitions[statement.name] = bool(statement.decorator_list)
                if not self.places.isdisjoint(_words(statement)):
                    self.places.add(statement.name)
            elif isinstance(statement, ast.If) and (test := self._evaluated(statement.test)):
                self.read(statement.body if test[0] else statement.orelse)
            else:
                self._assign(statement)

    def of_class(self, name: str) -> Source:
        """Returns what the body of one of the module's classes tells."""
        body = Source(self._module, self._own)
        body.values, body.bound = dict(self.values), set(self.bound)
        body.environment, body.places = dict(self.environment), set(self.places)
        for statement in self._statements:
            if isinstance(statement, ast.ClassDef) and statement.name == name:
                body.read(statement.body)
        return body

    def of_function(self) -> Source:
        """Returns what is known of a function's attributes: nothing, because no body sets them."""
        return Source(self._module, self._own)

    def _forget(self, name: str) -> None:
        self.bound.add(name)
        self.values.pop(name, None)
        self.foreign.discard(name)
        self.times.discard(name)

    def _assign(self, statement: ast.stmt) -> None:
        found: dict[str, Any] = {}
        is_time = False
        if isinstance(statement, (ast.Assign, ast.AnnAssign)):
            if statement.value is None:
                return
            targets = statement.targets if isinstance(statement, ast.Assign) else [statement.target]
            for value in self._evaluated(statement.value):
                found.update(pair for target in targets for pair in _unpacked(target, value))
            call = statement.value
            is_time = isinstance(call, ast.Call) and _last_name(call.func) in _CLOCKS
        words = set(_words(statement))
        variables = set().union(*(self.environment.get(word, ()) for word in words))
        variables |= words if words & _ENVIRONMENT else set()
        for node in ast.walk(statement):
            if isinstance(node, ast.Name) and isinstance(node.ctx, ast.Store):
                self._forget(node.id)
                self.environment[node.id] = variables
                if node.id in found:
                    self.values[node.id] = found[node.id]
                if words & self.places:
                    self.places.add(node.id)
                if is_time:
                    self.times.add(node.id)
            elif isinstance(node, (ast.Import, ast.ImportFrom)):
                self._import(node)
            elif isinstance(node, _DEFINITIONS):
                self.definitions[node.name] = True

    def _import(self, statement: ast.Import | ast.ImportFrom) -> None:
        if isinstance(statement, ast.Import):
            for alias in statement.names:
                top = alias.name.partition(".")[0]
                self._take(alias.asname or top, alias.name if alias.asname else top, None)
            return
        relative = "." * statement.level + (statement.module or "")
        with suppress(ImportError):
            origin = importlib.util.resolve_name(relative, self._module.__package__)
            for alias in statement.names:
                names = [alias.name]
                if alias.name == "*":
                    # `dir` would also name what a library imports only when it is asked for.
                    members = getattr(sys.modules.get(origin), "__dict__", ())
                    names = [name for name in members if not name.startswith("_")]
                for name in names:
                    self._take(alias.asname or name, origin, name)

    def _take(self, name: str, origin: str, member: str | None) -> None:
        """Notes that a name stands for a module, or for a member of one."""
        self._forget(name)
        module = sys.modules.get(origin)
        if module is None:
            return
        if not _PLACES.isdisjoint([*origin.split("."), member]):
            self.places.add(name)
        if not any(it == origin or it.startswith(f"{origin}.") for it in self._own.texts):
            self.foreign.add(name)
            self.values[name] = getattr(module, member, None) if member else module
        elif member and origin in self._own.texts:
            source = self._own.read(origin)
            self.environment[name] = source.environment.get(member, set())
            self.foreign |= {name} if member in source.foreign else set()
            if member in source.values:
                self.values[name] = source.values[member]
            if member in source.places:
                self.places.add(name)
            if member in source.times:
                self.times.add(name)

    def _evaluated(self, expression: ast.expr) -> list[Any]:
        """Returns the value in a list, or nothing if it cannot be known without effects."""
        for node in ast.walk(expression):
            if isinstance(node, ast.Call) and _last_name(node.func) not in _PURE:
                return []
            if isinstance(node, (ast.Lambda, ast.NamedExpr, ast.GeneratorExp)):
                return []
            if _last_name(node) in _OF_PROCESS:
                return []
        known = {name: it for name, it in vars(builtins).items() if name not in self.bound}
        try:
            code = compile(ast.Expression(expression), "", "eval")
            return [eval(code, {"__builtins__": known, **self.values})]
        except Exception:
            # It uses a name whose value is not known.
            return []
