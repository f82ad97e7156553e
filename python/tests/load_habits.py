"""What people do between loads, and a user who follows the advice of an error.

The model knows what each file really is. A load must give the right rows, or fail without a change
and with advice that leads to them. Remarks count for nothing.
"""

from __future__ import annotations

import bz2
import gzip
import lzma
import os
import re
import shlex
import shutil
import subprocess
import time
from collections import Counter
from collections.abc import Callable
from dataclasses import dataclass, replace
from itertools import count
from pathlib import Path
from random import Random

import pyarrow as pa
from deltalake import DeltaTable, QueryBuilder, write_deltalake
from lake_model import DEADLINE_SECONDS, INTO_LAKE

from vivat._client.command import binary

# The number of a row, and that of the batch which it came with.
Record = tuple[int, int]
Codec = Callable[[bytes], bytes]
PACKERS: dict[str, Codec] = {
    "": bytes,
    ".gz": gzip.compress,
    ".bz2": bz2.compress,
    ".xz": lambda data: lzma.compress(data, preset=0),
}
INPUT = Path("in")
QUESTIONS = {
    "changed file": "has changed|another version of",
    "half copied": "half copied",
    "equal file": "the same content as|the time and the checksum of",
    "unknown rows": "no list of the files",
    "overwritten": "another tool has overwritten",
    "overwritten file": "overwritten from other files",
    "gone files": "--overwrite would lose",
    "reload adds rows": "then add --yes",
}
ERRORS_MAX = 12


@dataclass(eq=False)
class Delivery:
    """The rows of one file, whatever its names and copies are."""

    name: str
    rows: list[Record]
    # It is edited in place, or rotated, so nobody renames it.
    keeps_name: bool = False
    is_log: bool = False
    has_equal: bool = False
    # How many bytes have arrived, if not all.
    cut_bytes: int | None = None


@dataclass(frozen=True)
class Contents:
    """What one version of the table has."""

    loaded: dict[Delivery, list[Record]]
    others: list[Record]
    # Another tool has written its rows, so to Vivat they are like the others.
    foreign: Delivery | None = None

    def rows(self) -> list[Record]:
        return sorted([*self.others, *(row for rows in self.loaded.values() for row in rows)])


def arrow_of(rows: list[Record]) -> pa.Table:
    schema = pa.schema([("id", pa.int64()), ("batch", pa.int64())])
    return pa.Table.from_pylist([{"id": row[0], "batch": row[1]} for row in rows], schema)


def without_compression(name: str) -> str:
    return re.sub(r"\.(gz|bz2|xz)$", "", name)


class Project:
    """A folder with the input `in` and the table `lake`. It is the working directory."""

    def __init__(self, random: Random, reached: Counter[str]) -> None:
        self.random = random
        self.reached = reached
        self.numbers = count(1)
        # Each write gets another time, so that a seed does not depend on the kernel's tick.
        self.times_ns = count(time.time_ns() - 300 * 10**9, 1_000_001)
        self.format = random.choice(["csv", "jsonl"])
        self.files: dict[str, Delivery] = {}
        self.contents = Contents({}, [])
        self.versions: dict[int, Contents] = {}
        self.said = ""
        INPUT.mkdir()

    def new_rows(self) -> list[Record]:
        batch = next(self.numbers)
        return [(next(self.numbers), batch) for _ in range(self.random.randint(2, 4))]

    def text(self, rows: list[Record]) -> bytes:
        if self.format == "csv":
            return ("id,batch\n" + "".join(f"{row[0]},{row[1]}\n" for row in rows)).encode()
        return "".join(f'{{"id":{row[0]},"batch":{row[1]}}}\n' for row in rows).encode()

    def whole_rows(self, delivery: Delivery) -> list[Record]:
        if delivery.cut_bytes is None:
            return delivery.rows
        return delivery.rows[: self.text(delivery.rows)[: delivery.cut_bytes].count(b"}")]

    def touch(self, path: Path | str, time_ns: int | None = None) -> None:
        time_ns = time_ns or next(self.times_ns)
        os.utime(path, ns=(time_ns, time_ns))

    def write(self, name: str, delivery: Delivery, time_ns: int | None = None) -> None:
        pack = PACKERS[name.removeprefix(without_compression(name))]
        (INPUT / name).write_bytes(pack(self.text(delivery.rows)[: delivery.cut_bytes]))
        self.touch(INPUT / name, time_ns)
        self.files[name] = delivery

    def remove(self, name: str) -> None:
        (INPUT / name).unlink()
        del self.files[name]

    def move(self, old: str, new: str) -> None:
        (INPUT / old).rename(INPUT / new)
        self.files[new] = self.files.pop(old)

    def is_loaded(self, delivery: Delivery) -> bool:
        return self.contents.loaded.get(delivery) == delivery.rows

    def run(self, *words: str) -> bool:
        """Returns whether a command has succeeded. If not, it must have changed nothing."""
        print("vivat sql", shlex.join(words))
        line = [binary(), "sql", "--quiet", *words]
        ended = subprocess.run(line, capture_output=True, text=True, timeout=DEADLINE_SECONDS)
        self.said = ended.stderr
        self.reached["(commands)"] += 1
        if ended.returncode != 0:
            print(self.said)
            before = max(self.versions, default=None)
            self.check(self.contents)
            assert max(self.versions, default=None) == before, "a failure has added a version"
        return ended.returncode == 0

    def check(self, contents: Contents) -> None:
        self.contents = contents
        if not DeltaTable.is_deltatable("lake"):
            assert not contents.rows(), "the table is missing"
            return
        table = DeltaTable("lake")
        found = QueryBuilder().register("t", table).execute("select id, batch from t").read_all()
        rows = Counter((row["id"], row["batch"]) for row in pa.table(found).to_pylist())
        right = Counter(contents.rows())
        assert not rows - right, "rows are doubled, or should be gone"
        assert not right - rows, "rows are lost"
        self.versions[table.version()] = contents

    def add(self, deliveries: list[Delivery]) -> Contents:
        loaded = {delivery: self.whole_rows(delivery) for delivery in deliveries}
        return replace(self.contents, loaded=self.contents.loaded | loaded)

    def drop_copies(self, overwrites: bool) -> None:
        """No program can tell a copy of a file that was never loaded from a second delivery."""
        stems: dict[Delivery, str] = {}
        for name, delivery in list(self.files.items()):
            is_copy = stems.setdefault(delivery, without_compression(name)) != (
                without_compression(name)
            )
            if is_copy and (overwrites or delivery not in self.contents.loaded):
                self.remove(name)

    def load(self, pattern: str = "*", mode: str = "--append") -> list[str]:
        """Loads until that succeeds, and returns what the errors have asked."""
        asked: list[str] = []
        flags = [mode]
        while len(asked) < ERRORS_MAX:
            overwrites = "--overwrite" in flags
            self.drop_copies(overwrites)
            if overwrites:
                pattern = "*"
                self.complete_files()
            named = [self.files[path.name] for path in INPUT.glob(pattern)]
            if not named:
                return asked
            if self.run(*load_words(pattern), *flags):
                self.check_load(named, flags)
                return asked
            found = [name for name, words in QUESTIONS.items() if re.search(words, self.said)]
            assert found, "an error has no advice that the model knows"
            asked.append(found[0])
            flags = self.follow(found[0], pattern, flags)
        raise AssertionError(f"the advice leads nowhere: {asked}")

    def check_load(self, named: list[Delivery], flags: list[str]) -> None:
        if "--overwrite" in flags:
            gone = self.contents.loaded.keys() - {*named, self.contents.foreign}
            assert "--yes" in flags or not gone, "the rows of deleted files are lost"
            self.contents = Contents({}, [])
        self.check(self.add(named))

    def complete_files(self) -> None:
        for name, delivery in list(self.files.items()):
            if delivery.cut_bytes is not None:
                delivery.cut_bytes = None
                self.write(name, delivery)

    def follow(self, question: str, pattern: str, flags: list[str]) -> list[str]:
        """Does what the last error advises, and returns the flags of the next load."""
        if question == "half copied":
            self.complete_files()
            return flags
        if question == "changed file":
            self.reload(pattern)
            return flags
        if question == "overwritten" and self.is_replaced():
            assert "overwrite" in self.said.partition("--yes")[2]
            return ["--overwrite"]

        # All other errors leave the choice between moving files out and --yes.
        named = re.findall(r"(?<!/)in/([\w.-]+)", self.said)
        if question == "unknown rows":
            named = list(self.files)
        loaded = [name for name in set(named) if self.files[name] in self.contents.loaded]
        if loaded:
            assert "out of the input" in self.said
            for name in loaded:
                self.remove(name)
            return flags
        assert "--yes" in self.said and "--yes" not in flags
        return [*flags, "--yes"]

    def is_replaced(self) -> bool:
        """Returns whether the rows come from another tool, which has dropped the loaded ones."""
        return any(batch < 0 for _, batch in self.contents.others)

    def reload(self, pattern: str) -> None:
        advice = re.search(r"`(--reload in/(\S+) --replace-where CONDITION)`", self.said)
        assert advice, "a changed file has no advice"
        delivery = self.files[advice[2]]
        if delivery.cut_bytes is not None:
            self.complete_files()
        flags = shlex.split(advice[1].replace("CONDITION", f"batch={delivery.rows[0][1]}"))
        if not self.run(*load_words(pattern), *flags):
            assert re.search(QUESTIONS["reload adds rows"], self.said)
            assert self.run(*load_words(pattern), *flags, "--yes")
        self.check(self.add([delivery]))


def load_words(pattern: str) -> list[str]:
    return ["from raw", f"--table=raw=in/{pattern}", "--only-new=raw", *INTO_LAKE]


class Habits:
    """Each public method is an ingredient. It returns whether it has found something to do."""

    # After these, a load has a reason to ask.
    DOUBTFUL = frozenset(
        {
            "grow_and_rename",
            *("copy_file", "correct", "cut_off", "rename_and_touch", "reload_all"),
            *("foreign_create", "foreign_rewrite", "foreign_replace", "rewrite_from_export"),
        }
    )

    def __init__(self, project: Project) -> None:
        self._project = project
        self._random = project.random
        self._keyed: list[list[str]] = []

    def _pick(self, fits: Callable[[Delivery], bool]) -> str | None:
        names = [
            name
            for name, delivery in self._project.files.items()
            if fits(delivery) and delivery.cut_bytes is None and not delivery.is_log
        ]
        return self._random.choice(names) if names else None

    def _new(self, rows: list[Record] | None = None) -> Delivery:
        project = self._project
        name = f"day-{next(project.numbers)}.{project.format}"
        return Delivery(name, rows or project.new_rows())

    def _other_name(self, name: str) -> str:
        return "".join(self._random.choices("abcxyz", k=6)) + "-" + name

    def _earlier_version(self) -> int | None:
        versions = sorted(self._project.versions)[:-1]
        return self._random.choice(versions) if versions else None

    def deliver(self) -> bool:
        delivery = self._new()
        self._project.write(delivery.name + self._random.choice(["", "", ".gz"]), delivery)
        return True

    def deliver_equal(self) -> bool:
        """Another day has the same bytes."""
        if name := self._pick(lambda delivery: not delivery.keeps_name):
            first = self._project.files[name]
            second = self._new(first.rows)
            first.has_equal = second.has_equal = True
            self._project.write(second.name, second)
        return bool(name)

    def change_compression(self) -> bool:
        project = self._project
        if old := self._pick(lambda _: True):
            names = [without_compression(old) + suffix for suffix in PACKERS]
            new = self._random.choice([name for name in names if name != old])
            time_ns = self._random.choice([None, (INPUT / old).stat().st_mtime_ns])
            project.write(new, project.files[old], time_ns)
            if self._random.random() < 0.7:
                project.remove(old)
        return bool(old)

    def touch(self) -> bool:
        if name := self._pick(lambda _: True):
            self._project.touch(INPUT / name)
        return bool(name)

    def _rename(self) -> str | None:
        old = self._pick(lambda delivery: not delivery.keeps_name)
        if old is None or list(self._project.files.values()).count(self._project.files[old]) > 1:
            return None
        self._project.move(old, new := self._other_name(old))
        return new

    def rename(self) -> bool:
        return bool(self._rename())

    def rename_and_touch(self) -> bool:
        if name := self._rename():
            self._project.touch(INPUT / name)
        return bool(name)

    def copy_file(self) -> bool:
        project = self._project
        if name := self._pick(lambda one: project.is_loaded(one) and not one.keeps_name):
            time_ns = self._random.choice([None, (INPUT / name).stat().st_mtime_ns])
            project.write(self._other_name(name), project.files[name], time_ns)
        return bool(name)

    def delete_loaded(self) -> bool:
        if name := self._pick(self._project.is_loaded):
            self._project.remove(name)
        return bool(name)

    def correct(self) -> bool:
        project = self._project

        def has_one_name(delivery: Delivery) -> bool:
            names = [name for name, other in project.files.items() if other is delivery]
            return [without_compression(name) for name in names] == [delivery.name]

        if name := self._pick(lambda one: has_one_name(one) and not one.has_equal):
            delivery = project.files[name]
            delivery.rows = [(next(project.numbers), batch) for _, batch in delivery.rows]
            delivery.keeps_name = True
            project.write(name, delivery)
        return bool(name)

    def grow_and_rename(self) -> bool:
        """A logger writes one more row, and then puts the date into the file's name."""
        project = self._project

        def is_untouched(delivery: Delivery) -> bool:
            names = [name for name, other in project.files.items() if other is delivery]
            return names == [delivery.name] and not delivery.has_equal and not delivery.keeps_name

        if old := self._pick(is_untouched):
            delivery = project.files[old]
            delivery.rows = [*delivery.rows, (next(project.numbers), delivery.rows[0][1])]
            # With another name and other rows, it would be a new file to any program.
            delivery.keeps_name = True
            project.remove(old)
            project.write(old.replace(".", "-2026-01-31."), delivery)
        return bool(old)

    def cut_off(self) -> bool:
        """A file arrives up to the middle of its last record, or else its rest arrives."""
        project = self._project
        if any(delivery.cut_bytes for delivery in project.files.values()):
            project.complete_files()
            return True
        delivery = replace(self._new(), keeps_name=True)
        delivery.cut_bytes = project.text(delivery.rows).rindex(b",")
        project.write(delivery.name, delivery)
        return True

    def rotate(self) -> bool:
        project = self._project
        live = f"log.{project.format}"
        logs = [name for name, delivery in project.files.items() if delivery.is_log]
        numbers = {name: int(re.sub(r"\D", "", name) or 0) for name in logs}
        for old in sorted(logs, key=numbers.__getitem__, reverse=True):
            number, delivery = numbers[old] + 1, project.files[old]
            time_ns = (INPUT / old).stat().st_mtime_ns
            project.remove(old)
            if number < 3 or not project.is_loaded(delivery):
                project.write(f"{live}.{number}{'.gz' * (number > 1)}", delivery, time_ns)
        project.write(live, Delivery(live, project.new_rows(), keeps_name=True, is_log=True))
        return True

    def copy_project(self) -> bool:
        project = self._project
        place = Path.cwd().with_name(f"project-{next(project.numbers)}")
        shutil.copytree(".", place)
        if self._random.random() < 0.5:
            shutil.rmtree(Path.cwd())
        os.chdir(place)
        if self._random.random() < 0.7:
            for name in project.files:
                project.touch(INPUT / name)
        self._keyed.clear()
        return True

    def load_a_part(self) -> bool:
        if name := self._pick(lambda _: True):
            self._project.reached.update(f"asks: {ask}" for ask in self._project.load(name))
        return bool(name)

    def reload_all(self) -> bool:
        asked = self._project.load(mode="--overwrite")
        self._project.reached.update(f"asks: {ask}" for ask in asked)
        return True

    def write_without_only_new(self) -> bool:
        project = self._project
        if name := self._pick(lambda delivery: delivery not in project.contents.loaded):
            assert project.run(f"from 'in/{name}'", *INTO_LAKE, "--append")
            project.check(project.add([project.files[name]]))
        return bool(name)

    def append_with_key(self) -> bool:
        """Runs a new line with a key, and repeats some line that has run before."""
        project = self._project
        row = (next(project.numbers), 0)
        query = f"select {row[0]} id, 0 batch"
        self._keyed.append([query, *INTO_LAKE, "--append", f"--key=row-{row[0]}"])
        contents = replace(project.contents, others=[*project.contents.others, row])
        for words in (self._keyed[-1], self._random.choice(self._keyed)):
            assert project.run(*words)
            project.check(contents)
        return True

    def rewrite(self) -> bool:
        project = self._project
        if project.versions:
            assert project.run("select id + 0 id, batch from 'lake'", *INTO_LAKE, "--overwrite")
            project.check(project.contents)
        return bool(project.versions)

    def rewrite_from_export(self) -> bool:
        project = self._project
        # No ledger has ever listed the file of a table that another tool has created.
        if not project.contents.loaded or project.contents.foreign:
            return False
        assert project.run("from 'lake'", "--output=export.parquet", "--overwrite")
        assert project.run("from 'export.parquet'", *INTO_LAKE, "--overwrite")
        project.check(project.contents)
        return True

    def restore(self) -> bool:
        if (version := self._earlier_version()) is not None:
            assert self._project.run(f"restore 'lake' to version {version}")
            self._project.check(self._project.versions[version])
        return version is not None

    def rewrite_from_version(self) -> bool:
        if (version := self._earlier_version()) is not None:
            query = f"from read('lake', version => {version})"
            assert self._project.run(query, *INTO_LAKE, "--overwrite")
            self._project.check(self._project.versions[version])
        return version is not None

    def foreign_restore(self) -> bool:
        if (version := self._earlier_version()) is not None:
            DeltaTable("lake").restore(version)
            self._project.check(self._project.versions[version])
        return version is not None

    def foreign_create(self) -> bool:
        project = self._project
        if project.versions or not (name := self._pick(lambda _: True)):
            return False
        write_deltalake("lake", arrow_of(project.files[name].rows))
        project.check(replace(project.add([project.files[name]]), foreign=project.files[name]))
        return True

    def foreign_rewrite(self) -> bool:
        project = self._project
        if project.versions:
            write_deltalake("lake", arrow_of(project.contents.rows()), mode="overwrite")
            project.check(project.contents)
        return bool(project.versions)

    def foreign_replace(self) -> bool:
        project = self._project
        rows = [(next(project.numbers), -1)]
        write_deltalake("lake", arrow_of(rows), mode="overwrite")
        project.check(Contents({}, rows))
        return True


INGREDIENTS = [name for name in vars(Habits) if name.islower() and not name.startswith("_")]


def live_through(seed: int, reached: Counter[str]) -> None:
    """Runs a few loads in the working directory, with a few of the ingredients between them."""
    random = Random(seed)
    project = Project(random, reached)
    habits = Habits(project)
    chosen = random.sample(INGREDIENTS, random.randint(1, 4))
    has_reason = False
    habits.deliver()
    for _ in range(random.randint(3, 4)):
        names = random.choices(chosen, k=random.randint(1, 3))
        # Without a new file, the same line is typed again.
        for name in [*names, *["deliver"] * random.randint(0, 1)]:
            print(name)
            if getattr(habits, name)():
                reached[name] += 1
                has_reason |= name in Habits.DOUBTFUL
        print(sorted(project.files))
        asked = project.load()
        reached.update(f"asks: {question}" for question in asked)
        if not has_reason:
            reached["(loads without a reason to ask)"] += 1
            reached["(of those, loads that ask)"] += bool(asked)
