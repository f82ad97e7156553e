"""`max_running` limits the calls that run at once."""

from __future__ import annotations

import time
from pathlib import Path

import pytest
from waiting import wait_until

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


def test_calls_overlap_without_a_limit(cluster: vivat.Cluster, tmp_path: Path) -> None:
    def call(number: int) -> int:
        # The sandbox hides the test's files, so the gate is in the task's own directory.
        (gate := Path("overlap")).touch()
        wait_until(lambda: not gate.exists(), "the end of the test")
        return number

    job = cluster.items(range(4)).map(call).submit(speculation=False)
    gates = "cluster*/dir/*/scratch/*/job/*/command/overlap"
    try:
        wait_until(lambda: len(list(tmp_path.parent.glob(gates))) > 1, "two calls at once")
    finally:
        job.cancel()
