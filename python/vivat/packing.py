"""Packs a job's functions into one file that a worker's Python can run.

The file holds the functions, this package and cloudpickle as compiled modules, and the user's own
modules with their data files. Packages installed with pip are left out: workers must have them.
"""

from __future__ import annotations

import ast
import importlib.util
import io
import marshal
import os
import site
import sys
import sysconfig
import zipfile
from collections.abc import Iterable, Iterator
from contextlib import suppress
from dataclasses import replace
from functools import lru_cache
from importlib.machinery import ModuleSpec
from pathlib import Path
from pkgutil import iter_modules
from types import CodeType
from typing import Any

import cloudpickle

import vivat
from vivat.pickling import Pickler, refusal
from vivat.plan import Plan

_MAIN = """\
import sys
if sys.version_info[:2] != {version}:
    sys.exit("the functions of this job were made by Python {shown}, and the worker runs them "
             "with Python %d.%d: name another one with python=..." % sys.version_info[:2])
from vivat.ending import begin
finish = begin()
from vivat.worker import main
from zipimport import zipimporter
main(zipimporter(sys.path[0]).get_data, finish)
"""
# Size limits for the data files beside the user's modules: per file, and in total.
_FILE_BYTES_MAX = 4 << 20
_FILES_BYTES_MAX = 32 << 20
# A fixed timestamp makes the archive reproducible.
_TIME = (1980, 1, 1, 0, 0, 0)


def pack(plan: Plan) -> bytes:
    """Returns the file: a zip archive with a main program."""
    out = io.BytesIO()
    pickler = Pickler(out)
    try:
        pickler.dump(plan)
    except Exception as error:
        raise refusal(error, pickler.functions) from error
    if pickler.sources or pickler.classes:
        # Both are known only after all functions were seen.
        out = io.BytesIO()
        Pickler(out).dump(replace(plan, sources=pickler.sources, classes=pickler.classes))
    own = dict(_own_modules(pickler.modules))
    version = sys.version_info[:2]
    shown = ".".join(map(str, version))
    files = {
        "__main__.py": _MAIN.format(version=version, shown=shown).encode(),
        "plan": out.getvalue(),
        "own": marshal.dumps({name: str(file) for name, file in own.items()}),
        "state": marshal.dumps(dict(_changed(own))),
        **_libraries(),
        **{f"own/{name}": file.read_bytes() for name, file in own.items()},
    }
    packed = io.BytesIO()
    with zipfile.ZipFile(packed, "w") as archive:
        for name, content in files.items():
            archive.writestr(zipfile.ZipInfo(name, _TIME), content)
    return packed.getvalue()


def own_parts(names: Iterable[str]) -> tuple[dict[str, bytes], dict[str, dict[str, Any]]]:
    """Returns the user's module files to send, and the module constants changed since import."""
    own = dict(_own_modules(names))
    return {name: file.read_bytes() for name, file in own.items()}, dict(_changed(own))


@lru_cache(maxsize=1)
def _libraries() -> dict[str, bytes]:
    """Returns the compiled modules of this package and of cloudpickle."""
    names = [
        name
        for package in (vivat, cloudpickle)
        for name in (
            package.__name__,
            *(module.name for module in iter_modules(package.__path__, f"{package.__name__}.")),
        )
    ]
    return {_place(spec): _compiled(spec) for spec in map(_spec, names) if spec}


def _own_modules(names: Iterable[str]) -> Iterator[tuple[str, Path]]:
    """Yields the user's own modules: the named ones, and their transitive imports.

    Each item is a path relative to a `sys.path` entry, and the file. A package's other files are
    included too, because its modules may read them.
    """
    waiting, seen = sorted(name for name in names if name != "__main__"), set()
    left = _FILES_BYTES_MAX
    while waiting:
        top = waiting.pop().partition(".")[0]
        spec = _spec(top) if top not in seen else None
        seen.add(top)
        if spec is None or not _is_own(spec):
            continue
        for file, name in _files(spec):
            if name.endswith(".py"):
                waiting += _imported(file.read_bytes())
            else:
                size = file.stat().st_size
                if size > min(left, _FILE_BYTES_MAX):
                    continue
                left -= size
            yield name, file


def _spec(name: str) -> ModuleSpec | None:
    try:
        return importlib.util.find_spec(name)
    except (ImportError, ValueError):
        return None


@lru_cache(maxsize=1)
def _installed() -> tuple[str, ...]:
    """Returns the directories of installed modules, which are not sent to workers."""
    paths = [sysconfig.get_path(name) for name in ("stdlib", "platstdlib", "purelib", "platlib")]
    package = str(Path(__file__).parent)
    return tuple(os.path.realpath(path) for path in [*paths, site.getusersitepackages(), package])


def is_own(module: str) -> bool:
    """Returns true for the user's modules: neither standard library nor installed."""
    spec = _spec(module)
    return spec is not None and _is_own(spec)


def _is_own(spec: ModuleSpec) -> bool:
    if spec.origin and not spec.origin.endswith(".py"):
        return False
    # A package without `__init__.py` has no origin, only directories.
    origins = [spec.origin] if spec.origin else spec.submodule_search_locations or ()
    paths = [os.path.realpath(origin) for origin in origins]
    installed = tuple(place + os.sep for place in _installed())
    return any(not path.startswith(installed) for path in paths)


def _files(spec: ModuleSpec) -> Iterator[tuple[Path, str]]:
    """Yields the files of a module or package, with their relative paths."""
    if not spec.submodule_search_locations:
        assert spec.origin is not None
        yield Path(spec.origin), Path(spec.origin).name
        return
    for top in spec.submodule_search_locations:
        for directory, inner, names in os.walk(top):
            # Skip hidden files, directories that cannot be packages, and virtual environments.
            names = [name for name in names if not name.startswith(".")]
            inner[:] = sorted({name for name in inner if name.isidentifier()} - {"__pycache__"})
            inner[:] = [name for name in inner if not Path(directory, name, "pyvenv.cfg").exists()]
            place = Path(spec.name, os.path.relpath(directory, top))
            for name in sorted(names):
                if Path(directory, name).is_file():
                    yield Path(directory, name), (place / name).as_posix()


def _imported(text: bytes) -> Iterator[str]:
    """Yields the names of the modules that a module imports, anywhere in its source."""
    try:
        tree = ast.parse(text)
    except (SyntaxError, ValueError):
        # Probably a template. Importing it would fail on the worker just as it does here.
        return
    for node in ast.walk(tree):
        if isinstance(node, ast.Import):
            yield from (alias.name for alias in node.names)
        elif isinstance(node, ast.ImportFrom) and node.module and not node.level:
            yield node.module


def _changed(own: dict[str, Path]) -> Iterator[tuple[str, dict[str, Any]]]:
    """Yields the modules whose constants were changed after import, with the new values.

    A notebook may have run `settings.LIMIT = 5`, but a worker would see the value in the file.
    """
    for place, file in own.items():
        name = place.removesuffix(".py").removesuffix("/__init__").replace("/", ".")
        if not place.endswith(".py") or name not in sys.modules:
            continue
        now = vars(sys.modules[name])
        changed = {
            constant: now[constant]
            for constant, value in _constants(file.read_bytes())
            if constant in now and _is_simple(now[constant]) and now[constant] != value
        }
        if changed:
            yield name, changed


def _constants(text: bytes) -> Iterator[tuple[str, Any]]:
    """Yields the variables that a module sets to a literal, with their values."""
    try:
        body = ast.parse(text).body
    except (SyntaxError, ValueError):
        return
    for node in body:
        targets = node.targets if isinstance(node, ast.Assign) else [getattr(node, "target", None)]
        for target in targets:
            if isinstance(target, ast.Name) and isinstance(node, (ast.Assign, ast.AnnAssign)):
                with suppress(ValueError, TypeError, SyntaxError):
                    yield target.id, ast.literal_eval(node.value or "None")


def _is_simple(value: Any) -> bool:
    """Returns true for strings, numbers, and built-in containers of them."""
    kind = type(value)
    if kind in (list, tuple, set, frozenset):
        return all(map(_is_simple, value))
    if kind is dict:
        return all(map(_is_simple, value)) and all(map(_is_simple, value.values()))
    return value is None or kind in (bool, int, float, complex, str, bytes)


def _place(spec: ModuleSpec) -> str:
    path = spec.name.replace(".", "/")
    return f"{path}/__init__.pyc" if spec.submodule_search_locations else f"{path}.pyc"


def _compiled(spec: ModuleSpec) -> bytes:
    """Returns a module as an unchecked `.pyc` file, which Python loads without the source."""
    code: CodeType = spec.loader.get_code(spec.name)  # type: ignore[union-attr]
    is_unchecked = (1).to_bytes(4, "little")
    return importlib.util.MAGIC_NUMBER + is_unchecked + bytes(8) + marshal.dumps(code)
