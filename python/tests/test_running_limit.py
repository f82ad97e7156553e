"""`max_running` limits the calls that run at once."""

from __future__ import annotations

import time

import pytest

import vivat


def test_calls_do_not_overlap_with_a_limit_of_one(cluster: vivat.Cluster) -> None:
    def call(_: int) -> tuple[float, float]:
        start = time.time()
        time.sleep(0.2)
        return start, time.time()

    for where in (vivat.Cluster(), cluster):
        calls = sorted(where.items(range(4)).map(call).collect(max_running=1))
        moments = [moment for call in calls for moment in call]
        assert len(calls) == 4 and moments == sorted(moments)
    with pytest.raises(vivat.UsageError, match="at least 1"):
        cluster.items([1]).collect(max_running=0)
