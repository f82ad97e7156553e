"""A search over what people do between the runs of `each --reuse`.

A dict of the files that the output must have is the judge. A run gives just those files, or it
fails and changes nothing, which only a mistake in its command may cause. A remark counts for
nothing. VIVAT_SEEDS and VIVAT_FIRST_SEED choose the seeds, and `pytest -s` shows the counts.
"""

from __future__ import annotations

import gzip
import json
import os
import shutil
import subprocess
from collections import Counter
from collections.abc import Sequence
from pathlib import Path
from random import Random
from tempfile import TemporaryDirectory
from typing import NamedTuple

import pytest
from seeds import CHOSEN_SEEDS

from vivat._client.command import binary

GATE_SEEDS = [*range(40), 1_000_272, 2_001_035]
STEPS = 10
DEADLINE_SECONDS = 120
FOLDERS = ["in", "in/x", "in/x/deep", "in/y"]
# Nobody changes this input, so the folder `in` is never empty.
FIRST = "in/first.txt"

CHANGES = [
    *("add", "append", "cut_off", "touch", "compress", "copy", "rename", "delete"),
    *("empty_folder", "delete_folder", "unmount", "mount", "copy_project", "move_project"),
    *("edit_program", "edit_result", "delete_result"),
]
NAMINGS = ["whole", "folder", "files", "glob", "deep glob"]
SPELLINGS = ["dotted", "absolute", "from inside"]
# Each works on a copy, or writes where nothing is kept.
MISTAKES = {
    "writes beside": ["--", "sh", "-c", 'label <"$1" >"$3"', "sh", "{}", "{out}", "result"],
    "edits in place": ["--", "sh", "-c", 'echo more >>"$1"', "sh", "{}", "{out}"],
    "prints nothing": ["--stdout={name}.out", "--", "sed", "-i", "s/^/a/", "{}"],
    "gives nothing": ["--", "true", "{}", "{out}"],
    "placeholder of parallel": ["--", "cp", "{}", "{out}/{/}.out"],
}
COMMANDS = {
    "direct": ["--stdout={name}.out", "--", "label"],
    "wrapped": ["--stdout={name}.out", "--", "env", "label"],
    "in a script": ["--", "sh", "-c", 'label <"$1" >"$2"', "sh", "{}", "{out}/{name}.out"],
}
RUNS = [*NAMINGS, *SPELLINGS, *MISTAKES, "again"]


class Step(NamedTuple):
    action: str
    # Chooses the files, so that a step does much the same without the steps before it.
    seed: int


class Line(NamedTuple):
    """What a run names: these files, or those below a folder that match a glob."""

    files: Sequence[str] = ()
    folder: str = "in"
    glob: str = ""

    def names(self, path: str) -> bool:
        if self.files:
            return path in self.files
        is_deep_enough = self.glob != "*.txt" or os.path.dirname(path) == self.folder
        has_suffix = not self.glob or path.endswith(".txt")
        return path.startswith(f"{self.folder}/") and is_deep_enough and has_suffix

    def words(self) -> Sequence[str]:
        return self.files or [f"{self.folder}/{self.glob}".rstrip("/")]


class Fault(Exception):
    """Its arguments are the kind of fault, and what has happened."""


def files_below(folder: Path) -> dict[str, bytes]:
    found = (path for path in sorted(folder.rglob("*")) if path.is_file())
    return {str(path.relative_to(folder)): path.read_bytes() for path in found}


def result_of(path: str) -> str:
    return f"{path.removeprefix('in/')}.out"


class Project:
    """A folder with inputs, a program and an output, and what that output must have."""

    def __init__(self, top: Path, command: str, counts: Counter[str]):
        self.top, self.home = top, top / "project"
        self.command, self.counts = COMMANDS[command], counts
        self.expected: dict[str, bytes] = {}
        # The inputs that have a record, and those of them that must not run again.
        self.known: set[str] = set()
        self.fresh: set[str] = set()
        self.renamed: set[str] = set()
        self.last = Line()
        self.serial = self.version = 0
        self.unmounted: tuple[str, Path] | None = None
        # The result of a deleted input may stay if its record leaves its place in doubt.
        self.is_respelled = self.has_moved = False
        (self.home / "bin").mkdir(parents=True)
        self.edit_program(Random(0))
        for path in [FIRST, *map(self.new_name, FOLDERS)]:
            self.write(path, path.encode())

    def inputs(self) -> dict[str, bytes]:
        return {f"in/{name}": data for name, data in files_below(self.home / "in").items()}

    def new_name(self, folder: str) -> str:
        self.serial += 1
        return f"{folder}/{self.serial}.txt"

    def write(self, path: str, data: bytes) -> None:
        (self.home / path).parent.mkdir(parents=True, exist_ok=True)
        (self.home / path).write_bytes(data)
        self.fresh.discard(path)

    def some_input(self, random: Random) -> str:
        paths = sorted(self.inputs().keys() - {FIRST})
        if not paths:
            self.add(random)
        return random.choice(paths) if paths else self.some_input(random)

    def some_folder(self, random: Random) -> str:
        folder = random.choice(FOLDERS[1:])
        (self.home / folder).mkdir(parents=True, exist_ok=True)
        return folder

    def add(self, random: Random) -> None:
        self.write(self.new_name(random.choice(FOLDERS)), random.randbytes(8))

    def append(self, random: Random) -> None:
        path = self.some_input(random)
        self.write(path, self.inputs()[path] + b"more")

    def cut_off(self, random: Random) -> None:
        path = self.some_input(random)
        self.write(path, self.inputs()[path][: random.randrange(4)])

    def touch(self, random: Random) -> None:
        path = self.some_input(random)
        (self.home / path).touch()
        self.fresh.discard(path)

    def compress(self, random: Random) -> None:
        path = self.some_input(random)
        self.write(f"{path}.gz", gzip.compress(self.inputs()[path], mtime=0))
        (self.home / path).unlink()

    def copy(self, random: Random) -> None:
        path = self.some_input(random)
        self.write(self.new_name(random.choice(FOLDERS)), self.inputs()[path])

    def rename(self, random: Random) -> None:
        path = self.some_input(random)
        (self.home / path).rename(self.home / self.new_name(os.path.dirname(path)))
        self.renamed.add(path)

    def delete(self, random: Random) -> None:
        (self.home / self.some_input(random)).unlink()

    def delete_folder(self, random: Random) -> str:
        folder = self.some_folder(random)
        shutil.rmtree(self.home / folder)
        return folder

    def empty_folder(self, random: Random) -> None:
        (self.home / self.delete_folder(random)).mkdir()

    def unmount(self, random: Random) -> None:
        """Hides the files of a folder for a while."""
        self.mount(random)
        folder = self.some_folder(random)
        self.unmounted = folder, (self.home / folder).rename(self.top / "disk")
        (self.home / folder).mkdir()

    def mount(self, _: Random) -> None:
        if self.unmounted:
            folder, disk = self.unmounted
            shutil.rmtree(self.home / folder, ignore_errors=True)
            (self.home / folder).parent.mkdir(parents=True, exist_ok=True)
            disk.rename(self.home / folder)
            self.unmounted = None

    def copy_project(self, _: Random) -> None:
        self.serial += 1
        self.home = shutil.copytree(self.home, self.top / f"project-{self.serial}")
        self.has_moved = True

    def move_project(self, _: Random) -> None:
        self.serial += 1
        self.home = self.home.rename(self.top / f"project-{self.serial}")
        self.has_moved = True

    def edit_program(self, _: Random) -> None:
        self.version += 1
        self.write("bin/label", f"#!/bin/sh\nprintf '{self.version} '; exec cat\n".encode())
        (self.home / "bin/label").chmod(0o755)
        self.fresh.clear()

    def edit_result(self, random: Random) -> None:
        if (name := self.delete_result(random)) is not None:
            self.write(f"out/{name}", b"by hand")
            self.expected[name] = b"by hand"

    def delete_result(self, random: Random) -> str | None:
        paths = sorted(path for path in self.known if result_of(path) in self.expected)
        if not paths:
            return None
        path = random.choice(paths)
        (self.home / "out" / result_of(path)).unlink()
        del self.expected[result_of(path)]
        self.fresh.discard(path)
        return result_of(path)

    def draw_line(self, naming: str, random: Random) -> Line:
        if naming == "files":
            return Line(files=sorted({self.some_input(random) for _ in range(2)}))
        if naming == "folder":
            return Line(folder=os.path.dirname(self.some_input(random)))
        return Line(glob={"whole": "", "glob": "*.txt", "deep glob": "**/*.txt"}[naming])

    def act(self, step: Step) -> None:
        random = Random(step.seed)
        if step.action in CHANGES:
            getattr(self, step.action)(random)
        elif step.action in NAMINGS:
            self.run(self.draw_line(step.action, random))
        elif step.action == "again":
            found = list(filter(self.last.names, self.inputs()))
            self.run(self.last if len(found) >= max(1, len(self.last.files)) else Line())
        elif step.action in MISTAKES:
            self.run_mistake(self.draw_line(random.choice(NAMINGS), random), step.action)
        else:
            line = self.draw_line(random.choice(NAMINGS), random)
            # Nothing tells the subfolder of a new file that is named alone in another way.
            is_known = self.known.issuperset(filter(line.names, self.inputs()))
            self.is_respelled = True
            self.run(line if is_known else Line(), step.action)
        self.counts[step.action] += 1

    def start(
        self, line: Line, command: Sequence[str], spelling: str = ""
    ) -> subprocess.CompletedProcess[str]:
        directory = self.home / line.folder if spelling == "from inside" else self.home
        spell = {
            "": str,
            "dotted": lambda word: f"./{word}",
            "absolute": lambda word: f"{self.home}/{word}",
            "from inside": lambda word: os.path.relpath(self.home / word, directory),
        }[spelling]
        flags = [f"--output={self.home}/out", "--reuse", "--max-attempts=1", "-ojson"]
        return subprocess.run(
            [binary(), "each", *map(spell, line.words()), *flags, *command],
            cwd=directory,
            env={**os.environ, "PATH": f"{self.home}/bin:/usr/bin:/bin"},
            capture_output=True,
            text=True,
            timeout=DEADLINE_SECONDS,
            check=False,
        )

    def results(self) -> dict[str, bytes]:
        found = files_below(self.home / "out")
        return {name: data for name, data in found.items() if not name.startswith("_")}

    def is_in_empty_folder(self, path: str) -> bool:
        return not files_below(next(filter(Path.is_dir, (self.home / path).parents)))

    def run(self, line: Line, spelling: str = "") -> None:
        self.last, inputs = line, self.inputs()
        named = set(filter(line.names, inputs))
        ended = self.start(line, self.command, spelling)
        self.counts["runs without a mistake"] += 1
        if ended.returncode:
            raise Fault("a right line is refused", ended.stderr)

        found = self.results()
        is_in_doubt = self.is_respelled or (self.has_moved and FIRST not in named)
        for path in sorted(filter(line.names, self.known - named)):
            if self.is_in_empty_folder(path):
                self.counts["kept: in an empty folder"] += 1
            elif not is_in_doubt or result_of(path) not in found:
                self.counts["dropped: gone"] += 1
                self.expected.pop(result_of(path), None)
                self.known.remove(path)
                self.fresh.discard(path)
        # A run that meets the file under its new name drops the result of the old one.
        for path in self.renamed & self.known:
            if result_of(path) not in found:
                self.expected.pop(result_of(path), None)
                self.known.remove(path)
        for path in named:
            self.expected[result_of(path)] = f"{self.version} ".encode() + inputs[path]
        self.compare(found, line)

        ran = json.loads(ended.stdout)["input_counts"]["succeeded"]
        if ran > len(named - self.fresh):
            raise Fault("an input runs again without need", f"{ran} of {sorted(named)}")
        self.counts["runs with nothing to do"] += not ran
        self.known |= named
        self.fresh |= named

    def compare(self, found: dict[str, bytes], line: Line) -> None:
        for name in sorted(found.keys() | self.expected.keys()):
            path = f"in/{name.removesuffix('.out')}"
            if found.get(name) == self.expected.get(name):
                continue
            if name not in self.expected:
                kind = (
                    "a result is left over" if path in self.known else "a result changes its name"
                )
            elif name in found:
                kind = "a result is outdated"
            elif not line.names(path):
                kind = "the result of another input is lost"
            elif (self.home / path).exists():
                kind = "a result changes its name"
            else:
                kind = "the result of an empty folder is lost"
            raise Fault(kind, f"{name} after {line}")

    def run_mistake(self, line: Line, mistake: str) -> None:
        ended = self.start(line, MISTAKES[mistake])
        if self.results() != self.expected:
            raise Fault(f"a mistake changes the result ({mistake})", ended.stderr)
        if ended.returncode == 0 and mistake != "gives nothing":
            raise Fault(f"a mistake succeeds ({mistake})", ended.stderr)
        if ended.returncode and "{out}" not in ended.stderr:
            raise Fault("a refusal has no advice", ended.stderr)
        self.run(line)


def draw(seed: int) -> tuple[str, list[Step]]:
    random = Random(seed)
    changes = random.sample(CHANGES, random.randint(2, 6))
    runs = random.sample(RUNS, random.randint(1, 4))
    # A file that has both another path and another spelling cannot be recognised.
    if {"copy_project", "move_project"} & {*changes}:
        runs = ["again" if run in SPELLINGS[1:] else run for run in runs]
    actions = [random.choice(runs if random.random() < 0.4 else changes) for _ in range(STEPS)]
    steps = [Step(action, random.getrandbits(32)) for action in actions]
    return random.choice(list(COMMANDS)), steps


def find_fault(command: str, steps: Sequence[Step], counts: Counter[str]) -> Fault | None:
    with TemporaryDirectory() as top:
        # Commands may have a user of their own, who must reach the program.
        os.chmod(top, 0o755)
        project = Project(Path(top), command, counts)
        counts[command] += 1
        try:
            project.run(Line())
            for step in steps:
                project.act(step)
            project.run(Line())
        except Fault as fault:
            return fault
    return None


def shrunk(seed: int, fault: Fault) -> str:
    command, steps = draw(seed)
    for step in reversed(steps):
        fewer = [other for other in steps if other != step]
        if (again := find_fault(command, fewer, Counter())) and again.args[0] == fault.args[0]:
            steps, fault = fewer, again
    story = ", ".join(step.action for step in steps)
    line = f"VIVAT_FIRST_SEED={seed} VIVAT_SEEDS=1 pytest tests/test_reuse_model.py"
    return f"{fault.args[0]}: {fault.args[1]}\ncommand: {command}; steps: {story}\nagain: {line}"


def test_output_has_the_results_of_the_model_whatever_happens_between_runs() -> None:
    seeds = CHOSEN_SEEDS or GATE_SEEDS
    counts: Counter[str] = Counter()
    first_of_kind: dict[str, tuple[int, Fault]] = {}
    for seed in seeds:
        if fault := find_fault(*draw(seed), counts):
            counts[f"FAULT: {fault.args[0]}"] += 1
            first_of_kind.setdefault(fault.args[0], (seed, fault))
    print(*(f"{number:6} {name}" for name, number in sorted(counts.items())), sep="\n")
    if first_of_kind:
        pytest.fail("\n\n".join(shrunk(*first) for first in first_of_kind.values()), pytrace=False)
    if len(seeds) >= len(GATE_SEEDS):
        outcomes = ["kept: in an empty folder", "dropped: gone", "runs with nothing to do"]
        assert [name for name in [*CHANGES, *RUNS, *COMMANDS, *outcomes] if not counts[name]] == []


def test_input_that_moves_out_of_its_folder_has_its_result_once(tmp_path: Path) -> None:
    project = Project(tmp_path, next(iter(COMMANDS)), Counter())
    project.run(Line())
    [moved] = (project.home / "in/y").iterdir()
    moved.rename(project.home / "in/x/done.txt")
    assert project.start(Line(), project.command).returncode == 0
    assert set(project.results()) == set(map(result_of, project.inputs()))
