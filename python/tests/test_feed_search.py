"""A search over feeds of changes. The judge replays their texts, and deltalake reads the table.

A job may refuse a feed. The search then does what the message advises, and must still get the rows
of the replay. VIVAT_SEEDS and VIVAT_FIRST_SEED choose the seeds, and `pytest -s` shows the counts.
"""

from __future__ import annotations

import re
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
GATE_SEEDS = [6031, 6039, 6057, 6086, 6310, 1_000_094]
# Together they have every ingredient.
COVERING_SEEDS = [*GATE_SEEDS, 2, 3, 8, 17, 24, 30, 36, 109, 320]
REFUSALS_MAX = 5
SHRINKING_TRIES_MAX = 60
# A long run must meet each of these.
OUTCOMES = [
    "key has a guessed type",
    "key is text",
    "advice: add the field",
    "advice: change the type",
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


def replay(changes: list[Change], key_of: Callable[[Change], object]) -> Rows:
    """Returns the newest change of each key, unless that deletes it."""
    rows: Rows = {}
    for change in changes:
        known = rows.get(key_of(change))
        if known is None or change.line >= known.line:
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


def code_of(text: str) -> str:
    """Returns what tells two keys apart, even if they are equal as numbers."""
    if re.fullmatch(r"[-+\d.e]+", text) and not re.match(r"\d{4}-", text):
        return text.removesuffix(".0").replace("e3", "000")
    return ""


class Mirror:
    """Loads a feed into a table, as a user would who reads the messages."""

    def __init__(self, feed: Feed, folder: Path, counts: Counter[str]) -> None:
        self.feed = feed
        self.folder = folder
        self.counts = counts
        self.lines: list[str] = []
        self.files: list[list[Change]] = []
        self.loaded = 0
        self.first_rows = feed.first_rows
        self.flags: list[str] = []
        self.key_is_text = False
        self.parses_dates = False
        self.confirms = False
        (folder / "feed").mkdir()
        if feed.first_rows:
            self.create_table()

    def create_table(self) -> None:
        feed, rows = self.feed, self.feed.first_rows
        columns: dict[str, Any] = {
            "k": [feed.stored_key(row) for row in rows],
            "note": pa.array([row.note and row.note.text for row in rows], pa.string()),
        }
        if "zip codes" in feed.extras:
            columns["zip"] = pa.array([row.zip and int(row.zip.text) for row in rows], pa.int64())
        for position, name in enumerate(feed.version_names()):
            versions = [feed.versions(row)[position] for row in rows]
            columns[name] = [float(one.text) if one.is_bare else one.text for one in versions]
        write_deltalake(self.folder / "lake", pa.table(columns))

    def has_extra(self) -> bool:
        return any(change.extra for file in self.files for change in file)

    def table(self) -> pa.Table | None:
        if not (self.folder / "lake/_delta_log/00000000000000000000.json").exists():
            return None
        query = QueryBuilder().register("t", DeltaTable(self.folder / "lake"))
        return pa.table(query.execute("select * from t").read_all())

    def version(self) -> list[Path]:
        return sorted(self.folder.glob("lake/_delta_log/*.json"))

    def add_field(self, number: int) -> None:
        self.files[number] = [one._replace(omits_note=False) for one in self.files[number]]

    def write_files(self) -> None:
        # The first rows must show all fields.
        if all(one.deletes for file in self.files[: self.loaded] for one in file):
            for number in range(len(self.files)):
                self.add_field(number)
        suffix = "csv" if self.feed.chosen["layout"] == "csv" else "json"
        for number in range(self.loaded, len(self.files)):
            text = feeds.file_text(self.feed, self.files[number], has_extra=self.has_extra())
            (self.folder / f"feed/{number:03}.{suffix}").write_text(text)
            self.lines.append(f"feed/{number:03}.{suffix} ends with:\n{text[-1_500:]}")

    def vivat(self, *words: str) -> tuple[int, str]:
        self.lines.append(f"vivat sql {words}")
        ended = subprocess.run(
            [binary(), "sql", *words, *INTO_LAKE, "-o=json"],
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
            flags += ["--yes"] * self.confirms
            flags += ["--add-columns"] * self.has_extra()
            flags += ["--split-size=4KiB"] * ("large file" in self.feed.extras)
            before = self.version()
            code, said = self.vivat(query, "--merge-on=k", *flags)
            if code == 0:
                self.confirms = False
                return said
            if self.version() != before:
                raise Fault("a refusal has changed the table", said)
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
        if "if such changes are the newer ones, add --yes" in message:
            self.leave_out_late_changes()
            self.confirms = True
            return "confirm the order"
        if "`strptime(v, " in message and self.feed.chosen["version"] in feeds.PATTERNS:
            self.parse_dates()
            return "parse dates"
        if lacking := re.search(r"(\d{3})\.(\w+): .* `(after\.)?note`.* correct the file", message):
            number = int(lacking[1])
            if lacking[2] == "json" and all(one.deletes for one in self.files[number]):
                raise Fault("a file of deletes is refused", message)
            self.add_field(number)
            return "add the field"
        if "column `zip`" in message and "--overwrite --overwrite-schema" in message:
            query = "select * replace (cast(zip as text) as zip) from 'lake'"
            self.follow_with(query, "--overwrite", "--overwrite-schema")
            return "change the type"
        if re.search("(column|the key) `k`.* a new table", message):
            shutil.rmtree(self.folder / "lake")
            self.first_rows, self.loaded, self.key_is_text = [], 0, True
            return "load anew"
        raise Fault("a refusal has no advice to follow", message)

    def leave_out_late_changes(self) -> None:
        deletes = [one for file in self.files[: self.loaded] for one in file if one.deletes]

        def is_late(change: Change) -> bool:
            return any(
                one.key.value == change.key.value and one.line > change.line for one in deletes
            )

        new = self.files[self.loaded :]
        self.files[self.loaded :] = [[one for one in file if not is_late(one)] for file in new]

    def follow_with(self, *words: str) -> None:
        code, said = self.vivat(*words)
        if code != 0:
            raise Fault("the advice fails", said)

    def parse_dates(self) -> None:
        self.parses_dates = True
        if self.version():
            pattern = feeds.PATTERNS[self.feed.chosen["version"]]
            query = f"select * replace (strptime(v, '{pattern}') as v) from 'lake'"
            self.follow_with(query, "--merge-on=k")

    def run(self, files: list[list[Change]]) -> None:
        self.files += files
        self.counts["runs"] += 1
        said = self.load()
        changes = [*self.first_rows, *(change for file in self.files for change in file)]
        if (table := self.table()) is None:
            # Without a row, a load creates no table, and leaves its files for the next.
            if replay(changes, self.feed.stored_key):
                raise Fault("there is no table", said)
            return

        self.check(table, changes)
        self.loaded = len(self.files)
        if "same line again" in self.feed.extras:
            before = self.version()
            said = self.load()
            if self.version() != before:
                raise Fault("the same line has changed the table", said)

    def check(self, table: pa.Table, changes: list[Change]) -> None:
        key_type = table.schema.field("k").type
        is_text = "string" in str(key_type)
        self.counts["key is text" if is_text else "key has a guessed type"] += 1

        def key_of(change: Change) -> object:
            if is_text:
                return self.feed.stored_key(change)
            if self.feed.chosen["key"] == "days":
                return comparable(change.key.text[:10], pa.date32())
            return comparable(change.key.value, key_type)

        # A table with a type makes one key of `7` and `7.0`, and of two ways to write a time.
        spell = str if self.loaded == 0 else code_of
        spellings = {(key_of(one), spell(one.key.text)) for one in changes}
        if len(spellings) > len({key for key, _ in spellings}):
            raise Fault("a type has joined two keys", sorted(map(str, spellings))[:20])
        if not is_text and any(re.match(r"\+|0\d+$", one.key.text) for one in changes):
            raise Fault("a type has changed a key", key_type)

        wanted = Counter(
            (key, row.note and row.note.text, row.extra, row.zip and row.zip.text)
            for key, row in replay(changes, key_of).items()
        )
        found = Counter(
            (
                row["k"] if is_text else comparable(row["k"], key_type),
                row["note"],
                row.get("extra"),
                row.get("zip") and str(row["zip"]),
            )
            for row in table.to_pylist()
        )
        if found != wanted:
            lacking, surplus = list(wanted - found)[:5], list(found - wanted)[:5]
            raise Fault("the rows differ", f"the table lacks {lacking}, and has {surplus}")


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
