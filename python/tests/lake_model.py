"""Runs operations on a Delta table, with kills and rivals, and compares it with a model.

After each step deltalake must read the model's rows, in every version within the retention.
VIVAT_SEEDS and VIVAT_FIRST_SEED choose the seeds. Kills and rivals need a build with failpoints.
"""

from __future__ import annotations

import os
import signal
import subprocess
from collections.abc import Callable, Iterable, Iterator, Sequence
from contextlib import contextmanager
from pathlib import Path
from random import Random
from typing import NamedTuple

import pyarrow as pa
from deltalake import DeltaTable, QueryBuilder
from seeds import CHOSEN_SEEDS, FIRST_SEED
from waiting import wait_until

from vivat._client.command import binary

SEEDS = CHOSEN_SEEDS or [FIRST_SEED]
DEADLINE_SECONDS = 120
CONFLICT = 4
# Longer than Delta keeps files and its log.
AGE_SECONDS = 40 * 86_400
CITIES = ["Oslo", "Zürich", "a b/50%"]
INTO_LAKE = ["--output=lake", "--parts-format=delta"]
BEFORE_COMMIT = ["commit-begin", "version-write"]
KILL_POINTS = [*BEFORE_COMMIT, "plan-done", "part-done", "checkpoint-write", "table-sweep"]
ORDERS, STRUCK = Path("orders"), Path("orders.struck")


class Row(NamedTuple):
    id: int
    city: str
    customer: int | None
    origin: str
    # The table has this column only after --add-columns.
    note: str | None = None
    # Only a table that takes merges has this column, for --newest-by.
    seq: int | None = None


class State(NamedTuple):
    rows: tuple[Row, ...] = ()
    loaded: frozenset[str] = frozenset()
    # The deletes that merges with --newest-by have applied.
    deleted: tuple[Row, ...] = ()

    def plus(self, rows: Iterable[Row]) -> State:
        return self._replace(rows=in_order([*self.rows, *rows]))

    def without(self, matches: Callable[[Row], bool]) -> State:
        return self._replace(rows=tuple(row for row in self.rows if not matches(row)))


class Operation(NamedTuple):
    # The words after `vivat sql`, or what another tool does.
    action: list[str] | Callable[[], object]
    effect: Callable[[State], State] = lambda state: state
    # Afterwards no older version is within the retention.
    ends_retention: bool = False
    # It only adds rows or deletes garbage, so two such operations must both succeed.
    is_harmless: bool = False
    # It is planned again after a rival, so it never loses.
    plans_again: bool = False


Kind = Callable[[], Operation]


def in_order(rows: Iterable[Row]) -> tuple[Row, ...]:
    return tuple(sorted(rows, key=repr))


def rows_of(version: int) -> tuple[Row, ...]:
    query = QueryBuilder().register("t", DeltaTable("lake", version=version))
    records = pa.table(query.execute("select * from t").read_all()).to_pylist()
    return in_order(Row(**record) for record in records)


def let_weeks_pass() -> None:
    for file in Path("lake").rglob("*"):
        then = file.stat().st_mtime - AGE_SECONDS
        os.utime(file, (then, then))


@contextmanager
def started(operation: Operation, order: str) -> Iterator[subprocess.Popen[bytes]]:
    """Starts a job with an order for a failpoint."""
    assert isinstance(operation.action, list)
    print(f"with `{order}`:", operation.action, flush=True)
    ORDERS.write_text(order)
    STRUCK.write_text("")
    # A killed job leaves its temporary files.
    variables = {**os.environ, "VIVAT_FAILPOINTS": str(ORDERS.resolve()), "TMPDIR": os.getcwd()}
    with subprocess.Popen([binary(), "sql", *operation.action], env=variables) as job:
        try:
            yield job
        finally:
            job.kill()


class Lake:
    """Runs operations on the table, and keeps what its versions must have."""

    def __init__(self) -> None:
        self.state = State()
        self.versions: dict[int, State] = {}
        # The version that was the newest when weeks last passed.
        self.aged = -1
        self.faults = 0

    def has_new_version(self) -> bool:
        return DeltaTable("lake").version() > max(self.versions)

    def check(self, operation: Operation, state: State) -> None:
        newest = DeltaTable("lake").version()
        first = max(self.versions, default=-1) + 1
        assert newest <= first or callable(operation.action), "a job adds at most one version"
        assert self.versions.setdefault(newest, state).rows == state.rows, "nothing was committed"
        self.state = state
        if operation.ends_retention:
            self.versions = {newest: state}
        if operation.action is let_weeks_pass:
            self.aged = newest
        elif callable(operation.action) and self.aged < newest:
            # A commit of deltalake deletes old log files, even of a version that was just replaced.
            self.versions.pop(self.aged, None)
        for version, model in self.versions.items():
            assert rows_of(version) == model.rows, f"version {version} of {newest}"

    def run(self, operation: Operation) -> None:
        print(operation.action, flush=True)
        if callable(operation.action):
            operation.action()
        else:
            subprocess.check_call([binary(), "sql", *operation.action], timeout=DEADLINE_SECONDS)
        self.check(operation, operation.effect(self.state))

    def kill(self, operation: Operation, point: str) -> None:
        """A killed job has done all or nothing, and its line can be run again."""
        with started(operation, f"{point} kill") as job:
            code = job.wait(DEADLINE_SECONDS)
        assert code == (-signal.SIGKILL if STRUCK.read_text() else 0)
        self.faults += code != 0
        is_done = code == 0 or self.has_new_version()
        self.check(operation, operation.effect(self.state) if is_done else self.state)
        self.run(operation)

    def race(self, operation: Operation, point: str, rival: Operation) -> None:
        """A job that a rival overtakes either loses, or acts as if it had begun after it."""
        before = self.state
        with started(operation, f"{point} wait") as job:
            wait_until(
                lambda: job.poll() is not None or STRUCK.read_text(), point, DEADLINE_SECONDS
            )
            if STRUCK.read_text():
                self.faults += 1
                self.run(rival)
            ORDERS.write_text("")
            code = job.wait(DEADLINE_SECONDS)

        may_lose = STRUCK.read_text() and not (operation.is_harmless and rival.is_harmless)
        assert code == 0 or (code == CONFLICT and may_lose and not operation.plans_again)
        had_nothing_to_do = operation.effect(before) == before and not self.has_new_version()
        is_unchanged = code == CONFLICT or had_nothing_to_do
        self.check(operation, self.state if is_unchanged else operation.effect(self.state))

    def step(self, make: Kind, kinds: Sequence[Kind], random: Random) -> None:
        """Runs a new operation, perhaps with a kill, or with a rival of one of these kinds."""
        operation, fault = make(), random.choice(["none", "kill", "twin", "rival", "rival"])
        if fault == "none" or callable(operation.action):
            self.run(operation)
        elif fault == "kill":
            self.kill(operation, random.choice(KILL_POINTS))
        else:
            rival = make if fault == "twin" else random.choice(kinds)
            self.race(operation, random.choice(BEFORE_COMMIT), rival())
