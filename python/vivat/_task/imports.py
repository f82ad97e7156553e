"""Runs code after a module is imported, so that a task pays only for the modules that it uses."""

from __future__ import annotations

import sys
import threading
from typing import Any, Callable

_waiting: dict[str, list[Callable[[], None]]] = {}


class _Imports(threading.local):
    """The watched imports of one thread."""

    def __init__(self) -> None:
        self.depth = 0
        self.ended: list[str] = []


_imports = _Imports()


def after(name: str, action: Callable[[], None]) -> None:
    """Calls `action` when a module is imported, or at once if it is.

    If another watched module imports it, the action waits for that one, too. So it never sees a
    module that is half initialized.
    """
    if name in sys.modules:
        action()
        return
    if _Finder not in sys.meta_path:
        sys.meta_path.insert(0, _Finder)
    _waiting.setdefault(name, []).append(action)


class _Finder:
    @staticmethod
    def find_spec(name: str, path: Any = None, target: Any = None) -> Any:
        for finder in sys.meta_path if name in _waiting else ():
            find = None if finder is _Finder else getattr(finder, "find_spec", None)
            if find and (spec := find(name, path, target)):
                spec.loader = spec.loader and _Loader(spec.loader)
                return spec
        return None


class _Loader:
    def __init__(self, loader: Any):
        self._loader = loader

    def __getattr__(self, name: str) -> Any:
        return getattr(self._loader, name)

    def exec_module(self, module: Any) -> None:
        name = module.__spec__.name
        module.__spec__.loader = module.__loader__ = self._loader
        _imports.depth += 1
        try:
            self._loader.exec_module(module)
            _imports.ended.append(name)
        finally:
            _imports.depth -= 1
            while _imports.ended and not _imports.depth:
                for action in _waiting.pop(_imports.ended.pop(0), ()):
                    action()
