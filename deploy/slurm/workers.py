#!/usr/bin/env python3
"""Starts Vivat workers in Slurm allocations while jobs want slots: docs/slurm.md.

Workers leave by themselves. This script never ends one that has joined the cluster. It keeps no
state on disk, so it may be stopped and started again at any time.
"""

from __future__ import annotations

import argparse
import json
import logging
import math
import os
import re
import shlex
import shutil
import subprocess
import time
from contextlib import suppress
from dataclasses import dataclass
from typing import Any

CALL_TIMEOUT_S = 60
# An allocation whose worker has not joined after this time is cancelled.
JOIN_TIMEOUT_S = 600
PAUSE_MAX_S = 1800
# By default, Slurm sends SIGKILL 30 seconds after SIGTERM (KillWait).
LEAVE_WITHIN_S = 20

# With proctrack/cgroup, only the shell gets SIGTERM, so it passes that on. With linuxproc, the
# worker gets it twice, and takes that for one. The name has a random part, because Slurm reuses the
# ids of jobs.
BATCH = """#!/bin/sh
trap was_stopped=1 TERM
dir=$(mktemp -d {scratch}/vivat-XXXXXX) || exit
{worker} --dir "$dir" --id "slurm-$SLURM_JOB_ID-{suffix}" &
worker=$!
trap 'was_stopped=1; kill "$worker"' TERM
[ -z "$was_stopped" ] || kill "$worker"
# A signal ends `wait` early.
while wait "$worker"; status=$?; kill -0 "$worker" 2>/dev/null; do :; done
if [ "$status$was_stopped" = 0 ] || [ -z "$(find "$dir" -name '*.block')" ]; then
    rm -rf "$dir"
else
    echo "$dir on $(uname -n) is kept: it may have the last copies of blocks"
fi
exit $status
"""


class CallError(Exception):
    """A command of Slurm or Vivat has failed, or has not answered."""


def call(*words: str, text: str = "") -> str:
    try:
        done = subprocess.run(
            words, input=text, capture_output=True, text=True, timeout=CALL_TIMEOUT_S
        )
    except (OSError, subprocess.TimeoutExpired) as error:
        raise CallError(error) from error
    if done.returncode != 0:
        raise CallError(f"{words[0]}: {' '.join((done.stderr or done.stdout).split())}")
    return done.stdout


@dataclass
class Allocation:
    # When it was first seen out of the queue.
    started_at: float | None = None
    has_joined: bool = False
    # Its worker has been there for so long that its end is no failed start.
    has_lasted: bool = False
    draining_since: float | None = None


class Pool:
    """The allocations of this user that have the name of --name."""

    def __init__(self, args: argparse.Namespace) -> None:
        self.args = args
        self.allocations: dict[int, Allocation] = {}
        # Not 0 while starts fail.
        self.pause_s = 0.0
        self.paused_until = 0.0
        self.surplus_since: float | None = None

    def look(self, now: float) -> None:
        """Submits or cancels allocations, but only if both Slurm and the cluster answer."""
        try:
            queue = self.read_queue()
            listed = self.ask("node", "list")
            has_live_worker = any(it["state"] == "live" for it in listed)
            workers = states_by_allocation(listed)
            wanted, live = self.read_demand()
            own_live = [job for job in queue if workers.get(job) == "live"]
            if own_live and wanted and not live:
                logging.warning("the workers offer no slots to these jobs: see `vivat job why`")
                self.paused_until = max(self.paused_until, now + 2 * self.args.interval)
                # They end as failed starts, or they would be replaced for ever.
                workers.update(dict.fromkeys(own_live, "unfit"))
            self.track(queue, workers, now)
            # Workers that go on draining wait for a new one, which takes their data.
            drains = [it.draining_since for it in self.allocations.values() if it.draining_since]
            if drains and now - min(drains) >= self.args.idle and not has_live_worker:
                wanted = max(wanted, 1)
            coming = sum(not it.has_joined for it in self.allocations.values())
            missing = math.ceil(max(wanted - live, 0) / self.args.offers) - coming
            self.cancel_surplus(-missing, now)
            self.submit(missing, now)
        except CallError as error:
            logging.warning("%s", error)

    def read_queue(self) -> dict[int, str]:
        chosen = ["--all", f"--user={os.getuid()}", f"--name={self.args.name}"]
        lines = call("squeue", *chosen, "--noheader", "--format=%A %T").splitlines()
        return {int(job): state for job, state in map(str.split, lines)}

    def read_demand(self) -> tuple[int, int]:
        for row in self.ask("cluster", "demand"):
            if set(row["needs"].split(",")) == set(self.args.needs.split(",")):
                return row["slots_wanted"], row["slots_live"]
        return 0, 0

    def ask(self, *words: str) -> Any:
        return json.loads(call(self.args.vivat, *words, "-o", "json"))

    def track(self, queue: dict[int, str], workers: dict[int, str], now: float) -> None:
        ended = sorted(self.allocations.keys() - queue.keys())
        failed = [job for job in ended if not self.allocations.pop(job).has_lasted]
        if failed:
            self.pause(f"no worker lasted in {failed}, see {self.args.logs}", now)
        for job, state in queue.items():
            # An unknown one is from before this script started.
            allocation = self.allocations.setdefault(job, Allocation(has_lasted=job in workers))
            if state in ("PENDING", "CONFIGURING"):
                continue
            if allocation.started_at is None:
                allocation.started_at = now
            age_s = now - allocation.started_at
            allocation.has_joined |= job in workers
            is_draining = workers.get(job) == "draining"
            allocation.draining_since = (allocation.draining_since or now) if is_draining else None
            if workers.get(job) == "live" and age_s >= self.args.idle / 2:
                if not allocation.has_lasted:
                    self.pause_s = 0
                allocation.has_lasted = True
            elif state == "RUNNING" and not allocation.has_joined and age_s > JOIN_TIMEOUT_S:
                call("scancel", str(job))
                logging.warning("cancelled %s: its worker has not joined", job)

    def pause(self, reason: str, now: float) -> None:
        self.pause_s = min(2 * (self.pause_s or self.args.interval), PAUSE_MAX_S)
        self.paused_until = now + self.pause_s
        logging.warning("%s; next try in %d s", reason, self.pause_s)

    def cancel_surplus(self, surplus: int, now: float) -> None:
        pending = [job for job, it in self.allocations.items() if it.started_at is None]
        if surplus <= 0 or not pending:
            self.surplus_since = None
        elif self.surplus_since is None:
            # Demand dips between the steps of a job, and a place in the queue is worth keeping.
            self.surplus_since = now
        elif now - self.surplus_since >= self.args.idle:
            for job in sorted(pending)[-surplus:]:
                # If it has just started, it goes on, and the next look finds it again.
                del self.allocations[job]
                call("scancel", "--state=PENDING", str(job))
                logging.info("cancelled %s: no job needs it", job)

    def submit(self, missing: int, now: float) -> None:
        if now < self.paused_until:
            return
        room = self.args.max - len(self.allocations)
        # Without one more, they would wait for a new worker until Slurm kills them.
        if room == 0 and all(it.draining_since for it in self.allocations.values()):
            room = 1
        count = min(missing, room)
        if self.pause_s:
            on_trial = sum(not it.has_lasted for it in self.allocations.values())
            count = min(count, 1 - on_trial)
        for _ in range(count):
            try:
                job = sbatch(self.args)
            except CallError as error:
                self.pause(str(error), now)
                return
            self.allocations[job] = Allocation()
            logging.info("submitted %s", job)


def states_by_allocation(listed: Any) -> dict[int, str]:
    """Returns the states of the connected workers, by the ids of their allocations."""
    return {
        int(found[1]): worker["state"]
        for worker in listed
        if worker["state"] not in ("lost", "stopped")
        and (found := re.fullmatch(r"slurm-(\d+)-\w+", worker["name"]))
    }


def sbatch(args: argparse.Namespace) -> int:
    worker = [
        args.vivat,
        "worker",
        f"--join=@{args.token_file}",
        "--join-within=1m",
        f"--slots={args.slots}",
        f"--leave-when-idle={args.idle}s",
        f"--leave-after={args.time - args.margin}s",
        f"--leave-within={LEAVE_WITHIN_S}s",
        *args.worker_flags,
    ]
    scratch = shlex.quote(args.scratch) if args.scratch else '"${TMPDIR:-/tmp}"'
    answer = call(
        "sbatch",
        f"--cpus-per-task={args.slots}",
        f"--output={args.logs}/%x-%j.log",
        *args.sbatch,
        # The last of two flags wins, and this script depends on these.
        f"--job-name={args.name}",
        f"--time={math.ceil(args.time / 60)}",
        "--nodes=1",
        "--no-requeue",
        "--parsable",
        text=BATCH.format(worker=shlex.join(worker), scratch=scratch, suffix=os.urandom(3).hex()),
    )
    # Sites print notices before the id.
    found = re.search(r"^(\d+)(;\S+)?$", answer, re.MULTILINE)
    if not found:
        raise CallError(f"sbatch printed no id: {answer!r}")
    return int(found[1])


def duration(text: str) -> int:
    if not re.fullmatch(r"([1-9]\d*[hms])+", text):
        raise argparse.ArgumentTypeError("write a time like 30s, 5m or 3h50m")
    units = {"h": 3600, "m": 60, "s": 1}
    return sum(int(count) * units[unit] for count, unit in re.findall(r"(\d+)(.)", text))


def parse(words: list[str] | None = None) -> argparse.Namespace:
    parser = argparse.ArgumentParser(description=__doc__, allow_abbrev=False)
    add = parser.add_argument
    add("--token-file", required=True, type=os.path.abspath, help="has a token for workers")
    add("--max", type=int, default=4, help="allocations, pending and running (4)")
    add("--slots", type=int, default=4, help="slots and cores of each worker (4)")
    add("--needs", default="", help="the row of `vivat cluster demand` to serve (none)")
    add("--offers", type=int, help="the slots that one worker adds to that row (--slots)")
    add("--time", type=duration, default="4h", help="time limit of each allocation (4h)")
    add("--margin", type=duration, default="30m", help="a worker drains this much earlier (30m)")
    add("--idle", type=duration, default="5m", help="how long unneeded allocations stay (5m)")
    add("--interval", type=duration, default="30s", help="time between two looks (30s)")
    add("--sbatch", type=shlex.split, default=[], help="more flags: --sbatch='-p short --mem=8G'")
    add("--name", help="the allocations' name in Slurm (vivat, or vivat-NEEDS)")
    add("--scratch", help="where workers make their folders (the node's TMPDIR, or /tmp)")
    add("--logs", type=os.path.abspath, default="vivat-logs", help="for workers (vivat-logs)")
    add("--vivat", default="vivat", help="the binary, at the same path on all nodes (vivat)")
    add("worker_flags", nargs="*", help="after --, more flags of `vivat worker`")
    args = parser.parse_args(words)
    args.name = args.name or "-".join(["vivat", *re.findall(r"\w+", args.needs)])
    args.offers = args.slots if args.offers is None else args.offers
    if min(args.max, args.slots, args.offers) < 1:
        parser.error("--max, --slots and --offers must be at least 1")
    if "," in args.name:
        parser.error("--name must have no comma, or squeue would not find it")
    if args.time < args.margin + args.idle:
        parser.error("--time must be at least --margin plus --idle")
    if args.idle < 6 * args.interval:
        parser.error("--idle must be at least six times --interval, to tell a failed start")
    if not os.access(args.token_file, os.R_OK):
        parser.error(f"cannot read {args.token_file}")
    return args


def main() -> None:
    args = parse()
    for program in (args.vivat, "sbatch", "squeue", "scancel"):
        if not shutil.which(program):
            raise SystemExit(f"error: there is no {program}")
    # A user's filters, such as SQUEUE_STATES, would hide allocations from the count.
    for name in list(os.environ):
        if name.startswith(("SQUEUE_", "SCANCEL_")):
            del os.environ[name]
    args.vivat = os.path.abspath(shutil.which(args.vivat))
    os.makedirs(args.logs, exist_ok=True)
    logging.basicConfig(format="%(asctime)s %(message)s", level=logging.INFO)
    logging.info("keeping up to %s allocations named %s", args.max, args.name)
    pool = Pool(args)
    while True:
        pool.look(time.monotonic())
        time.sleep(args.interval)


if __name__ == "__main__":
    with suppress(KeyboardInterrupt):
        main()
