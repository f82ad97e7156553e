"""`cache()` computes a flow once, and a random flow without it gets a warning."""

from __future__ import annotations

import random
import shutil
import uuid
import warnings
from operator import itemgetter
from pathlib import Path
from typing import Any

import numpy
import pytest
from waiting import wait_until

import vivat
from vivat._flows import running
from vivat._flows.code_traits import is_plain_key, is_random

first = itemgetter(0)


def test_halves_of_a_cached_split_do_not_overlap(tmp_path: Path) -> None:
    drawn = vivat.items([40]).flat_map(range).map(lambda n: (n, random.random())).cache()
    halves = drawn.filter(lambda pair: pair[1] < 0.5).union(drawn.filter(lambda it: it[1] >= 0.5))
    with warnings.catch_warnings():
        warnings.simplefilter("error", vivat.Remark)
        assert sorted(halves.map(first).collect()) == list(range(40))
    del drawn, halves
    wait_until(lambda: not any((tmp_path / "temporary").glob("vivat-cache-*")), "the removal")


def test_cache_that_was_removed_is_no_empty_side(tmp_path: Path) -> None:
    cached = vivat.items([1]).cache()
    (folder,) = (tmp_path / "temporary").glob("vivat-cache-*")
    shutil.rmtree(folder)
    with pytest.raises(vivat.NotFound, match="were removed"):
        vivat.items([1]).key_by(abs).join(cached.key_by(abs)).collect()


def test_source_with_reuse_is_refused_before_it_is_cached() -> None:
    with pytest.raises(vivat.UsageError, match="reuse"):
        vivat.items([1], reuse=True).cache()


@pytest.mark.slow
def test_round_of_a_loop_is_one_job(cluster: vivat.Cluster) -> None:
    edges = [(0, 1), (0, 2), (1, 2), (2, 0)]
    links, expected = cluster.items(edges).cache(), dict.fromkeys(range(3), 1)
    paths = cluster.items(expected.items())
    for _ in range(3):
        last = cluster.jobs(limit=1)[0]["job_id"]
        sent = links.key_by(first).join(paths.key_by(lambda pair: pair[0]))
        shares = sent.map(lambda pair: (pair[1][0][1], pair[1][1][1])).key_by(first)
        paths = shares.reduce(lambda a, b: (a[0], a[1] + b[1])).map(itemgetter(1)).cache()
        expected = {page: sum(expected[a] for a, b in edges if b == page) for page in expected}
        assert cluster.jobs(limit=2)[1]["job_id"] == last
    assert dict(paths.collect()) == expected
    del links, paths, sent, shares
    wait_until(
        lambda: not any(one["name"].startswith("cache-") for one in cluster.datasets()),
        "the removal",
    )


def test_only_the_second_use_of_a_random_flow_warns() -> None:
    def use(flow: Any) -> list[str]:
        with warnings.catch_warnings(record=True) as caught:
            warnings.simplefilter("always")
            with running.call(flow):
                return [str(one.message) for one in caught if one.category is vivat.Remark]

    def coin(_: Any) -> bool:
        return random.random() < 0.5

    base = vivat.items([1]).map(abs)
    drawn, other = base.filter(coin), base.filter(coin)
    assert not use(drawn) and not use(base.map(coin))
    for flow in (drawn.counts(), other.union(other)):
        (text,) = use(flow)
        assert "coin" in text and "cache()" in text

    flow = base.filter(coin)
    with pytest.raises(KeyError), running.call(flow):
        raise KeyError
    assert not use(flow)
    with running.call(flow := base.filter(coin)):
        assert use(flow)


def test_functions_are_random_unless_they_choose_their_seed() -> None:
    dice = numpy.random.default_rng(1)
    by_name, steps = {"a": dice}, [abs, random.expovariate]

    def imports(_: Any) -> float:
        from random import gauss

        return gauss(0, 1)

    drawing = [
        random.choice,
        lambda n: [imports(one) for one in n],
        lambda _: dice.normal(),
        lambda name: by_name[name].normal(),
        lambda n: [step(n) for step in steps],
        lambda _: numpy.random.rand(),
        lambda _: numpy.random.default_rng().random(),
        lambda _: uuid.uuid4(),
        lambda frame: frame.sample(frac=0.5),
    ]
    repeating = [
        str.split,
        lambda n: numpy.random.default_rng(n).random(),
        lambda n: random.Random(n).random(),
        lambda n: (random.seed(n), random.random()),
        lambda frame: frame.sample(frac=0.5, random_state=1),
    ]
    assert list(filter(is_random, drawing + repeating)) == drawing
    assert is_plain_key(lambda row: int(row["id"]))
    assert not any(map(is_plain_key, drawing[:-1]))
