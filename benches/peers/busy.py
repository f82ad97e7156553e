"""Times a query over a small file, on an idle cluster and while a long query has every slot.

busy.py DIR    fails if an answer is wrong, or takes over a second on the busy cluster

With VIVAT_BENCH_TINY=1 it asks three times, and does not judge the times.
"""

import json
import os
import socket
import subprocess
import sys
import time
from contextlib import ExitStack
from pathlib import Path
from statistics import median
from typing import Any

BINARY = os.environ.get("VIVAT_BINARY", "vivat")
IS_TINY = os.environ.get("VIVAT_BENCH_TINY") == "1"
RUNS = 3 if IS_TINY else 30
SLOTS = 2
ROWS = 10_000
GOAL_SECONDS = 1.0
# Each task compares billions of pairs.
LONG = "select max(md5((a.n + b.n)::text)) from 'large.csv' a, 'small.csv' b"


def vivat(*words: str) -> str:
    return subprocess.check_output([BINARY, *words], text=True, timeout=60).strip()


def free_address() -> str:
    with socket.create_server(("127.0.0.1", 0)) as server:
        return f"127.0.0.1:{server.getsockname()[1]}"


def start(stack: ExitStack, role: str, *flags: str) -> None:
    with Path(f"{role}.log").open("w") as log:
        process = subprocess.Popen([BINARY, role, "--dir", role, *flags], stdout=log, stderr=log)
    stack.enter_context(process)
    stack.callback(process.kill)


def ask() -> float:
    began = time.perf_counter()
    answer = vivat("sql", "-q", "select sum(n) s from 'small.csv'")
    assert answer.split() == ["s", str(sum(range(ROWS)))], answer
    return time.perf_counter() - began


def measure(name: str) -> float:
    seconds = [ask() for _ in range(RUNS)]
    print(f"{name}: median {median(seconds):.3f} s, slowest {max(seconds):.3f} s")
    return max(seconds)


def tasks(job: str) -> Any:
    view = json.loads(vivat("job", "show", job, "-o", "json"))
    assert view["state"] in ("queued", "running"), view
    return view["reduce"]


def main(directory: str) -> None:
    Path(directory).mkdir(parents=True)
    os.chdir(directory)
    for name, rows in ("small.csv", ROWS), ("large.csv", 200 * ROWS):
        Path(name).write_text("n\n" + "".join(f"{row}\n" for row in range(rows)))

    address, raft = free_address(), free_address()
    os.environ["VIVAT_CLUSTER"] = address
    with ExitStack() as stack:
        addresses = f"--listen={address}", f"--raft={raft}", f"--peers=0={raft}", "--http=none"
        start(stack, "master", "--id=0", *addresses)
        start(stack, "worker", f"--slots={SLOTS}")
        ask()
        measure("idle")

        job = vivat("sql", "-q", "--detach", "--split-size=1MiB", LONG)
        while (before := tasks(job))["running"] < SLOTS:
            time.sleep(0.1)
        slowest = measure("busy")
        assert tasks(job)["completed"] == before["completed"], "a slot became free"
        vivat("job", "cancel", job, "--yes")
    sys.exit(slowest > GOAL_SECONDS and not IS_TINY)


if __name__ == "__main__":
    main(*sys.argv[1:])
