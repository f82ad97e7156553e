"""Notices numbers that pandas holds as objects, and silently leaves out of its summaries."""

from __future__ import annotations

from collections.abc import Iterator
from functools import lru_cache, partial
from types import CodeType, FunctionType
from typing import Any

from vivat.counters import add_detail

# The methods and the keyword by which pandas picks the numeric columns of a frame.
_SUMMARIES = frozenset(("numeric_only", "describe", "select_dtypes"))


def check_summaries(function: Any, rows: Any, has_nullable_types: bool) -> None:
    """Counts a remark if a function picks numeric columns, and would miss some of these rows."""
    from pyarrow import types

    if not _picks_numbers(function):
        return
    for column in rows.columns:
        if types.is_decimal(column.type):
            add_detail("remarks", "decimal-objects")
        elif types.is_integer(column.type) and column.null_count and not has_nullable_types:
            add_detail("remarks", "integer-objects")


def _picks_numbers(function: Any) -> bool:
    while isinstance(function, partial):
        function = function.func
    if not isinstance(function, FunctionType):
        function = getattr(function, "__func__", type(function).__call__)
    return isinstance(function, FunctionType) and _names_summary(function)


@lru_cache(16)
def _names_summary(function: FunctionType) -> bool:
    """Reads the code of a function, and of the functions of its module that it names."""
    functions = [function]
    words: set[str] = set()
    for caller in functions:
        for word in _words(caller.__code__):
            words.add(word)
            named: Any = caller.__globals__.get(word)
            is_own = isinstance(named, FunctionType) and named.__module__ == function.__module__
            if is_own and named not in functions:
                functions.append(named)
    # A function that converts columns has probably seen to these.
    return bool(words & _SUMMARIES) and words.isdisjoint(("astype", "convert_dtypes"))


def _words(constant: Any) -> Iterator[str]:
    if isinstance(constant, CodeType):
        yield from _words((constant.co_names, constant.co_consts))
    elif isinstance(constant, tuple):
        for member in constant:
            yield from _words(member)
    elif isinstance(constant, str):
        yield constant
