"""Draws what people do with a merged table between the runs of one line, and judges each step.

The judge keeps the newest change of each key, also if that is a delete. deltalake reads the table.
A command must give those rows, or fail without a change and with advice that leads to them.
"""

from __future__ import annotations

import os
import shutil
import subprocess
from collections import Counter
from collections.abc import Callable, Iterable, Sequence
from dataclasses import dataclass, field, replace
from datetime import date, timedelta
from pathlib import Path
from random import Random
from typing import NamedTuple

import pyarrow as pa
from deltalake import DeltaTable, QueryBuilder

from vivat._client.command import binary

KEYS = 4
DEADLINE_SECONDS = 120
INTO_LAKE = ["--output=lake", "--parts-format=delta"]


class Columns(NamedTuple):
    """A way to write a key or a version."""

    names: str
    spell: Callable[[int], str]
    # The types to which its first column can be widened.
    wider: Sequence[str] = ()


def day(number: int) -> str:
    return str(date(2026, 1, 1) + timedelta(days=number))


KEY_COLUMNS = {
    "numeric key": Columns("id", lambda key: str(10 * key), ["decimal(24, 2)", "double", "text"]),
    "text key": Columns("mail", lambda key: f"ann{key}@example.org"),
    "date key": Columns("day", day, ["timestamp"]),
    "two keys": Columns("id,shop", lambda key: f"{key // 2},{'ab'[key % 2]}", ["decimal(24, 2)"]),
}
VERSION_COLUMNS = {
    "numeric version": Columns("seq", str, ["decimal(24, 2)", "double"]),
    "date version": Columns("changed", day, ["timestamp"]),
    "two versions": Columns("file,pos", lambda number: f"bin.{number // 3:03},{number % 3}"),
}
# How the line finds its files: by the ledger, also with files that go after each run, or all anew.
INPUTS = ["only new", "archived", "whole feed"]
OPTIONS = ["ties", "partitions", "many tasks", "many deletes"]
FEED_HABITS = ["hold_back", "send_late", "send_twice", "copy", "touch", "type_again"]
TABLE_HABITS = [
    "restore",
    "foreign_restore",
    "optimize",
    "delete",
    "rewrite",
    "widen",
    "start_over",
]
VACUUM_HABITS = ["vacuum", "foreign_vacuum", "wait_weeks", "wait_months"]
HABITS = [*FEED_HABITS, *TABLE_HABITS, *VACUUM_HABITS]
INGREDIENTS = [*KEY_COLUMNS, *VERSION_COLUMNS, *INPUTS, *OPTIONS, *HABITS]
INGREDIENTS += ["older than its delete", "as old as its delete", "inserted again", "deleted again"]
INGREDIENTS += ["delete without a row", "deletes before the table"]


class Shape(NamedTuple):
    key: str
    version: str
    input: str
    options: list[str]


class Step(NamedTuple):
    habit: str
    seed: int


class Change(NamedTuple):
    key: int
    version: int
    # No two changes have the same. A delete has none.
    note: str | None


@dataclass(frozen=True)
class State:
    rows: dict[int, Change] = field(default_factory=dict)
    deletes: dict[int, Change] = field(default_factory=dict)
    loaded: frozenset[str] = frozenset()

    def notes(self) -> list[str]:
        return sorted(row.note or "" for row in self.rows.values())


class Fault(Exception):
    """Vivat has done what the judge does not allow."""


def draw(seed: int) -> tuple[Shape, list[Step]]:
    random = Random(seed)
    shape = Shape(
        key=random.choice(list(KEY_COLUMNS)),
        version=random.choice(list(VERSION_COLUMNS)),
        input=random.choice(INPUTS),
        options=random.sample(OPTIONS, random.randint(0, 2)),
    )
    habits = ["send", "send", *random.sample(HABITS, random.randint(2, 5))]
    if random.random() < 0.7:
        habits += ["hold_back", "send_late"]
    drawn = ["send", *random.choices(habits, k=random.randint(6, 14)), "send_late"]
    return shape, [Step(habit, random.getrandbits(32)) for habit in drawn]


def shrink(folder: Path, shape: Shape, steps: list[Step]) -> list[Step]:
    """Leaves out each step without which the life still has a fault."""
    for step in reversed(steps):
        fewer = [other for other in steps if other != step]
        try:
            Life(folder, shape, Counter()).run(fewer)
        except Fault:
            steps = fewer
    return steps


class Life:
    """Has a method for each habit."""

    def __init__(self, folder: Path, shape: Shape, counts: Counter[str]) -> None:
        shutil.rmtree(folder, ignore_errors=True)
        self.feed = folder / "feed"
        self.lake = folder / "lake"
        self.feed.mkdir(parents=True)
        self.shape = shape
        self.key = KEY_COLUMNS[shape.key]
        self.version = VERSION_COLUMNS[shape.version]
        self.counts = counts
        self.random = Random(0)
        self.clock = 0
        self.files: dict[str, list[Change]] = {}
        self.held: list[str] = []
        self.sent: list[str] = []
        # A load may take a copy for a file that it knows. So the table may be in several states.
        self.states = [State()]
        self.versions: dict[int, list[State]] = {}
        self.widened: set[str] = set()
        self.has_waited = False

    def run(self, steps: Iterable[Step]) -> None:
        self.counts.update([*self.shape[:3], *self.shape.options])
        for step in steps:
            self.random = Random(step.seed)
            if step.habit in ["send", *FEED_HABITS] or self.versions:
                self.counts[step.habit] += 1
                getattr(self, step.habit)()

    def table(self) -> DeltaTable | None:
        return DeltaTable(self.lake) if (self.lake / "_delta_log").exists() else None

    def newest(self) -> int | None:
        table = self.table()
        return None if table is None else table.version()

    def sql(self, *words: str) -> None:
        """Runs a command, and follows its advice if it fails."""
        self.counts["commands"] += 1
        for asked in [False, True]:
            line = [binary(), "sql", *words]
            ended = subprocess.run(
                line, cwd=self.feed.parent, capture_output=True, text=True, timeout=DEADLINE_SECONDS
            )
            if ended.returncode == 0:
                return
            if asked or "--yes" not in ended.stderr:
                raise Fault(f"{words} failed: {ended.stderr}")
            if self.newest() != max(self.versions, default=None):
                raise Fault(f"{words} failed, but has changed the table: {ended.stderr}")
            self.counts.update(["asked", f"asked: {ended.stderr.splitlines()[-1][:100]}"])
            words = (*words, "--yes")

    def expect(self, states: Iterable[State]) -> None:
        """Checks that the table is in one of these states."""
        allowed, notes = list(states), []
        if (table := self.table()) is not None:
            rows = QueryBuilder().register("t", table).execute("select note from t").read_all()
            notes = sorted(pa.table(rows)["note"].to_pylist())
        self.states = []
        for state in allowed:
            if state.notes() == notes and state not in self.states:
                self.states.append(state)
        if not self.states:
            raise Fault(f"the table has {notes}, and not {allowed[0].notes()}")
        if table is not None:
            self.versions[table.version()] = self.states

    def merged(self, state: State, names: Iterable[str]) -> State:
        newest: dict[int, Change] = {}
        for change in (change for name in sorted(names) for change in self.files[name]):
            if change.version >= newest.get(change.key, change).version:
                newest[change.key] = change

        rows, deletes = dict(state.rows), dict(state.deletes)
        for key, change in newest.items():
            self.count_meeting(change, state)
            if change.version < rows.get(key, deletes.get(key, change)).version:
                continue
            if change.note is None:
                rows.pop(key, None)
                deletes[key] = change
            else:
                rows[key] = change
        return replace(state, rows=rows, deletes=deletes)

    def count_meeting(self, change: Change, state: State) -> None:
        delete, has_row = state.deletes.get(change.key), change.key in state.rows
        if change.note is None:
            self.counts["delete without a row"] += not has_row
            self.counts["deleted again"] += has_row and delete is not None
            self.counts["deletes before the table"] += not self.versions
        elif delete is not None and not has_row:
            self.counts["older than its delete"] += change.version < delete.version
            self.counts["as old as its delete"] += change.version == delete.version
            self.counts["inserted again"] += change.version > delete.version

    def type_again(self) -> None:
        """Runs the line that merges."""
        present = frozenset(file.name for file in self.feed.iterdir())
        if not present:
            return
        words = ["from feed", "--table=feed=feed", *INTO_LAKE, f"--merge-on={self.key.names}"]
        words += [f"--newest-by={self.version.names}", "--delete-where=op = 'D'"]
        has_ledger = self.shape.input != "whole feed"
        words += ["--only-new=feed"] * has_ledger
        words += ["--partition-by=op"] * ("partitions" in self.shape.options)
        words += ["--split-size=1KiB"] * ("many tasks" in self.shape.options)
        self.sql(*words)

        allowed = []
        for state in self.states:
            new = present - state.loaded
            loaded = state.loaded | new if has_ledger and self.table() else state.loaded
            for names in self.readings(new):
                allowed.append(replace(self.merged(state, names), loaded=loaded))
        self.expect(allowed)
        if self.shape.input == "archived":
            for name in present:
                (self.feed / name).unlink()

    def readings(self, names: frozenset[str]) -> list[frozenset[str]]:
        """Returns these files with and without each one that another file equals."""
        readings = [names]
        for name in names:
            if list(self.files.values()).count(self.files[name]) > 1:
                readings += [reading - {name} for reading in readings]
        return readings

    def new_name(self, changes: list[Change]) -> str:
        name = f"{len(self.files):03}.csv"
        self.files[name] = changes
        return name

    def hold_back(self) -> None:
        """The source writes a file, which does not arrive yet."""
        changes = []
        for _ in range(self.random.randint(1, 4)):
            self.clock += 1
            version = self.clock // 4 if "ties" in self.shape.options else self.clock
            deletes = self.random.random() < (0.7 if "many deletes" in self.shape.options else 0.35)
            note = None if deletes else f"change {self.clock}"
            changes.append(Change(self.random.randrange(KEYS), version, note))
        self.held.append(self.new_name(changes))

    def deliver(self, name: str) -> None:
        lines = [f"op,{self.key.names},{self.version.names},note"]
        for key, version, note in self.files[name]:
            values = [self.key.spell(key), self.version.spell(version), note or ""]
            lines.append(",".join(["U" if note else "D", *values]))
        (self.feed / name).write_text("\n".join([*lines, ""]))
        self.sent.append(name)
        self.type_again()

    def send(self) -> None:
        self.hold_back()
        self.deliver(self.held.pop())

    def send_late(self) -> None:
        if self.held:
            self.deliver(self.held.pop(self.random.randrange(len(self.held))))

    def send_twice(self) -> None:
        """The source sends some changes again, in a file of another name."""
        if self.sent:
            changes = self.files[self.random.choice(self.sent)]
            self.deliver(self.new_name(changes[self.random.randrange(len(changes)) :]))

    def some_files(self) -> list[Path]:
        files = sorted(self.feed.iterdir())
        return self.random.sample(files, min(len(files), 1))

    def copy(self) -> None:
        for file in self.some_files():
            shutil.copy(file, self.feed / self.new_name(self.files[file.name]))
        self.type_again()

    def touch(self) -> None:
        for file in self.some_files():
            file.touch()
        self.type_again()

    def restore(self) -> None:
        version = self.random.choice(list(self.versions))
        self.sql(f"restore 'lake' to version {version}")
        self.expect(self.versions[version])

    def foreign_restore(self) -> None:
        """deltalake refuses to restore the newest version."""
        version = self.random.choice(list(self.versions))
        if version != self.newest():
            DeltaTable(self.lake).restore(version)
            self.expect(self.versions[version])

    def optimize(self) -> None:
        self.sql("optimize 'lake'")
        self.expect(self.states)

    def without(self, note: str) -> list[State]:
        return [
            replace(state, rows={key: row for key, row in state.rows.items() if row.note != note})
            for state in self.states
        ]

    def some_note(self) -> str:
        return self.random.choice(self.states[0].notes() or ["none"])

    def delete(self) -> None:
        note = self.some_note()
        self.sql(f"delete from 'lake' where note = '{note}'")
        self.expect(self.without(note))

    def rewrite(self) -> None:
        note = self.some_note()
        self.sql(f"from 'lake' where note <> '{note}'", *INTO_LAKE, "--overwrite")
        self.expect(self.without(note))

    def widen(self) -> None:
        columns = self.random.choice([self.key, self.version])
        name = columns.names.split(",")[0]
        if not columns.wider or name in self.widened:
            return
        self.widened.add(name)
        cast = f"cast({name} as {self.random.choice(columns.wider)})"
        words = [*INTO_LAKE, "--overwrite", "--overwrite-schema"]
        words += ["--partition-by=op"] * ("partitions" in self.shape.options)
        self.sql(f"select * replace ({cast} as {name}) from 'lake'", *words)
        self.expect(self.states)

    def start_over(self) -> None:
        """Overwrites the table from a saved copy of its rows."""
        self.sql("from 'lake'", "--output=saved.parquet", "--overwrite")
        self.sql("from 'saved.parquet'", *INTO_LAKE, "--overwrite")
        self.expect(State(rows=state.rows) for state in self.states)

    def expect_only_newest(self, states: Iterable[State]) -> None:
        self.versions.clear()
        self.expect(states)

    def vacuum(self) -> None:
        self.sql("vacuum 'lake' retain 0 hours", "--yes")
        self.expect_only_newest(self.states)

    def foreign_vacuum(self) -> None:
        DeltaTable(self.lake).vacuum(0, dry_run=False, enforce_retention_duration=False, full=True)
        self.expect_only_newest(self.states)

    def vacuum_after(self, days: int) -> None:
        for file in self.lake.rglob("*"):
            then = file.stat().st_mtime - timedelta(days=days).total_seconds()
            os.utime(file, (then, then))
        self.sql("vacuum 'lake'")

    def wait_weeks(self) -> None:
        """After a second wait, some deletes would be old enough to expire."""
        if not self.has_waited:
            self.has_waited = True
            self.vacuum_after(days=29)
            self.expect_only_newest(self.states)

    def wait_months(self) -> None:
        self.has_waited = False
        self.vacuum_after(days=60)
        self.expect_only_newest(replace(state, deletes={}) for state in self.states)
