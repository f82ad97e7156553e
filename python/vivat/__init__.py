"""MapReduce that outlives its master, from Python.

    import vivat

    counts = vivat.run("word-count", ["books/*.txt"])
    print(counts.records()[:10])

    words = vivat.files("books/*.txt").flat_map(str.split)
    print(words.counts().top(10))

By default, each job runs in a temporary cluster on this machine. To use an existing cluster, call
`vivat.connect` or set `VIVAT_CLUSTER`.

Names are imported lazily, because tasks on workers also import this package and need little of it.
"""

from __future__ import annotations

import importlib
import sys

# `typing` takes longer to import than everything else here.
TYPE_CHECKING = False
if TYPE_CHECKING:
    from typing import Any

    from vivat.cluster import (
        Cluster,
        blobs,
        connect,
        each,
        execute,
        files,
        items,
        rows,
        run,
        sql,
        submit,
        table,
        write_sql,
    )
    from vivat.counters import count
    from vivat.errors import (
        Cancelled,
        Conflict,
        FunctionFailed,
        InputsFailed,
        JobFailed,
        NotAllowed,
        NotFound,
        Remark,
        TimedOut,
        Unavailable,
        UsageError,
        VivatError,
    )
    from vivat.flow import Flow, KeyedFlow
    from vivat.job import Job
    from vivat.mapreduce import MapReduce
    from vivat.result import Result

_MODULES = {
    "cluster": (
        "Cluster",
        "blobs",
        "connect",
        "each",
        "execute",
        "files",
        "items",
        "rows",
        "run",
        "sql",
        "submit",
        "table",
        "write_sql",
    ),
    "counters": ("count",),
    "errors": (
        "Cancelled",
        "Conflict",
        "FunctionFailed",
        "InputsFailed",
        "JobFailed",
        "NotAllowed",
        "NotFound",
        "Remark",
        "TimedOut",
        "Unavailable",
        "UsageError",
        "VivatError",
    ),
    "flow": ("Flow", "KeyedFlow"),
    "job": ("Job",),
    "mapreduce": ("MapReduce",),
    "result": ("Result",),
}
_HOMES = {name: module for module, names in _MODULES.items() for name in names}

__all__ = [
    "Cancelled",
    "Cluster",
    "Conflict",
    "Flow",
    "FunctionFailed",
    "InputsFailed",
    "Job",
    "JobFailed",
    "KeyedFlow",
    "MapReduce",
    "NotAllowed",
    "NotFound",
    "Remark",
    "Result",
    "TimedOut",
    "Unavailable",
    "UsageError",
    "VivatError",
    "blobs",
    "connect",
    "count",
    "each",
    "execute",
    "files",
    "items",
    "rows",
    "run",
    "sql",
    "submit",
    "table",
    "write_sql",
]


class _OldPaths:
    """Imports a module by its path in release 0.6.0. Both paths give the same object."""

    def find_spec(self, name: str, path: Any = None, target: Any = None) -> Any:
        if not name.startswith("vivat.") or not _moved_to(name.removeprefix("vivat.")):
            return None
        from importlib.machinery import ModuleSpec

        return ModuleSpec(name, self)  # type: ignore[arg-type]

    def create_module(self, spec: Any) -> None:
        return None

    def exec_module(self, module: Any) -> None:
        sys.modules[module.__name__] = __getattr__(module.__name__.removeprefix("vivat."))


# Python asks the last finder only for names that have no file.
sys.meta_path.append(_OldPaths())


def _moved_to(name: str) -> str | None:
    from vivat.compat import moved_to

    return moved_to(name)


def __getattr__(name: str) -> Any:
    if name not in _HOMES:
        if path := _moved_to(name):
            return importlib.import_module(path)
        raise AttributeError(f"module 'vivat' has no attribute {name!r}")
    found = getattr(importlib.import_module(f"vivat.{_HOMES[name]}"), name)
    globals()[name] = found
    return found


def __dir__() -> list[str]:
    return sorted({*globals(), *__all__})
