"""A search over feeds of changes. The judge replays their texts, and deltalake reads the table.

A job may refuse a feed. The search then does what the message advises, and must still get the rows
of the replay. VIVAT_SEEDS and VIVAT_FIRST_SEED choose the seeds, and `pytest -s` shows the counts.
"""

from __future__ import annotations

import shutil
import subprocess
from collections import Counter
from collections.abc import Callable, Iterator, Sequence
from datetime import datetime
from decimal import Decimal
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Any

import feeds
import pyarrow as pa
import pytest
from deltalake import DeltaTable, QueryBuilder, write_deltalake
from feeds import Change, Feed
from lake_model import DEADLINE_SECONDS, INTO_LAKE
from seeds import search_runs

from vivat._client.command import binary

# These have found faults.
GATE_SEEDS = [129, 275, 365, 700110]
# Together they have every ingredient.
COVERING_SEEDS = [*GATE_SEEDS, 1, 3, 5, 7, 14, 38, 81, 106, 121, 188, 327]
REFUSALS_MAX = 5
SHRINKING_TRIES_MAX = 60
REMARKS = ["joined-keys", "text-key", "text-order"]
# A long run must meet each of these.
OUTCOMES = [
    "key has a guessed type",
    "key is text",
    *(f"remark: {code}" for code in REMARKS),
    "advice: correct the input",
    "advice: load anew",
    "advice: parse dates",
    "advice: skip bad records",
]
LONG_RUN_SEEDS = 500

Rows = dict[object, Change]


class Fault(Exception):
    def __init__(self, kind: str, detail: object) -> None:
        super().__init__(f"{kind}: {detail}")
        self.kind = kind


def replay(
    rows: Rows,
    changes: list[Change],
    key_of: Callable[[Change], object],
    age_of: Callable[[Change], Any],
) -> Rows:
    """Applies the changes of one run. A delete holds off older changes only within that run."""
    rows = dict(rows)
    for change in changes:
        known = rows.get(key_of(change))
        if known is None or age_of(change) >= age_of(known):
            rows[key_of(change)] = change
    return {key: row for key, row in rows.items() if not row.deletes}


def comparable(value: object, data_type: pa.DataType) -> object:
    """Returns the value of a text, or of a table's key, as a column of this type holds it."""
    if pa.types.is_floating(data_type):
        return float(value)  # type: ignore[arg-type]
    if isinstance(value, datetime):
        return value.replace(tzinfo=None)
    if pa.types.is_date(data_type):
        return datetime.fromisoformat(str(value))
    return Decimal(value) if isinstance(value, int) else value


class Mirror:
    """Loads a feed into a table, as a user would who reads the messages."""

    def __init__(self, feed: Feed, folder: Path, counts: Counter[str]) -> None:
        self.feed = feed
        self.folder = folder
        self.counts = counts
        self.lines: list[str] = []
        self.files: list[list[Change]] = []
        self.loaded = 0
        self.rows: Rows = {feed.stored_key(row): row for row in feed.first_rows}
        self.flags: list[str] = []
        self.key_is_text = False
        self.parses_dates = False
        (folder / "feed").mkdir()
        if feed.first_rows:
            self.create_table()

    def create_table(self) -> None:
        feed, rows = self.feed, self.feed.first_rows
        columns: dict[str, Any] = {
            "k": [feed.stored_key(row) for row in rows],
            "note": pa.array([row.note and row.note.text for row in rows], pa.string()),
        }
        for position, name in enumerate(feed.version_names()):
            versions = [feed.versions(row)[position] for row in rows]
            columns[name] = [float(one.text) if one.is_bare else one.text for one in versions]
        write_deltalake(self.folder / "lake", pa.table(columns))

    def has_extra(self) -> bool:
        return any(change.extra for file in self.files for change in file)

    def write_files(self) -> None:
        suffix = "csv" if self.feed.chosen["layout"] == "csv" else "json"
        for number in range(self.loaded, len(self.files)):
            text = feeds.file_text(self.feed, self.files[number], has_extra=self.has_extra())
            (self.folder / f"feed/{number:03}.{suffix}").write_text(text)
            self.lines.append(f"feed/{number:03}.{suffix} ends with:\n{text[-1_500:]}")

    def vivat(self, *words: str) -> tuple[int, str]:
        self.lines.append(f"vivat sql {words}")
        ended = subprocess.run(
            [binary(), "sql", *words, *INTO_LAKE, "--merge-on=k", "-o=json"],
            cwd=self.folder,
            capture_output=True,
            text=True,
            timeout=DEADLINE_SECONDS,
        )
        return ended.returncode, ended.stdout + ended.stderr

    def load(self) -> str:
        """Runs the load until it succeeds, and returns what it has said."""
        for _ in range(REFUSALS_MAX):
            self.write_files()
            query = feeds.query(
                self.feed,
                has_extra=self.has_extra(),
                key_is_text=self.key_is_text,
                parses_dates=self.parses_dates,
            )
            flags = [f"--newest-by={','.join(self.feed.version_names())}", *self.flags]
            flags += ["--table=feed=feed", "--only-new=feed", "--delete-where=op = 'D'"]
            flags += ["--add-columns"] * self.has_extra()
            flags += ["--split-size=4KiB"] * ("large file" in self.feed.extras)
            code, said = self.vivat(query, *flags)
            if code == 0:
                return said
            self.counts[f"advice: {self.follow(said)}"] += 1
        raise Fault("the advice does not help", said)

    def follow(self, message: str) -> str:
        """Does what a message advises, and returns the name of that."""
        if "add --skip-bad-records" in message:
            self.flags.append("--skip-bad-records=1")
            return "skip bad records"
        if "--newest-by" in message and "correct the input" in message:
            new = self.files[self.loaded :]
            self.files[self.loaded :] = [[one for one in file if not one.has_nan] for file in new]
            return "correct the input"
        if "strptime(v, " in message and self.feed.chosen["version"] in feeds.PATTERNS:
            self.parse_dates()
            return "parse dates"
        if "column `k`" in message and "a key that becomes text needs a new table" in message:
            shutil.rmtree(self.folder / "lake")
            self.rows, self.loaded, self.key_is_text = {}, 0, True
            return "load anew"
        raise Fault("a refusal has no advice to follow", message)

    def parse_dates(self) -> None:
        self.parses_dates = True
        if (self.folder / "lake/_delta_log/00000000000000000000.json").exists():
            pattern = feeds.PATTERNS[self.feed.chosen["version"]]
            code, said = self.vivat(f"select * replace (strptime(v, '{pattern}') as v) from 'lake'")
            if code != 0:
                raise Fault("the advice fails", said)

    def run(self, files: list[list[Change]]) -> None:
        self.files += files
        said = self.load()
        self.counts.update(f"remark: {code}" for code in REMARKS if f'"{code}"' in said)
        changes = [change for file in self.files[self.loaded :] for change in file]
        if not (self.folder / "lake/_delta_log/00000000000000000000.json").exists():
            # Without a row, a load creates no table, and leaves its files for the next.
            if replay({}, changes, self.feed.stored_key, lambda change: change.line):
                raise Fault("there is no table", said)
            return

        query = QueryBuilder().register("t", DeltaTable(self.folder / "lake"))
        self.check(pa.table(query.execute("select * from t").read_all()), changes, said)
        self.loaded = len(self.files)

    def check(self, table: pa.Table, changes: list[Change], said: str) -> None:
        key_type = table.schema.field("k").type
        is_text = "string" in str(key_type)
        self.counts["key is text" if is_text else "key has a guessed type"] += 1

        def key_of(change: Change) -> object:
            if is_text:
                return self.feed.stored_key(change)
            if self.feed.chosen["key"] == "days":
                return comparable(change.key.text[:10], pa.date32())
            return comparable(change.key.value, key_type)

        spellings = {(key_of(one), one.key.text) for one in [*self.rows.values(), *changes]}
        if len(spellings) > len({key for key, _ in spellings}):
            if self.loaded == 0:
                raise Fault("a guess has joined two keys", sorted(map(str, spellings))[:20])
            if '"joined-keys"' not in said:
                raise Fault("the table's type has joined two keys silently", said)

        self.rows = self.expected_rows(table, changes, key_of, said)
        wanted = Counter(
            (key, row.note and row.note.text, row.extra) for key, row in self.rows.items()
        )
        found = Counter(
            (row["k"] if is_text else comparable(row["k"], key_type), row["note"], row.get("extra"))
            for row in table.to_pylist()
        )
        if found != wanted:
            lacking, surplus = list(wanted - found)[:5], list(found - wanted)[:5]
            raise Fault("the rows differ", f"the table lacks {lacking}, and has {surplus}")

    def expected_rows(
        self, table: pa.Table, changes: list[Change], key_of: Callable[[Change], object], said: str
    ) -> Rows:
        newest = replay(self.rows, changes, key_of, lambda change: change.line)
        has_texts = "string" in str(table.schema.field("v").type)
        if self.feed.chosen["version"] != "strings of digits" or not has_texts:
            return newest
        # The manual promises the order of texts for these.
        greatest = replay(self.rows, changes, key_of, lambda one: self.feed.versions(one)[0].text)
        if greatest != newest and '"text-order"' not in said:
            raise Fault("an older change has won silently", said)
        return greatest


def find_fault(feed: Feed, counts: Counter[str]) -> tuple[Fault, list[str]] | None:
    with TemporaryDirectory() as folder:
        mirror = Mirror(feed, Path(folder), counts)
        try:
            for files in feed.runs:
                mirror.run(files)
        except Fault as fault:
            return fault, mirror.lines
    return None


def smaller(feed: Feed) -> Iterator[Feed]:
    """Yields the feed without one of its extras, first rows, or some changes of a file."""
    for name in sorted(feed.extras):
        yield feed._replace(extras=feed.extras - {name})
    for number, files in enumerate(feed.runs):
        for position, file in enumerate(files):
            step = max(len(file) // 4, 1)
            for start in range(0, len(file), step):
                rest = [*files[:position], file[:start] + file[start + step :]]
                rest = [one for one in rest + files[position + 1 :] if one]
                runs = [*feed.runs[:number], rest, *feed.runs[number + 1 :]]
                yield feed._replace(runs=[run for run in runs if run])
    for row in feed.first_rows[1:]:
        yield feed._replace(first_rows=[other for other in feed.first_rows if other != row])


def shrink(feed: Feed, found: tuple[Fault, list[str]]) -> str:
    """Returns the files and lines of a small feed with the same kind of fault."""
    candidates = smaller(feed)
    for _ in range(SHRINKING_TRIES_MAX):
        if (candidate := next(candidates, None)) is None:
            break
        again = find_fault(candidate, Counter())
        if again and again[0].kind == found[0].kind:
            found, candidates = again, smaller(candidate)
    return "\n".join([*found[1], str(found[0])])


@pytest.mark.parametrize("seeds", search_runs(GATE_SEEDS, COVERING_SEEDS))
def test_table_has_the_rows_of_a_replay_of_the_texts(seeds: Sequence[int]) -> None:
    counts: Counter[str] = Counter()
    for seed in seeds:
        feed = feeds.draw(seed)
        counts.update(feed.ingredients())
        if found := find_fault(feed, counts):
            again = f"VIVAT_FIRST_SEED={seed} VIVAT_SEEDS=1 pytest tests/{Path(__file__).name}"
            pytest.fail(f"{shrink(feed, found)}\nagain: {again}", pytrace=False)
    print(*(f"{count:6} {name}" for name, count in sorted(counts.items())), sep="\n")
    if len(seeds) >= LONG_RUN_SEEDS:
        assert [name for name in [*OUTCOMES, *feeds.all_ingredients()] if not counts[name]] == []


def test_covering_seeds_have_every_ingredient() -> None:
    met = set().union(*(feeds.draw(seed).ingredients() for seed in COVERING_SEEDS))
    assert met == feeds.all_ingredients()
