"""Generators and the variables of modules are on workers what they are in the script."""

from __future__ import annotations

import importlib
import os
import random
import sqlite3
import sys
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import numpy
import pytest

import vivat

SETTINGS = """
import dataclasses, os, random, sqlite3
from pathlib import Path

LIMIT = 2 * 5
FLAG = 1
WORDS = sorted("b a".split())
DATA = Path(__file__).parent / "a"
WORK = os.getcwd()
TOKEN = os.environ.get("OWN_TOKEN")
MISSING = object()
DEFAULTS = {"a": MISSING}
DATABASE = sqlite3.connect(":memory:")
DICE = random.Random(1)
handle = None

@dataclasses.dataclass
class Options:
    size: int = 1
    UNIT = "m"

OPTIONS = Options()

def clean(text):
    return text

def state(_, options=OPTIONS, missing=MISSING):
    is_own = WORK == os.getcwd() and DEFAULTS["a"] is missing and bool(DATABASE)
    return LIMIT, FLAG, WORDS, DATA, options.size, Options.UNIT, clean("a"), TOKEN, is_own, handle

def draw(_, dice=DICE):
    return DICE.random(), dice.random()
"""


@pytest.fixture
def settings(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[Any]:
    (tmp_path / "own_state.py").write_text(SETTINGS)
    monkeypatch.syspath_prepend(tmp_path)
    monkeypatch.setenv("OWN_TOKEN", "of the script")
    yield importlib.import_module("own_state")
    del sys.modules["own_state"]


def test_variables_of_a_module_arrive_however_they_began(settings: Any) -> None:
    settings.LIMIT, settings.FLAG, settings.DATA = 2, True, Path("b")
    settings.OPTIONS.size, settings.Options.UNIT, settings.clean = 7, "km", str.upper
    settings.WORDS.append("c")
    flow = vivat.items([0]).map(settings.state)
    assert repr(flow.collect()) == repr([settings.state(0)])
    settings.handle = sqlite3.connect(":memory:")
    with pytest.warns(UserWarning, match="handle of the module own_state") as warned:
        (found,) = flow.collect(param="env.OWN_TOKEN=of the job")
    assert found[-3:] == ("of the job", True, None)
    assert warned.pop(UserWarning).filename == __file__


def test_generator_of_a_module_differs_for_each_item(settings: Any) -> None:
    drawn = vivat.items(range(20)).flat_map(settings.draw).collect()
    assert len(set(drawn)) == 40
    Path(settings.__file__).with_name("own_late.py").write_text(SETTINGS)
    importlib.invalidate_caches()

    def draw(item: int) -> Any:
        import own_late  # type: ignore[import-not-found]

        return own_late.draw(item)

    assert len(set(vivat.items(range(20)).flat_map(draw).collect())) == 40


@pytest.mark.slow
def test_all_generators_differ_between_inputs_and_jobs_and_repeat_with_their_seeds() -> None:
    def two_jobs() -> list[float]:
        random.seed(1)
        numpy.random.seed(1)
        own = (random.Random(2), numpy.random.default_rng(3), numpy.random.RandomState(4))
        draws = [random.random, numpy.random.rand, *(generator.random for generator in own)]
        draws.append(lambda: own[1].spawn(1)[0].random())
        sequence = numpy.random.SeedSequence(5)
        draws.append(lambda: numpy.random.default_rng(sequence.spawn(1)[0]).random())
        draws.append(lambda: __import__("numpy").random.normal())
        flow = vivat.items([None] * 12).flat_map(lambda _: [draw() for draw in draws])
        return flow.collect() + flow.collect()

    drawn = two_jobs()
    assert len(set(drawn)) == 2 * 12 * 8 and two_jobs() == drawn


def test_seed_sequence_that_an_item_looks_up_gives_the_numbers_of_a_loop() -> None:
    seeds = numpy.random.SeedSequence(1).spawn(6)

    def draw(item: int) -> float:
        return numpy.random.default_rng(seeds[item]).random()

    assert vivat.items(range(6)).map(draw).collect() == [draw(item) for item in range(6)]


def test_job_without_random_numbers_leaves_those_of_the_script() -> None:
    before = random.getstate()
    assert vivat.items([1]).map(abs).collect() == [1] and random.getstate() == before


def test_splits_files_partitions_and_submitted_jobs_differ(
    cluster: vivat.Cluster, tmp_path: Path
) -> None:
    class Draw:
        def __init__(self) -> None:
            self.shared, self.dice = random.random(), random.Random(1)

        def __call__(self, batch: list[Any]) -> list[Any]:
            return [(*record, self.dice.random(), self.shared) for record in batch]

    for number in range(20):
        (tmp_path / f"{number}.txt").write_text("same line\n" * (2 if number else 300))
    draw = random.random
    flow = cluster.files(f"{tmp_path}/*.txt", split_size="1KiB").map(lambda _: draw()).counts()
    flow = flow.map(lambda pair: (pair[0], draw())).counts().map(lambda pair: pair[0])
    jobs = [flow.map_batches(Draw).submit() for _ in range(2)]
    rows = [row for job in jobs for row in job.values()]
    assert [len(set(column)) for column in zip(*rows)] == [2 * 338] * 3 + [2]


def test_generator_of_one_item_draws_what_it_draws_in_a_loop() -> None:
    shared = numpy.random.default_rng(int.from_bytes(os.urandom(4), "big"))
    items = [(numpy.random.default_rng(seed), shared) for seed in range(6)]
    own, others = zip(*vivat.items(items).map(lambda it: [one.random() for one in it]).collect())
    assert list(own) == [pair[0].random() for pair in items] and len(set(others)) == 6
