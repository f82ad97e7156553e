"""The seeds of models and searches. VIVAT_SEEDS is their number, and VIVAT_FIRST_SEED the first."""

from __future__ import annotations

import os
from collections.abc import Sequence
from typing import Any

import pytest

FIRST_SEED = int(os.environ.get("VIVAT_FIRST_SEED", "0"))
# It is empty without VIVAT_SEEDS.
CHOSEN_SEEDS = range(FIRST_SEED, FIRST_SEED + int(os.environ.get("VIVAT_SEEDS", "0")))


def search_runs(gate_seeds: Sequence[int], covering_seeds: Sequence[int]) -> list[Any]:
    """Returns the chosen seeds or those of the gate as one case, and a slow second case."""
    return [
        pytest.param(CHOSEN_SEEDS or gate_seeds, id="chosen" if CHOSEN_SEEDS else "gate"),
        pytest.param(covering_seeds, id="covering", marks=pytest.mark.slow),
    ]
