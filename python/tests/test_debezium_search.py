"""A search over what Debezium sends for PostgreSQL. It runs the command of the guide.

The judge is a model of the database, and deltalake reads the table. VIVAT_SEEDS and
VIVAT_FIRST_SEED choose the seeds, and `pytest -s` shows the counts.
"""

from __future__ import annotations

import base64
import json
import re
import subprocess
from collections import Counter
from collections.abc import Sequence
from pathlib import Path
from random import Random
from tempfile import TemporaryDirectory
from typing import Any, NamedTuple

import pyarrow as pa
import pytest
from deltalake import DeltaTable, QueryBuilder
from lake_model import DEADLINE_SECONDS
from seeds import search_runs

import vivat
from vivat._client.command import binary

GUIDE = Path(__file__).parents[2] / "docs/guide/mirror.md"
# These have found faults.
GATE_SEEDS = [5000, 5008, 5010, 5034]
COVERING_SEEDS = range(20)
LONG_RUN_SEEDS = 500
KEYS = 4
PLACEHOLDER = "__debezium_unavailable_value"
# For each type of the long column: its value with the number n, and its placeholder.
LONG_TYPES: dict[str, tuple[Any, Any]] = {
    "text": (lambda n: f"long {n}", PLACEHOLDER),
    "bytea": (lambda n: f"QUJD{n:04}", base64.b64encode(PLACEHOLDER.encode()).decode()),
    "text[]": (lambda n: ["long", f"item {n}"], [PLACEHOLDER]),
    "int[]": (lambda n: [n, n], list(PLACEHOLDER.encode())),
    "uuid[]": (
        lambda n: [f"00000000-0000-4000-8000-{n:012}"],
        ["b68a35a7-17ad-35b3-af2a-ae46edb4545a"],
    ),
    "hstore": (lambda n: json.dumps({"n": str(n)}), json.dumps({PLACEHOLDER: PLACEHOLDER})),
}
STEPS = [
    "unchanged long value",
    "second snapshot",
    "incremental snapshot",
    "rewind",
    "first snapshot again",
    "late file",
    "same line again",
    "copied file",
]

Message = dict[str, Any]


class Scenario(NamedTuple):
    long_type: str
    has_open_transactions: bool
    # Each has a seed of its own, so that the others stay when one is dropped.
    steps: list[tuple[str, int]]


def draw(seed: int) -> Scenario:
    random = Random(seed)
    names = ["change", "change", "run", *(name for name in STEPS if random.random() < 0.3)]
    steps = [(random.choice(names), random.getrandbits(32)) for _ in range(random.randint(3, 12))]
    return Scenario(random.choice(list(LONG_TYPES)), random.random() < 0.5, steps)


class Database:
    """A table of PostgreSQL, and the topic of its connector. Row 0 never changes."""

    def __init__(self, scenario: Scenario) -> None:
        self.long_value, self.placeholder = LONG_TYPES[scenario.long_type]
        self.has_open_transactions = scenario.has_open_transactions
        self.has_full_identity = False
        self.lsn = 90
        self.rows = {key: self.new_row(key) for key in range(KEYS)}
        self.topic: list[Message] = []

    def next_lsn(self) -> int:
        self.lsn += 3
        return self.lsn

    def new_row(self, key: int) -> Message:
        number = self.next_lsn()
        return {"id": key, "city": f"city {number}", "note": self.long_value(number)}

    def send(self, op: str, lsn: int | None, after: Message | None, key: int) -> None:
        before = {"id": key, "city": None, "note": None} if op == "d" else None
        self.topic.append({"before": before, "after": after, "source": {"lsn": lsn}, "op": op})

    def change(self, random: Random, lsn: int, *, keeps_long_value: bool = False) -> None:
        key = random.randrange(1, KEYS + 1)
        old, new = self.rows.get(key), self.new_row(key)
        if old and keeps_long_value:
            self.rows[key] = new | {"note": old["note"]}
            note = old["note"] if self.has_full_identity else self.placeholder
            self.send("u", lsn, new | {"note": note}, key)
        elif old and random.random() < 0.3:
            del self.rows[key]
            self.send("d", lsn, None, key)
        else:
            self.rows[key] = new
            self.send("u" if old else "c", lsn, new, key)

    def snapshot(self, random: Random, *, is_incremental: bool = False) -> None:
        """An open transaction has written its changes before the snapshot, and commits after it."""
        written = [self.next_lsn() for _ in range(2 * self.has_open_transactions)]
        lsn = None if is_incremental else self.next_lsn()
        for key, row in self.rows.items():
            self.send("r", lsn, row, key)
        for position in written:
            self.change(random, position)

    def update_unseen(self, random: Random) -> None:
        """Changes a row while the connector has no slot."""
        key = random.randrange(1, KEYS + 1)
        self.rows[key] = self.new_row(key)

    def send_rows_again(self) -> None:
        self.has_full_identity = True
        for key, row in self.rows.items():
            self.send("u", self.next_lsn(), row, key)


class Mirror:
    """Saves the topic in files, and does what the guide and the messages say."""

    def __init__(self, scenario: Scenario, folder: Path, counts: Counter[str]) -> None:
        self.database = Database(scenario)
        self.folder = folder
        self.counts = counts
        self.files = 0
        self.saved = 0
        self.late: list[Message] = []
        (folder / "topic").mkdir()
        self.database.snapshot(Random(0))
        self.save()

    def write(self, messages: list[Message]) -> None:
        lines = [json.dumps(one) + "\n" + "null\n" * (one["op"] == "d") for one in messages]
        if lines:
            (self.folder / f"topic/{self.files:03}.json").write_text("".join(lines))
            self.files += 1

    def save(self) -> None:
        self.write(self.database.topic[self.saved :])
        self.saved = len(self.database.topic)

    def save_all(self) -> None:
        self.save()
        self.write(self.late)
        self.late = []

    def step(self, name: str, random: Random) -> None:
        database = self.database
        if name in ("change", "unchanged long value"):
            database.change(random, database.next_lsn(), keeps_long_value=name != "change")
        elif name in ("second snapshot", "incremental snapshot"):
            self.save_all()
            database.update_unseen(random)
            database.snapshot(random, is_incremental=name == "incremental snapshot")
            self.save()
        elif name == "rewind":
            self.save_all()
            self.saved = random.randrange(self.saved)
        elif name == "first snapshot again":
            self.write(database.topic[:KEYS])
        elif name == "copied file":
            self.run()
            original = self.folder / f"topic/{random.randrange(self.files):03}.json"
            original.with_stem(f"{original.stem}-copy").write_bytes(original.read_bytes())
        elif name == "late file":
            self.save()
            database.change(random, database.next_lsn())
            self.late.append(database.topic[-1])
            self.saved += 1
        else:
            for _ in range(1 + (name == "same line again")):
                self.run()

    def command(self) -> subprocess.CompletedProcess[str]:
        [function] = re.findall(r"^debezium\(\) \{.*?^\}", GUIDE.read_text(), re.M | re.S)
        script = f'vivat() {{ "$0" "$@"; }}\n{function}\ndebezium'
        return subprocess.run(
            ["bash", "-c", script, binary()],
            cwd=self.folder,
            capture_output=True,
            text=True,
            timeout=DEADLINE_SECONDS,
        )

    def rows(self) -> list[Message]:
        if not (self.folder / "lake/debezium/_delta_log/00000000000000000000.json").exists():
            return []
        query = QueryBuilder().register("t", DeltaTable(self.folder / "lake/debezium"))
        rows = query.execute("select id, city, note from t order by id").read_all()
        return list(pa.table(rows).to_pylist())

    def run(self) -> None:
        self.save()
        self.counts["runs"] += 1
        before, ended = self.rows(), self.command()
        if "replica identity full" in ended.stderr:
            self.counts["advice: replica identity full"] += 1
            assert self.rows() == before, "a refusal has changed the table"
            self.database.send_rows_again()
            self.save_all()
            ended = self.command()
        assert ended.returncode == 0, f"the run fails: {ended.stderr}"

        found = self.rows()
        notes = [row["note"] for row in found]
        assert self.database.placeholder not in notes, "the table has a placeholder"
        wanted = [row for _, row in sorted(self.database.rows.items())]
        assert self.late or found == wanted, f"the rows differ: {found} for {wanted}"


def find_fault(scenario: Scenario, counts: Counter[str]) -> str | None:
    with TemporaryDirectory() as folder:
        mirror = Mirror(scenario, Path(folder), counts)
        try:
            for name, seed in scenario.steps:
                counts[name] += 1
                mirror.step(name, Random(seed))
            mirror.save_all()
            mirror.run()
        except AssertionError as fault:
            files = sorted(Path(folder, "topic").iterdir())
            return "".join([f"{fault}\n", *(f"{file.name}:\n{file.read_text()}" for file in files)])
    return None


def shrink(scenario: Scenario, fault: str) -> str:
    for step in list(scenario.steps):
        smaller = scenario._replace(steps=[other for other in scenario.steps if other != step])
        if again := find_fault(smaller, Counter()):
            scenario, fault = smaller, again
    return f"{fault}{scenario}"


@pytest.mark.parametrize("seeds", search_runs(GATE_SEEDS, COVERING_SEEDS))
def test_mirror_has_the_rows_of_the_database(seeds: Sequence[int]) -> None:
    counts: Counter[str] = Counter()
    for seed in seeds:
        scenario = draw(seed)
        counts[scenario.long_type] += 1
        if fault := find_fault(scenario, counts):
            again = f"VIVAT_FIRST_SEED={seed} VIVAT_SEEDS=1 pytest tests/{Path(__file__).name}"
            pytest.fail(f"{shrink(scenario, fault)}\nagain: {again}", pytrace=False)
    print(*(f"{count:6} {name}" for name, count in sorted(counts.items())), sep="\n")
    if len(seeds) >= LONG_RUN_SEEDS:
        assert counts["advice: replica identity full"] > 0


def test_covering_seeds_have_every_ingredient() -> None:
    scenarios = [draw(seed) for seed in COVERING_SEEDS]
    assert {name for one in scenarios for name, _ in one.steps} >= set(STEPS)
    assert {one.long_type for one in scenarios} == set(LONG_TYPES)


def test_database_may_have_a_column_called_op(tmp_path: Path) -> None:
    query = "select after.*, source.lsn::bigint as _lsn, op as _op from feed"
    table = tmp_path / "lake"
    for op, lsn, own in [("r", 100, "add"), ("u", 90, "r")]:
        feed = tmp_path / f"{lsn}.json"
        message = {"after": {"id": 1, "op": own}, "source": {"lsn": lsn}, "op": op}
        feed.write_text(json.dumps(message) + "\n")
        vivat.write_sql(
            query, table, "delta", tables={"feed": feed}, merge_on=["id"], newest_by="_lsn"
        )
    assert vivat.sql(f"select op from '{table}'").records() == [{"op": "r"}]
