"""A seeded life of a Delta table that takes merges and restores. SQLite applies the same changes.

The key is `id` and `city`. SQLite has it as its primary key, so a table with SQLite's rows has
each key once. `pytest -m slow` runs all kinds of operations for each seed.
"""

from __future__ import annotations

import sqlite3
from collections.abc import Iterable
from contextlib import closing
from itertools import count, product
from pathlib import Path
from random import Random

import pyarrow as pa
import pytest
from deltalake import DeltaTable
from lake_model import CITIES, INTO_LAKE, SEEDS, Lake, Operation, Row, State, in_order, rows_of
from slow_cases import slow

IDS = 12
# The origin of a change that deletes its key.
GONE = "gone"
MERGE = [*INTO_LAKE, "--merge-on=id,city", f"--delete-where=origin = '{GONE}'"]
COLUMNS = "id,city,customer,origin,seq"


def merged(state: State, changes: Iterable[Row], *, by_seq: bool = False) -> State:
    """Applies changes one by one. A delete stays as a row until the end, to hold off older ones."""
    upsert = (
        "insert into t values (?, ?, ?, ?, ?, ?) on conflict (id, city) do update "
        "set customer = excluded.customer, origin = excluded.origin, seq = excluded.seq"
    )
    with closing(sqlite3.connect(":memory:")) as database:
        database.execute(f"create table t({', '.join(Row._fields)}, primary key (id, city))")
        database.executemany("insert into t values (?, ?, ?, ?, ?, ?)", state.rows)
        database.executemany(f"{upsert} where excluded.seq >= seq" if by_seq else upsert, changes)
        rows = database.execute("select * from t where origin <> ?", [GONE])
        return state._replace(rows=in_order(map(Row._make, rows)))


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
