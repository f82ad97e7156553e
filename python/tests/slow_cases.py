"""Gives single cases of a test the mark `slow`. The gate leaves them to `.ci/run lake`."""

from __future__ import annotations

import os
from collections.abc import Collection, Sequence
from typing import Any

import pytest


def slow(*values: object) -> Any:
    """Returns a slow case for `parametrize`."""
    return pytest.param(*values, marks=pytest.mark.slow)


def with_slow(names: Collection[str], *slow_names: str) -> list[Any]:
    """Returns a case for each name. Those in `slow_names` are slow."""
    assert set(slow_names) <= set(names), slow_names
    return [slow(name) if name in slow_names else name for name in names]


def search_runs(gate_seeds: Sequence[int], covering_seeds: Sequence[int]) -> list[Any]:
    """Returns the seeds of VIVAT_SEEDS or of the gate as one case, and a slow second case."""
    first = int(os.environ.get("VIVAT_FIRST_SEED", "0"))
    chosen = range(first, first + int(os.environ.get("VIVAT_SEEDS", "0")))
    return [
        pytest.param(chosen or gate_seeds, id="chosen" if chosen else "gate"),
        pytest.param(covering_seeds, id="covering", marks=pytest.mark.slow),
    ]
