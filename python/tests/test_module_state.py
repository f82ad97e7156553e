"""What the user's modules hold travels if the script may have changed it, and only then."""

from __future__ import annotations

import importlib
import os
import sys
from collections.abc import Iterator
from pathlib import Path
from typing import Any, Callable

import pytest

import vivat
from vivat._packing.fingerprint import fingerprint
from vivat._packing.packing import pack

Importer = Callable[[str], Any]


@pytest.fixture
def imported(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[Importer]:
    """Imports a text as a new package."""

    def import_anew(text: str) -> Any:
        sys.modules.pop("own_package", None)
        (tmp_path / "own_package/__init__.py").write_text(text)
        return importlib.import_module("own_package")

    (tmp_path / "own_package").mkdir()
    monkeypatch.syspath_prepend(tmp_path)
    yield import_anew
    del sys.modules["own_package"]


SECRET = """
import os
KEY = os.environ.get("OWN_TOKEN")
LIMIT = 1
def read(name): return globals()[name]
"""


def test_reflection_sends_only_what_was_changed(
    imported: Importer, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("OWN_TOKEN", "token-1234")
    module = imported(SECRET)
    module.LIMIT = Path("changed")
    flow = vivat.items(["KEY", "LIMIT"]).map(module.read)
    assert b"token-1234" not in pack(flow._plan)
    assert flow.collect() == [None, Path("changed")]


PATHS = """
import importlib.resources, os, tempfile, time, types
from tempfile import mkdtemp

def root(): return os.path.dirname(__file__)

WORDS = importlib.resources.files(__name__) / "w.txt"
HERE, _ = os.path.split(__file__)
TMP = tempfile.mkdtemp()
LOG = os.path.join(mkdtemp(), "log")
ROOT = root()
OPTIONS = types.SimpleNamespace(size=1, files={"words": WORDS})
T0 = time.time()

def paths(_): return [WORDS, HERE, TMP, LOG, ROOT, OPTIONS.files["words"]], OPTIONS.size, T0
"""


def test_paths_beside_a_module_and_temporary_ones_are_the_workers(
    imported: Importer, tmp_path: Path
) -> None:
    module = imported(PATHS)
    module.OPTIONS.size = 2
    flow = vivat.items([0]).map(module.paths)
    ((paths, *others),) = flow.collect()
    assert others == [2, module.T0]
    assert not set(map(os.fspath, paths)) & set(map(os.fspath, module.paths(0)[0]))
    module.HERE, module.TMP = str(tmp_path), "relative"
    assert flow.collect()[0][0][1:3] == [str(tmp_path), "relative"]


def test_time_and_temporary_paths_of_an_import_leave_the_job_the_same(imported: Importer) -> None:
    def of_import(size: int) -> str:
        module = imported(PATHS)
        module.OPTIONS.size = size
        return fingerprint(vivat.items([0]).map(module.paths)._plan, (), {}, None)

    assert of_import(1) == of_import(1) != of_import(2)


HOLDERS = """
class Outer:
    class Inner:
        LIMIT = 1

def scaled(number): return number * scaled.factor + Outer.Inner.LIMIT + scaled.offset
scaled.factor = 1
"""


def test_attributes_of_nested_classes_and_functions_travel(imported: Importer) -> None:
    module = imported(HOLDERS)
    module.Outer.Inner.LIMIT, module.scaled.factor, module.scaled.offset = 7, 50, 100
    assert vivat.items([1]).map(module.scaled).collect() == [157]


GENERATORS = """
import functools, random

def default(_, dice=random.Random(0)): return dice.random()
def keyword(_, *, dice=random.Random(1)): return dice.random()
def _closing(dice): return lambda _: dice.random()
closure = _closing(random.Random(2))
bound = functools.partial(keyword, dice=random.Random(3))

class Game:
    @staticmethod
    @functools.cache
    def method(_, dice=random.Random(4)): return dice.random()

def draw(item): return [it(item) for it in (default, keyword, closure, bound, Game.method)]
"""


@pytest.mark.slow
def test_generators_that_functions_hold_differ_between_inputs_and_jobs(imported: Importer) -> None:
    def two_jobs() -> list[float]:
        flow = vivat.items(range(6)).flat_map(imported(GENERATORS).draw)
        return flow.collect() + flow.collect()

    drawn = two_jobs()
    assert len(set(drawn)) == 2 * 6 * 5 and two_jobs() == drawn
