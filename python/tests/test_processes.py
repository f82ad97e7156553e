"""A round of a loop starts few processes, and a job without a cluster ends with its script."""

from __future__ import annotations

import os
import signal
import subprocess
import sys
from operator import itemgetter
from pathlib import Path
from typing import Any

import pytest
from conftest import ROOT
from slow_cases import slow
from waiting import wait_until

import vivat
from vivat._client import listing
from vivat._client.command import Command, binary
from vivat._packing import packing

# The fork outlives the script, and keeps its pipes to the command line open.
SCRIPT = """
import os, sys, threading, time, vivat
threading.Thread(target=vivat.items([120]).map(time.sleep).collect).start()
if input() == "fork" and os.fork() == 0:
    sys.stdin.read()
    os._exit(0)
os.kill(os.getpid(), 9)
"""


@pytest.fixture
def processes(monkeypatch: pytest.MonkeyPatch) -> list[str]:
    """Returns a list that gets a word for each command line and each interpreter of a task."""
    started: list[str] = []
    start, ask = Command._started, Command.json

    def counted_start(command: Command, form: str, words: Any) -> Any:
        started.append(words[0])
        return start(command, form, words)

    def counted_ask(command: Command, *words: str, **options: Any) -> Any:
        answer = ask(command, *words, **options)
        if words[0] == "run":
            started.extend(["python"] * answer["counters"]["test.interpreters"])
        return answer

    report = r"import os; os.write(2, b'reporter:counter:test,interpreters,1\n')"
    monkeypatch.setattr(packing, "_MAIN", f"{report}\n{packing._MAIN}")
    monkeypatch.setattr(Command, "_started", counted_start)
    monkeypatch.setattr(Command, "json", counted_ask)
    return started


@pytest.mark.parametrize("where", [slow("embedded"), "far_cluster"])
def test_round_of_pagerank_starts_at_most_eight_processes(
    where: str, processes: list[str], request: pytest.FixtureRequest
) -> None:
    cluster = vivat.Cluster() if where == "embedded" else request.getfixturevalue(where)
    graph = {page: [(page + 1) % 20, page // 2] for page in range(20)}
    page = itemgetter(0)
    links = cluster.items(graph.items(), python=sys.executable).cache()
    ranks = links.map(lambda link: (link[0], 1.0)).cache()

    processes.clear()
    pairs = links.key_by(page).join(ranks.key_by(page)).map(itemgetter(1))
    shares = pairs.flat_map(lambda pair: [(target, pair[1][1] / 2) for target in pair[0][1]])
    sums = shares.key_by(page).reduce(lambda one, other: (one[0], one[1] + other[1]))
    ranks = sums.map(itemgetter(1)).cache()
    # The eighth removes the earlier ranks from a cluster. The janitor starts it.
    assert "python" in processes and len(processes) <= 7, processes

    targets = [target for targets in graph.values() for target in targets]
    assert dict(ranks.collect()) == {target: targets.count(target) / 2 for target in targets}


def test_workers_are_listed_once_for_a_call_and_its_next_rounds() -> None:
    asked: list[None] = []
    for calls in (1, 2):
        with listing.shared():
            with listing.shared():
                listing.workers_of("cluster", lambda: asked.append(None))
            listing.workers_of("cluster", lambda: asked.append(None))
        assert len(asked) == calls
    with listing.shared(is_next_round=True):
        listing.workers_of("cluster", lambda: asked.append(None))
    assert len(asked) == 2


@pytest.mark.parametrize("order", ["wrapper", "fork"])
def test_job_without_a_cluster_ends_with_its_killed_script(order: str, tmp_path: Path) -> None:
    temporary = tmp_path / "temporary"
    variables = {**os.environ, "TMPDIR": str(temporary), "PYTHONPATH": str(ROOT / "python")}
    if order == "wrapper":
        # This shell stays the command's parent.
        wrapper = tmp_path / "wrapper"
        wrapper.write_text(f'#!/bin/sh\n"{binary()}" "$@"\nexit $?\n')
        wrapper.chmod(0o755)
        variables["VIVAT_BINARY"] = str(wrapper)
    words = [sys.executable, "-c", SCRIPT]
    with subprocess.Popen(words, stdin=subprocess.PIPE, env=variables, text=True) as script:
        copy = "vivat-run-*/worker/scratch/*/job/*/command/job.zip"
        wait_until(lambda: list(temporary.glob(copy)), "the first task")
        print(order, file=script.stdin, flush=True)
        assert script.wait(60) == -signal.SIGKILL
        # The command removes this folder after it has ended its tasks.
        wait_until(lambda: not list(temporary.glob("vivat-run-*")), "the end of the job")
