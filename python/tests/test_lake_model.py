"""Seeded lives of one Delta table.

One has all operations, with kills, rivals and deltalake's own. The other has only loads, and what
people do between them.
"""

from __future__ import annotations

import shutil
import traceback
from collections import Counter
from collections.abc import Callable, Sequence
from contextlib import redirect_stdout
from io import StringIO
from itertools import count
from pathlib import Path
from random import Random

import pyarrow as pa
import pytest
from deltalake import DeltaTable, write_deltalake
from lake_model import (
    CITIES,
    INTO_LAKE,
    SEEDS,
    Lake,
    Operation,
    Row,
    State,
    in_order,
    let_weeks_pass,
)
from load_habits import INGREDIENTS, live_through
from seeds import CHOSEN_SEEDS, search_runs

import vivat


def select(rows: list[Row]) -> str:
    values = ", ".join(repr(row[:4]).replace("None", "null::bigint") for row in rows)
    return f"select * from (values {values}) v(id, city, customer, origin)"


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
        lake.step(make, kinds, random)
        if random.random() < 0.1:
            lake.run(Operation(let_weeks_pass, ends_retention=True))

    # The ledgers must have survived all of that, and a last vacuum.
    lake.run(operations.vacuum())
    lake.run(operations.load())
    assert in_order(Row(**row) for row in vivat.sql("from 'lake'").records()) == lake.state.rows
    assert vivat.sql("select count(*) n from 'lake'").records() == [{"n": len(lake.state.rows)}]
    if not lake.faults:
        pytest.skip("kills and rivals, because the binary has no failpoints")


@pytest.mark.parametrize("seeds", search_runs(range(40), range(40, 200)))
def test_loads_give_the_right_rows_whatever_people_do_between_them(
    seeds: Sequence[int], monkeypatch: pytest.MonkeyPatch, tmp_path: Path
) -> None:
    reached: Counter[str] = Counter()
    failures = []
    for seed in seeds:
        folder = tmp_path / str(seed)
        (folder / "project-0").mkdir(parents=True)
        monkeypatch.chdir(folder / "project-0")
        with redirect_stdout(StringIO()) as steps:
            try:
                live_through(seed, reached)
            except AssertionError as error:
                traceback.print_exc(limit=-1, file=steps)
                problem = str(error).partition("\n")[0]
                failures.append((f"VIVAT_FIRST_SEED={seed} VIVAT_SEEDS=1: {problem}", steps))
        monkeypatch.chdir(tmp_path)
        shutil.rmtree(folder)

    print(*(f"{times:6} {name}" for name, times in sorted(reached.items())), sep="\n")
    # The shortest stories come last, where they are seen first.
    for line, steps in sorted(failures, key=lambda failure: -failure[1].tell()):
        print(f"\n{line}\n{steps.getvalue()}")
    assert not [line for line, _ in failures]
    assert 10 * reached["(of those, loads that ask)"] <= reached["(loads without a reason to ask)"]
    assert CHOSEN_SEEDS or not [name for name in INGREDIENTS if not reached[name]]
