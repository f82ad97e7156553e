"""A seeded life of one Delta table: all operations, with kills, rivals and deltalake's own.

After each step deltalake must read the model's rows, in every version within the retention.
VIVAT_SEEDS and VIVAT_FIRST_SEED choose the seeds. Kills and rivals need a build with failpoints.
"""

from __future__ import annotations

import os
import signal
import subprocess
from collections.abc import Callable, Iterable, Iterator
from contextlib import contextmanager
from itertools import count
from pathlib import Path
from random import Random
from typing import NamedTuple

import pyarrow as pa
import pytest
from deltalake import DeltaTable, QueryBuilder, write_deltalake
from waiting import wait_until

import vivat
from vivat.command import binary

FIRST_SEED = int(os.environ.get("VIVAT_FIRST_SEED", "0"))
SEEDS = range(FIRST_SEED, FIRST_SEED + int(os.environ.get("VIVAT_SEEDS", "1")))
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


class State(NamedTuple):
    rows: tuple[Row, ...] = ()
    loaded: frozenset[str] = frozenset()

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


def in_order(rows: Iterable[Row]) -> tuple[Row, ...]:
    return tuple(sorted(rows, key=repr))


def rows_of(version: int) -> tuple[Row, ...]:
    query = QueryBuilder().register("t", DeltaTable("lake", version=version))
    records = pa.table(query.execute("select * from t").read_all()).to_pylist()
    return in_order(Row(**record) for record in records)


def select(rows: list[Row]) -> str:
    values = ", ".join(repr(row[:4]).replace("None", "null::bigint") for row in rows)
    return f"select * from (values {values}) v(id, city, customer, origin)"


def let_weeks_pass() -> None:
    for file in Path("lake").rglob("*"):
        then = file.stat().st_mtime - AGE_SECONDS
        os.utime(file, (then, then))


class Operations:
    """Makes random operations, and their input files."""

    def __init__(self, random: Random) -> None:
        self.random = random
        self.ids = count()
        self.files: dict[str, list[Row]] = {}
        self.own = [self.load, self.load, self.load, self.reload, self.append, self.append_missing]
        self.own += [self.replace, self.delete, self.delete, self.optimize, self.vacuum]
        self.own += [self.add_column, self.overwrite]
        self.foreign = [self.foreign_append, self.foreign_delete, self.foreign_upkeep]

    def rows(self, origin: str = "query") -> list[Row]:
        choice = self.random.choice
        return [
            Row(next(self.ids), choice(CITIES), choice([1, 2, 3, None]), origin)
            for _ in range(self.random.randint(2, 6))
        ]

    def arrive(self, source: str, name: int) -> list[str]:
        """Writes a file, and returns the words that load its source."""
        path = f"{source}/{name}.csv"
        rows = self.files[path] = self.rows(source)
        lines = "".join(f"{row.id},{row.city},{row.customer or ''},{source}\n" for row in rows)
        Path(source).mkdir(exist_ok=True)
        Path(path).write_text("id,city,customer,origin\n" + lines)
        return ["from raw", f"--table=raw={source}/*.csv", "--only-new=raw", *INTO_LAKE]

    def condition(self) -> tuple[str, Callable[[Row], bool]]:
        city, customer = self.random.choice(CITIES), self.random.randint(1, 3)
        first = self.random.randrange(next(self.ids))
        conditions: dict[str, Callable[[Row], bool]] = {
            f"city = '{city}'": lambda row: row.city == city,
            f"customer = {customer}": lambda row: row.customer == customer,
            f"customer <> {customer} and city = '{city}'": lambda row: (
                row.customer not in (customer, None) and row.city == city
            ),
            f"id between {first} and {first + 9}": lambda row: first <= row.id <= first + 9,
            "customer is null": lambda row: row.customer is None,
        }
        return self.random.choice(list(conditions.items()))

    def load(self) -> Operation:
        source = self.random.choice(["east", "west"])

        def effect(state: State) -> State:
            new = {path for path in self.files if path.startswith(source)} - state.loaded
            state = state.plus(row for path in new for row in self.files[path])
            return state._replace(loaded=state.loaded | new)

        return Operation([*self.arrive(source, next(self.ids)), "--append"], effect)

    def reload(self) -> Operation:
        path = "corrected/0.csv"
        flags = [f"--reload={path}", "--replace-where=origin = 'corrected'", "--yes"]

        def effect(state: State) -> State:
            return state.without(lambda row: row.origin == "corrected").plus(self.files[path])

        return Operation([*self.arrive("corrected", 0), *flags], effect)

    def append(self) -> Operation:
        rows = self.rows()
        words = [select(rows), *INTO_LAKE, "--append"]
        return Operation(words, lambda state: state.plus(rows), is_harmless=True)

    def append_missing(self) -> Operation:
        """All of these offer the same rows."""
        rows = [Row(-number, city, number, "fixed") for number, city in enumerate(CITIES, 1)]
        words = [f"{select(rows)} where id not in (select id from 'lake')", *INTO_LAKE, "--append"]
        return Operation(words, lambda state: state.plus(set(rows) - set(state.rows)))

    def replace(self) -> Operation:
        (condition, matches), rows = self.condition(), self.rows() + self.rows()
        words = [f"{select(rows)} where {condition}", *INTO_LAKE, f"--replace-where={condition}"]
        return Operation(words, lambda state: state.without(matches).plus(filter(matches, rows)))

    def delete(self) -> Operation:
        condition, matches = self.condition()
        words = [f"delete from 'lake' where {condition}"]
        return Operation(words, lambda state: state.without(matches))

    def optimize(self) -> Operation:
        return Operation(["optimize 'lake'"])

    def vacuum(self) -> Operation:
        if self.random.random() < 0.5:
            return Operation(["vacuum 'lake'"], is_harmless=True)
        words = ["vacuum 'lake' retain 0 hours", "--yes"]
        return Operation(words, ends_retention=True, is_harmless=True)

    def add_column(self) -> Operation:
        rows = [row._replace(note="new") for row in self.rows()]
        query = f"select *, 'new' as note from ({select(rows)})"
        words = [query, *INTO_LAKE, "--append", "--add-columns"]
        return Operation(words, lambda state: state.plus(rows))

    def overwrite(self) -> Operation:
        rows = self.rows()
        words = [select(rows), *INTO_LAKE, "--overwrite"]
        if self.random.random() < 0.5:
            partition = self.random.choice(["city", "customer"])
            words += ["--overwrite-schema", f"--partition-by={partition}"]
        return Operation(words, lambda _: State().plus(rows))

    def foreign_append(self) -> Operation:
        rows = self.rows()

        def append() -> None:
            schema = pa.schema(DeltaTable("lake").schema().to_arrow())
            table = pa.Table.from_pylist([row._asdict() for row in rows], schema)
            write_deltalake("lake", table, mode="append")

        return Operation(append, lambda state: state.plus(rows), is_harmless=True)

    def foreign_delete(self) -> Operation:
        condition, matches = self.condition()
        return Operation(
            lambda: DeltaTable("lake").delete(condition), lambda state: state.without(matches)
        )

    def foreign_upkeep(self) -> Operation:
        def upkeep() -> None:
            table = DeltaTable("lake")
            table.optimize.compact()
            table.create_checkpoint()
            table.vacuum(0, dry_run=False, enforce_retention_duration=False)

        return Operation(upkeep, ends_retention=True, is_harmless=True)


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
        self.versions: dict[int, tuple[Row, ...]] = {}
        # The version that was the newest when weeks last passed.
        self.aged = -1
        self.faults = 0

    def has_new_version(self) -> bool:
        return DeltaTable("lake").version() > max(self.versions)

    def check(self, operation: Operation, state: State) -> None:
        newest = DeltaTable("lake").version()
        first = max(self.versions, default=-1) + 1
        assert newest <= first or callable(operation.action), "a job adds at most one version"
        assert self.versions.setdefault(newest, state.rows) == state.rows, "nothing was committed"
        self.state = state
        if operation.ends_retention:
            self.versions = {newest: state.rows}
        if operation.action is let_weeks_pass:
            self.aged = newest
        elif callable(operation.action) and self.aged < newest:
            # A commit of deltalake deletes old log files, even of a version that was just replaced.
            self.versions.pop(self.aged, None)
        for version, rows in self.versions.items():
            assert rows_of(version) == rows, f"version {version} of {newest}"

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
        assert code == 0 or (code == CONFLICT and may_lose)
        had_nothing_to_do = operation.effect(before) == before and not self.has_new_version()
        is_unchanged = code == CONFLICT or had_nothing_to_do
        self.check(operation, self.state if is_unchanged else operation.effect(self.state))


@pytest.mark.parametrize("seed", SEEDS)
def test_table_has_the_rows_of_its_model_after_each_step(
    seed: int, monkeypatch: pytest.MonkeyPatch, tmp_path: Path
) -> None:
    monkeypatch.chdir(tmp_path)
    random, lake = Random(seed), Lake()
    operations = Operations(random)
    rows = operations.rows()
    partition = [] if seed % 2 else ["--partition-by=city"]
    lake.run(Operation([select(rows), *INTO_LAKE, *partition], lambda state: state.plus(rows)))

    kinds = operations.own + operations.foreign
    for make in random.sample(kinds, len(kinds)):
        operation, fault = make(), random.choice(["none", "kill", "twin", "rival", "rival"])
        if fault == "none" or callable(operation.action):
            lake.run(operation)
        elif fault == "kill":
            lake.kill(operation, random.choice(KILL_POINTS))
        else:
            rival = make if fault == "twin" else random.choice(kinds)
            lake.race(operation, random.choice(BEFORE_COMMIT), rival())
        if random.random() < 0.1:
            lake.run(Operation(let_weeks_pass, ends_retention=True))

    # The ledgers must have survived all of that, and a last vacuum.
    lake.run(operations.vacuum())
    lake.run(operations.load())
    assert in_order(Row(**row) for row in vivat.sql("from 'lake'").records()) == lake.state.rows
    assert vivat.sql("select count(*) n from 'lake'").records() == [{"n": len(lake.state.rows)}]
    if not lake.faults:
        pytest.skip("kills and rivals, because the binary has no failpoints")
