"""Gives single cases of a test the mark `slow`. The gate leaves them to `.ci/run lake`."""

from __future__ import annotations

from collections.abc import Collection
from typing import Any

import pytest


def slow(*values: object) -> Any:
    """Returns a slow case for `parametrize`."""
    return pytest.param(*values, marks=pytest.mark.slow)


def with_slow(names: Collection[str], *slow_names: str) -> list[Any]:
    """Returns a case for each name. Those in `slow_names` are slow."""
    assert set(slow_names) <= set(names), slow_names
    return [slow(name) if name in slow_names else name for name in names]
