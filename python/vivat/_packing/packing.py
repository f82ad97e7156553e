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
import warnings
import zipfile
from collections.abc import Iterable, Iterator, Mapping
from dataclasses import dataclass, replace
from functools import lru_cache
from importlib.machinery import ModuleSpec
from pathlib import Path
from pkgutil import walk_packages
from types import CodeType
from typing import Any

import cloudpickle

import vivat
from vivat._client.command import user_depth
from vivat._client.secret_values import masked
from vivat._packing.code_remarks import warn_of_edits, warn_of_hash
from vivat._packing.module_source import parsed
from vivat._packing.module_state import Variable, variables
from vivat.pickling import Pickler, refusal
from vivat.plan import Plan
from vivat.randomness import Capture

_MAIN = """\
import sys
if sys.version_info[:2] != {version}:
    sys.exit("the functions of this job were made by Python {shown}, and the worker runs them "
             "with Python %d.%d: name another one with python=..." % sys.version_info[:2])
from vivat._task.ending import begin
finish = begin()
from vivat._task.worker import main
from zipimport import zipimporter
main(zipimporter(sys.path[0]).get_data, finish)
"""
# Every job gets these packages, wherever they are installed.
_LIBRARIES = (vivat, cloudpickle)
# Size limits for the data files beside the user's modules: per file, and in total.
_FILE_BYTES_MAX = 4 << 20
_FILES_BYTES_MAX = 32 << 20
# The same for a variable of such a module.
_VARIABLE_BYTES_MAX = 64 << 20
# A fixed timestamp makes the archive reproducible.
_TIME = (1980, 1, 1, 0, 0, 0)


def pack(
    plan: Plan,
    capture: Capture | None = None,
    settings: Mapping[str, Any] | None = None,
    hash_seed: str = "0",
    withheld: Mapping[str, str] | None = None,
    is_for_cluster: bool = True,
) -> bytes:
    """Returns the file: a zip archive with a main program. `settings` are for that program.

    Compression slows the start of each task, so only a file for a cluster is compressed.
    """
    out, capture = io.BytesIO(), capture or Capture()
    pickler = Pickler(out, capture, withheld)
    try:
        pickler.dump(plan)
    except Exception as error:
        raise refusal(error, pickler.functions) from error
    if pickler.sources or pickler.definitions:
        # Both are known only after all functions were seen.
        out = io.BytesIO()
        sources = {
            name: [masked(line, withheld or {}) for line in lines]
            for name, lines in pickler.sources.items()
        }
        plan = replace(plan, sources=sources, definitions=pickler.definitions)
        Pickler(out, capture, withheld).dump(plan)
    own, attempts = _own_parts(pickler, capture)
    texts = _texts(own)
    warn_of_edits(texts)
    warn_of_hash(pickler, texts, hash_seed)
    state: dict[str, dict[str, Any]] = {module: {} for module in texts}
    for attempt in attempts:
        module, name = attempt.variable.module, attempt.variable.name
        if isinstance(attempt, _Pickled):
            state[module][name] = attempt.fields()
        elif attempt.variable.is_changed:
            warnings.warn(
                f"{name} of the module {module} was changed, and cannot be sent to workers "
                f"({attempt.error}): they use what importing {module} gives them",
                stacklevel=user_depth(),
            )
    version = sys.version_info[:2]
    shown = ".".join(map(str, version))
    files = {
        "__main__.py": _MAIN.format(version=version, shown=shown).encode(),
        "plan": out.getvalue(),
        "own": marshal.dumps({name: str(file) for name, file in own.items()}),
        "state": marshal.dumps(state),
        "generators": marshal.dumps({it: capture.states_in(it, state) for it in state}),
        "settings": marshal.dumps(dict(settings or {})),
        **{f"own/{name}": file.read_bytes() for name, file in own.items()},
    }
    packed = io.BytesIO(_libraries(zipfile.ZIP_DEFLATED if is_for_cluster else zipfile.ZIP_STORED))
    with zipfile.ZipFile(packed, "a") as archive:
        for name, content in files.items():
            archive.writestr(zipfile.ZipInfo(name, _TIME), content)
    return packed.getvalue()


def user_contents(packed: bytes) -> Iterator[bytes]:
    """Yields what a packed file holds, except for the libraries that every job gets."""
    libraries = tuple(f"{package.__name__}/" for package in _LIBRARIES)
    with zipfile.ZipFile(io.BytesIO(packed)) as archive:
        for name in archive.namelist():
            if not name.startswith(libraries):
                yield archive.read(name)


def own_parts(pickler: Pickler) -> tuple[dict[str, bytes], dict[str, dict[str, Any]]]:
    """Returns the user's files that the pickled functions need, and the variables to compare."""
    own, attempts = _own_parts(pickler, None)
    state: dict[str, dict[str, Any]] = {}
    for attempt in attempts:
        variable = attempt.variable
        if isinstance(attempt, _Pickled) and not variable.is_time:
            state.setdefault(variable.module, {})[variable.name] = variable.value
    return {name: file.read_bytes() for name, file in own.items()}, state


@dataclass
class _Pickled:
    variable: Variable
    pickle: bytes
    has_generators: bool

    def fields(self) -> dict[str, Any]:
        """Returns what a task needs to restore the variable."""
        return {
            "pickle": self.pickle,
            "has_generators": self.has_generators,
            "is_changed": self.variable.is_changed,
            "has_local_paths": self.variable.has_local_paths,
            "environment": list(self.variable.environment),
        }


@dataclass
class _Refused:
    variable: Variable
    error: Exception


def _own_parts(
    pickler: Pickler, capture: Capture | None
) -> tuple[dict[str, Path], list[_Pickled | _Refused]]:
    modules, words = set(pickler.modules), set(pickler.words)
    attempts: dict[tuple[str, str], _Pickled | _Refused] = {}
    # A variable may hold functions, which need more modules and variables.
    while True:
        own, has_more = dict(_own_modules(modules)), False
        for variable in variables(_texts(own), words):
            key = variable.module, variable.name
            # A task computes such a variable itself, from the secret.
            is_withheld = not variable.environment.isdisjoint(pickler.withheld or ())
            if key in attempts or is_withheld:
                continue
            out = _Bounded()
            inner = Pickler(out, capture, pickler.withheld)
            try:
                inner.dump(variable.value)
                has_more |= bool(inner.words - words) or any(map(is_own, inner.modules - modules))
                modules, words = modules | inner.modules, words | inner.words
                attempts[key] = _Pickled(variable, out.getvalue(), inner.has_generators)
            except Exception as error:
                attempts[key] = _Refused(variable, error)
        if not has_more:
            return own, list(attempts.values())


class _Bounded(io.BytesIO):
    def write(self, data: Any) -> int:
        if self.tell() + memoryview(data).nbytes > _VARIABLE_BYTES_MAX:
            raise ValueError(f"it has more than {_VARIABLE_BYTES_MAX >> 20} MiB")
        return super().write(data)


def _texts(own: Mapping[str, Path]) -> dict[str, bytes]:
    """Returns the sources by the names of their modules."""
    return {
        place.removesuffix(".py").removesuffix("/__init__").replace("/", "."): file.read_bytes()
        for place, file in own.items()
        if place.endswith(".py")
    }


@lru_cache(maxsize=2)
def _libraries(compression: int) -> bytes:
    """Returns an archive with the compiled modules of this package and of cloudpickle."""
    names = [
        name
        for package in _LIBRARIES
        for name in (
            package.__name__,
            *(module.name for module in walk_packages(package.__path__, f"{package.__name__}.")),
        )
    ]
    packed = io.BytesIO()
    with zipfile.ZipFile(packed, "w") as archive:
        for spec in filter(None, map(_spec, names)):
            entry = zipfile.ZipInfo(_place(spec), _TIME)
            archive.writestr(entry, _compiled(spec), compression, compresslevel=1)
    return packed.getvalue()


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
    paths.append(site.getusersitepackages())
    return tuple(os.path.realpath(path) for path in paths)


def is_own(module: str) -> bool:
    """Returns true for the user's modules: neither standard library nor installed."""
    spec = _spec(module)
    return spec is not None and _is_own(spec)


def _is_own(spec: ModuleSpec) -> bool:
    if any(spec.name.partition(".")[0] == package.__name__ for package in _LIBRARIES):
        return False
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


@lru_cache(maxsize=256)
def _imported(text: bytes) -> tuple[str, ...]:
    """Returns the names of the modules that a module imports, anywhere in its source."""
    names: list[str] = []
    for node in ast.walk(parsed(text)):
        if isinstance(node, ast.Import):
            names.extend(alias.name for alias in node.names)
        elif isinstance(node, ast.ImportFrom) and node.module and not node.level:
            names.append(node.module)
    return tuple(names)


def _place(spec: ModuleSpec) -> str:
    path = spec.name.replace(".", "/")
    return f"{path}/__init__.pyc" if spec.submodule_search_locations else f"{path}.pyc"


def _compiled(spec: ModuleSpec) -> bytes:
    """Returns a module as an unchecked `.pyc` file, which Python loads without the source."""
    code: CodeType = spec.loader.get_code(spec.name)  # type: ignore[union-attr]
    is_unchecked = (1).to_bytes(4, "little")
    return importlib.util.MAGIC_NUMBER + is_unchecked + bytes(8) + marshal.dumps(code)
