"""Seeded lives of a Delta table that takes merges.

One test has kills and rivals, and SQLite applies the same changes. The other has what people do
between the runs of one line, which `merge_habits.py` draws.

In the first, the key is `id` and `city`. SQLite has it as its primary key, so a table with SQLite's
rows has each key once. `pytest -m slow` runs all kinds of operations for each seed.
"""

from __future__ import annotations

import sqlite3
from collections import Counter
from collections.abc import Iterable, Sequence
from contextlib import closing
from itertools import count, product
from pathlib import Path
from random import Random

import pyarrow as pa
import pytest
from deltalake import DeltaTable
from lake_model import CITIES, INTO_LAKE, SEEDS, Lake, Operation, Row, State, in_order, rows_of
from merge_habits import INGREDIENTS, Fault, Life, draw, shrink
from seeds import CHOSEN_SEEDS, search_runs
from slow_cases import slow

IDS = 12
# The origin of a change that deletes its key.
GONE = "gone"
MERGE = [*INTO_LAKE, "--merge-on=id,city", f"--delete-where=origin = '{GONE}'"]
COLUMNS = "id,city,customer,origin,seq"


def merged(state: State, changes: Iterable[Row], *, by_seq: bool = False) -> State:
    """Applies changes one by one. A delete stays as a row, to hold off older ones."""
    upsert = (
        "insert into t values (?, ?, ?, ?, ?, ?) on conflict (id, city) do update "
        "set customer = excluded.customer, origin = excluded.origin, seq = excluded.seq"
    )
    with closing(sqlite3.connect(":memory:")) as database:
        database.execute(f"create table t({', '.join(Row._fields)}, primary key (id, city))")
        database.executemany("insert into t values (?, ?, ?, ?, ?, ?)", state.rows)
        if by_seq:
            database.executemany("insert or ignore into t values (?, ?, ?, ?, ?, ?)", state.deleted)
        database.executemany(f"{upsert} where excluded.seq >= seq" if by_seq else upsert, changes)
        rows = [Row._make(row) for row in database.execute("select * from t")]

    deleted = {(row.id, row.city): row for row in state.deleted}
    if by_seq:
        deleted |= {(row.id, row.city): row for row in rows if row.origin == GONE}
    kept = in_order(row for row in rows if row.origin != GONE)
    return state._replace(rows=kept, deleted=in_order(deleted.values()))


class Operations:
    """Makes random operations, and their input files."""

    def __init__(self, random: Random, lake: Lake) -> None:
        self.random = random
        self.lake = lake
        self.numbers = count()
        self.feed: dict[str, list[Row]] = {}
        self.kinds = [self.load, self.load, self.load, self.merge, self.merge_random_keys]
        self.kinds += [self.restore, self.restore, self.delete, self.optimize, self.foreign_merge]

    def changes(self, *, repeats: bool) -> list[Row]:
        """Their ids are close together, so that some rivals are outside their range."""
        random, number = self.random, next(self.numbers)
        first = random.randrange(IDS - 3)
        keys = list(product(range(first, first + 4), CITIES))
        return [
            Row(
                *key,
                customer=random.choice([1, 2, 3, None]),
                origin=GONE if random.random() < 0.2 else f"change {number}.{position}",
                seq=number // 4 + random.randrange(3),
            )
            for position, key in enumerate(
                random.choices(keys, k=20) if repeats else random.sample(keys, 8)
            )
        ]

    def write(self, folder: str, rows: list[Row]) -> str:
        path = f"{folder}/{next(self.numbers):03}.csv"
        lines = [f"{row.id},{row.city},{row.customer or ''},{row.origin},{row.seq}" for row in rows]
        Path(folder).mkdir(exist_ok=True)
        Path(path).write_text("\n".join([COLUMNS, *lines, ""]))
        return path

    def tasks(self) -> list[str]:
        """Gives each stage either one task or several."""
        return self.random.choice([[], ["--split-size=1KiB"]])

    def load(self) -> Operation:
        rows = self.changes(repeats=True)
        self.feed[self.write("feed", rows)] = rows

        def effect(state: State) -> State:
            new = sorted(self.feed.keys() - state.loaded)
            state = merged(state, (row for path in new for row in self.feed[path]), by_seq=True)
            return state._replace(loaded=state.loaded.union(new))

        words = ["from raw", "--table=raw=feed", "--only-new=raw", *MERGE, "--newest-by=seq"]
        return Operation([*words, *self.tasks()], effect, plans_again=True)

    def merge(self, *flags: str) -> Operation:
        rows = self.changes(repeats=False)
        words = [f"from '{self.write('single', rows)}'", *MERGE, *self.tasks(), *flags]
        return Operation(words, lambda state: merged(state, rows), plans_again=True)

    def merge_random_keys(self) -> Operation:
        """Changes one of each two ids. A second draw would remove other keys than it adds."""
        origin = f"random {next(self.numbers)}"
        query = (
            "select 2 * n + floor(2 * random())::bigint as id, 'Oslo' as city, n as customer, "
            f"'{origin}' as origin, 0 as seq from range({IDS // 2}) r(n)"
        )

        def effect(state: State) -> State:
            drawn = [row for row in rows_of(DeltaTable("lake").version()) if row.origin == origin]
            assert {row.id // 2 for row in drawn} == set(range(IDS // 2))
            return merged(state, drawn)

        return Operation([query, *MERGE], effect, plans_again=True)

    def restore(self) -> Operation:
        version, earlier = self.random.choice(list(self.lake.versions.items()))
        return Operation([f"restore 'lake' to version {version}"], lambda _: earlier)

    def delete(self) -> Operation:
        customer = self.random.randint(1, 3)
        words = [f"delete from 'lake' where customer = {customer}"]
        return Operation(words, lambda state: state.without(lambda row: row.customer == customer))

    def optimize(self) -> Operation:
        return Operation(["optimize 'lake'"])

    def foreign_merge(self) -> Operation:
        rows = self.changes(repeats=False)

        def merge() -> None:
            table = DeltaTable("lake")
            schema = pa.schema(table.schema().to_arrow())
            source = pa.Table.from_pylist([row._asdict() for row in rows], schema)
            (
                table.merge(source, "t.id = s.id and t.city = s.city", "s", "t")
                .when_matched_delete(f"s.origin = '{GONE}'")
                .when_matched_update_all()
                .when_not_matched_insert_all(f"s.origin <> '{GONE}'")
                .execute()
            )

        return Operation(merge, lambda state: merged(state, rows))


@pytest.mark.parametrize("steps_max", [2, slow(None)])
@pytest.mark.parametrize("seed", SEEDS)
def test_table_has_the_rows_of_sqlite_after_each_merge_and_restore(
    seed: int, steps_max: int | None, monkeypatch: pytest.MonkeyPatch, tmp_path: Path
) -> None:
    monkeypatch.chdir(tmp_path)
    random, lake = Random(seed), Lake()
    operations = Operations(random, lake)
    # A change may move its row to another partition of `customer`.
    partition = [["--partition-by=customer"], [], ["--partition-by=city"]][seed % 3]
    lake.run(operations.merge(*partition))

    for make in random.sample(operations.kinds, len(operations.kinds))[:steps_max]:
        lake.step(make, operations.kinds, random)
    lake.race(operations.load(), "version-write", operations.foreign_merge())
    lake.race(operations.load(), "commit-begin", operations.load())
    if not lake.faults:
        pytest.skip("kills and rivals, because the binary has no failpoints")


@pytest.mark.parametrize("seeds", search_runs([*range(8), 1_000_004], range(120)))
def test_table_has_the_newest_changes_whatever_people_do_between_runs(
    seeds: Sequence[int], tmp_path: Path
) -> None:
    counts: Counter[str] = Counter()
    faults = []
    for seed in seeds:
        shape, steps = draw(seed)
        try:
            Life(tmp_path / "life", shape, counts).run(steps)
        except Fault as fault:
            # Shrinking takes many lives, so only the first fault gets it.
            shrunk = steps if faults else shrink(tmp_path / "life", shape, steps)
            habits = " ".join(step.habit for step in shrunk)
            faults.append(f"VIVAT_FIRST_SEED={seed} VIVAT_SEEDS=1: {shape}, {habits}: {fault}")
    print(*(f"{count:6} {name}" for name, count in sorted(counts.items())), sep="\n")

    assert not faults, "\n".join(faults)
    assert counts["asked"] * 10 <= counts["commands"]
    if not CHOSEN_SEEDS:
        assert counts["older than its delete"] > 0
    if len(seeds) >= 100:
        assert [name for name in INGREDIENTS if not counts[name]] == []
