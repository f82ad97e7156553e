"""A join that multiplies rows is named while its query still runs."""

from __future__ import annotations

import signal
import subprocess
import threading
from pathlib import Path

import pytest

import vivat
from vivat._client.command import binary

pytestmark = pytest.mark.slow
DEADLINE_S = 180


def first_remark(folder: Path, condition: str, *flags: str) -> str:
    """Starts a join of 4e10 pairs, and interrupts it after its remark."""
    table = folder / "t.csv"
    table.write_text("id,k\n" + "".join(f"{number},1\n" for number in range(200_000)))
    query = f"select max(md5(a.id::text || b.id)) from '{table}' a join '{table}' b on {condition}"
    words = [binary(), "sql", *flags, query]
    with subprocess.Popen(words, stderr=subprocess.PIPE, text=True) as process:
        assert process.stderr is not None
        deadline = threading.Timer(DEADLINE_S, process.kill)
        deadline.start()
        lines = []
        for line in process.stderr:
            lines.append(line)
            if "has run for over 10 s" in line:
                process.send_signal(signal.SIGINT)
        deadline.cancel()
    assert process.returncode == 128 + signal.SIGINT, lines
    return "".join(lines)


def test_join_without_an_equality_is_named_although_it_gives_no_row(tmp_path: Path) -> None:
    said = first_remark(tmp_path, "a.id * b.id = -1")
    assert "the join of `t.csv` and `t.csv` on `" in said
    assert said.count("has no equality") == 1


def test_cluster_names_a_join_on_a_frequent_key(tmp_path: Path, cluster: vivat.Cluster) -> None:
    flags = [f"--cluster={cluster.address}", f"--identity={cluster.identity}", "--split-size=1MiB"]
    said = first_remark(tmp_path, "a.k = b.k", *flags)
    assert "`t.csv` on `k = k` gives over 10 times the rows that it reads" in said
