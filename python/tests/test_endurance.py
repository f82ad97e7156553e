"""Healthy tasks end well, whatever is accepted has an effect, and nothing is left behind."""

from __future__ import annotations

import os
import subprocess
import sys
import threading
import time
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import numpy
import pytest
from conftest import ROOT
from waiting import wait_until

import vivat


@pytest.fixture
def ten(tmp_path: Path) -> vivat.Flow[str]:
    (tmp_path / "ten").write_text("a\n" * 10)
    return vivat.files(tmp_path / "ten")


def test_only_a_task_without_progress_is_ended_for_silence(ten: vivat.Flow[str]) -> None:
    assert ten.map(lambda _: time.sleep(0.5)).count(param="timeout=3s") == 10
    with pytest.raises(vivat.JobFailed, match="neither read nor printed"):
        ten.map(lambda _: time.sleep(60)).count(param="timeout=1s")


def test_a_thread_that_is_left_does_not_hold_the_task(ten: vivat.Flow[str]) -> None:
    flow = ten.map(lambda _: threading.Thread(target=time.sleep, args=(600,)).start())
    assert flow.count(param="timeout=20s") == 10


@pytest.mark.slow
def test_a_large_value_passes_two_shuffles_and_returns() -> None:
    large = vivat.items([7_000_000]).map(numpy.arange).key_by(len).group()
    ((_, (_, [array])),) = large.key_by(len).reduce(min).collect(reducers=1)
    assert numpy.array_equal(array, numpy.arange(7_000_000))


def test_the_first_and_last_methods_of_a_job_are_called(ten: vivat.Flow[str]) -> None:
    class Batched(vivat.MapReduce):
        def mapper_init(self) -> None:
            self.held = 0

        def mapper(self, line: str) -> Iterator[Any]:
            self.held = (self.held + 1) % 4
            if not self.held:
                yield "lines", 4

        def mapper_final(self) -> Iterator[Any]:
            yield "lines", self.held

        def reducer(self, key: str, counts: Iterator[int]) -> Any:
            self.total = sum(counts)

        def reducer_init(self) -> None:
            self.total = 0

        def reducer_final(self) -> Iterator[int]:
            yield self.total

    assert ten.map_reduce(Batched).collect() == [10]


def test_what_would_have_no_effect_is_refused(ten: vivat.Flow[str]) -> None:
    async def is_wanted(line: str) -> bool:
        return False

    with pytest.raises(TypeError, match="await is_wanted"):
        ten.filter(is_wanted)
    for call, said in [
        (lambda: ten.collect(skip_bad_records=1), "keep_going=True"),
        (lambda: ten.collect(reuse=True), "is for save"),
        (lambda: ten.collect(reducer=1), "keyword argument 'reducer': did you mean 'reducers'"),
        (lambda: ten.collect(max_attempts="many"), "for max_attempts="),
        (lambda: ten.map_batches(list, batch_size=1), "did you mean 'size'"),
        (lambda: ten.save("out.csv.xz"), "cannot write 'csv.xz'"),
    ]:
        with pytest.raises(vivat.UsageError, match=said):
            call()


def test_files_of_a_job_are_private_and_go_with_its_script(tmp_path: Path) -> None:
    script = "import time, vivat; vivat.items([600]).map(time.sleep).collect()"
    temporary = tmp_path / "temporary"
    variables = {**os.environ, "TMPDIR": str(temporary), "PYTHONPATH": str(ROOT / "python")}
    with subprocess.Popen([sys.executable, "-c", script], env=variables) as process:
        try:
            copy = "vivat-run-*/worker/scratch/*/job/*/command/job.zip"
            wait_until(lambda: process.poll() is not None or list(temporary.glob(copy)), "a task")
            assert process.poll() is None
            (archive,) = temporary.glob("vivat-job-*/job.zip")
            assert (archive.stat().st_mode | archive.parent.stat().st_mode) & 0o077 == 0
        finally:
            process.terminate()
    assert process.returncode == 143 and not list(temporary.iterdir())
