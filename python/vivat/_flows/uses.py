"""Warns if a flow with a random function runs twice, because each run draws other numbers."""

from __future__ import annotations

import warnings
from collections.abc import Iterable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from typing import Any

from vivat._client.command import user_depth
from vivat._flows.code_traits import is_random
from vivat.errors import Remark


@dataclass(eq=False)
class Use:
    """A function at one place of a flow. All flows that are made from that one share it."""

    function: Any
    has_run: bool = False
    is_checked: bool = False


@contextmanager
def counting(uses: Iterable[Use]) -> Iterator[None]:
    """Surrounds a call that runs these functions. A call that fails does not count."""
    seen, repeated = set(), []
    for use in uses:
        if (use.has_run or use in seen) and not use.is_checked:
            use.is_checked = True
            repeated.append(use.function)
        seen.add(use)
    if names := [_name(function) for function in repeated if is_random(function)]:
        text = (
            f"a flow with the random function {names[0]} is used twice, and gives other records "
            "each time; write flow = flow.cache() after that function to draw them once"
        )
        warnings.warn(Remark(text, "random-twice"), stacklevel=user_depth())

    # Another thread may use the flow before this call ends.
    first = [use for use in seen if not use.has_run]
    for use in first:
        use.has_run = True
    try:
        yield
    except BaseException:
        for use in first:
            use.has_run = False
        raise


def _name(function: Any) -> str:
    function = getattr(function, "func", function)
    name = getattr(function, "__name__", type(function).__name__)
    code = getattr(function, "__code__", None)
    return f"{name} ({code.co_filename}, line {code.co_firstlineno})" if code else name
