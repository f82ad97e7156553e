"""A search over flows. A random chain of operations must give what it gives in plain Python.

VIVAT_SEEDS and VIVAT_FIRST_SEED choose the seeds, and `pytest -s` shows the counts. If
VIVAT_RELEASED names the binary of a release and VIVAT_RELEASED_MODULE the folder with its package,
a flow that has worked there must give the same types and random numbers, too.
"""

from __future__ import annotations

import json
import os
import subprocess
import sys
from collections import Counter
from collections.abc import Sequence
from itertools import product
from typing import Any

import pytest
import random_flows
from random_flows import (
    COLUMNS,
    SINKS,
    SOURCES,
    STEPS,
    Case,
    Refusal,
    draw,
    in_plain_python,
    with_vivat,
)
from seeds import search_runs

import vivat

GATE_SEEDS = [5, 88, 1326]
# Together they have every source, column, step and sink.
COVERING_SEEDS = [*GATE_SEEDS, 6, 36, 56, 74, 161, 265, 344, 641, 796, 1032]
LONG_RUN_SEEDS = 2000
# The methods that a step or a sink has under another name.
COVERED = {"key_by", "save"}


def outcomes_of_release(seeds: Sequence[int]) -> list[dict[str, Any] | None]:
    if "VIVAT_RELEASED_MODULE" not in os.environ:
        return [None] * len(seeds)
    own = {"VIVAT_BINARY": "VIVAT_RELEASED", "PYTHONPATH": "VIVAT_RELEASED_MODULE"}
    environment = os.environ | {name: os.environ[source] for name, source in own.items()}
    words = [sys.executable, random_flows.__file__, *map(str, seeds)]
    return list(json.loads(subprocess.check_output(words, env=environment)))


def find_fault(case: Case, cluster: vivat.Cluster, released: dict[str, Any] | None = None) -> str:
    """Returns what is wrong, or an empty text."""
    outcome = with_vivat(case, cluster if case.has_cluster else vivat.Cluster())
    try:
        wanted = in_plain_python(case)
    except Refusal as refusal:
        return "" if str(refusal) in outcome.get("error", "") else f"it is not refused: {refusal}"
    if "error" in outcome:
        # The manual says that an empty result has no columns, and so it has no types.
        is_untyped = case.sink == "arithmetic" and not wanted
        return "" if is_untyped else f"it fails: {outcome['error']}"

    found = outcome["records"]
    is_ordered = all(STEPS[step].keeps_order for step in case.steps)
    if case.sink == "take":
        is_right = len(found) == min(4, len(wanted)) and not Counter(found) - Counter(wanted)
        is_right &= found == wanted[:4] or not is_ordered
    elif case.sink == "top" or (is_ordered and case.sink in ("collect", "submit")):
        is_right = found == wanted
    else:
        is_right = sorted(found) == sorted(wanted)
    if not is_right:
        lacks, adds = Counter(wanted) - Counter(found), Counter(found) - Counter(wanted)
        return f"it lacks {list(lacks)[:2]} and adds {list(adds)[:2]}, or has another order"

    if not released or "error" in released:
        return ""
    for field in ("schema", "draws"):
        if outcome[field] != released[field]:
            return f"{field}: {outcome[field]!s:.300}, and in the release {released[field]!s:.300}"
    return ""


def shrunk(case: Case, cluster: vivat.Cluster) -> Case:
    """Leaves out each step and column without which plain Python still disagrees."""
    for field in ("steps", "columns"):
        for place in reversed(range(len(getattr(case, field)))):
            parts = getattr(case, field)
            smaller = case._replace(**{field: parts[:place] + parts[place + 1 :]})
            case = smaller if find_fault(smaller, cluster) else case
    return case


def ingredients(case: Case) -> list[str]:
    place = "cluster" if case.has_cluster else "no cluster"
    return [case.source, *case.columns, *case.steps, case.sink, place]


@pytest.mark.parametrize("seeds", search_runs(GATE_SEEDS, COVERING_SEEDS))
def test_flow_gives_what_plain_python_gives(cluster: vivat.Cluster, seeds: Sequence[int]) -> None:
    counts: Counter[str] = Counter()
    pairs: set[tuple[str, str]] = set()
    faults = []
    for case, released in zip(map(draw, seeds), outcomes_of_release(seeds)):
        counts.update(ingredients(case))
        pairs.update(product(case.steps, [case.source, case.sink]))
        counts["judged by the release"] += released is not None and "error" not in released
        if fault := find_fault(case, cluster, released):
            again = f"VIVAT_FIRST_SEED={case.seed} VIVAT_SEEDS=1 pytest tests/test_flow_search.py"
            faults.append(f"{fault}\n{shrunk(case, cluster)}\nagain: {again}")
    print(*(f"{number:6} {name}" for name, number in sorted(counts.items())), sep="\n")
    if faults:
        pytest.fail("\n\n".join([f"{len(faults)} seeds fail", *faults[:20]]), pytrace=False)
    if len(seeds) >= LONG_RUN_SEEDS:
        assert set(product(STEPS, SOURCES + SINKS)) - pairs == set()


def test_covering_seeds_have_every_ingredient_and_every_method() -> None:
    met = {name for seed in COVERING_SEEDS for name in ingredients(draw(seed))}
    assert met == {*SOURCES, *COLUMNS, *STEPS, *SINKS, "cluster", "no cluster"}
    methods = {name for name in [*vars(vivat.Flow), *vars(vivat.KeyedFlow)] if name[0] != "_"}
    assert methods <= {name.split()[0] for name in met} | COVERED
