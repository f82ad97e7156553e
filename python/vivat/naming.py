"""Names a job that the user has not named, so that a list of jobs tells one from another."""

from __future__ import annotations

import os
import re
import sys
from functools import partial
from types import FunctionType
from typing import Any

from vivat.plan import Plan

# It keeps the list of jobs narrow.
_NAME_BYTES_MAX = 48


def default_name(plan: Plan) -> str:
    """Returns a name like `python words.py: split, lambda:12`. It has no value of the script."""
    script = os.path.basename(getattr(sys.modules.get("__main__"), "__file__", None) or "")
    name = "python" if script in ("", "__main__.py") else f"python {script}"
    functions = [
        _name_of(operation.function)
        for segment in range(len(plan.steps) + 1)
        for operation in plan.segment(segment)
        if hasattr(operation, "function")
    ]
    name += ": " + (", ".join(dict.fromkeys(filter(None, functions))) or plan.source)
    return re.sub(r"[^\w .,:-]", "", name).encode()[:_NAME_BYTES_MAX].decode(errors="ignore")


def _name_of(function: Any) -> str:
    """Returns nothing for the functions with which this package implements a verb."""
    while isinstance(function, partial):
        function = function.func
    if function is None or str(getattr(function, "__module__", "")).startswith("vivat."):
        return ""
    if isinstance(function, FunctionType) and function.__name__ == "<lambda>":
        return f"lambda:{function.__code__.co_firstlineno}"
    return str(getattr(function, "__name__", type(function).__name__))
