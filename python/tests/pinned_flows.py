"""Prints the hashes by which `key` and `reuse` know each kind of flow, as JSON.

They cover the names of the modules that a plan refers to, so such a module must never move. This
script has written `pinned_flows.json` with the module of the last release.
"""

from __future__ import annotations

import functools
import hashlib
import json
import os
import random
import threading
from collections.abc import Iterator
from dataclasses import dataclass, replace
from operator import add, itemgetter
from pathlib import Path
from tempfile import TemporaryDirectory
from types import SimpleNamespace
from typing import Any

import vivat
from vivat import sinks
from vivat._flows.flow_job import job_of
from vivat._flows.repeating import call_fingerprint, flow_fingerprint, query_fingerprint
from vivat._flows.staging import Branch
from vivat._requirements import requirements
from vivat.folders import Filling, Folders

GENERATOR, LOCK = random.Random(1), threading.Lock()
REQUIREMENTS = {
    "requirements.txt": "-i https://example.org/simple\n-f wheels\na==1 \\\n  --hash=sha256:00\n",
    "pyproject.toml": (
        '[project]\nname = "app"\ndependencies = ["a>=1; os_name == \'posix\'"]\n'
        '[project.optional-dependencies]\nplots = ["b[c]"]\nall = ["app[plots]"]\n'
        '[dependency-groups]\ndev = ["d", {include-group = "lint"}]\nlint = ["e"]\n'
    ),
    "uv.lock": (
        'version = 1\n[[package]]\nname = "app"\nsource = { virtual = "." }\n'
        'dependencies = [{ name = "a", marker = "os_name == \'posix\'" }]\n'
        '[package.dev-dependencies]\ndev = [{ name = "b" }]\n'
        '[[package]]\nname = "a"\nversion = "1"\nsource.registry = "https://pypi.org/simple"\n'
        '[[package]]\nname = "b"\nversion = "2"\nsource.registry = "https://pypi.org/simple"\n'
    ),
}


@dataclass
class Point:
    x: int


class Model:
    def __call__(self, batch: Any) -> Any:
        return batch


class Longest(vivat.MapReduce):
    def mapper(self, line: str) -> Iterator[tuple[str, str]]:
        yield line[:1], line

    def reducer(self, key: str, lines: Any) -> Iterator[tuple[str, str]]:
        yield key, max(lines)


@functools.cache
def cached(line: str) -> str:
    return line


@functools.singledispatch
def dispatched(value: object) -> object:
    return value


def cached_flow(flow: vivat.Flow[Any]) -> vivat.Flow[Any]:
    """Returns what `cache()` would, as far as hashes see it, without running a job."""
    staged = SimpleNamespace(fingerprint=call_fingerprint(flow, None, {}, None))
    return replace(flow, _inputs=(), _branches=(Branch(staged),))


def flows() -> dict[str, vivat.Flow[Any]]:
    lines, rows, draw = vivat.files("/in/*.txt"), vivat.rows("/in/a.csv"), random.random
    keyed = rows.key_by("shop")
    return {
        "files": lines,
        "table": vivat.table("/in/a.parquet").filter(None),
        "blobs": vivat.blobs("/in").map(itemgetter(0)),
        "items": vivat.items([1, "a", {"b": (2.5, None)}]),
        "mapped items": vivat.items(range(3000)).map(str),
        "items with generators": vivat.items([GENERATOR, GENERATOR, draw]),
        "functions": lines.flat_map(str.split).filter(lambda word: word).map(Point),
        "global generator": lines.map(lambda _: draw()),
        "own generator": lines.map(lambda _: GENERATOR.random()),
        "cached function": lines.map(cached),
        "dispatched function": lines.map(dispatched),
        "lock and counter": lines.map(functools.partial(print, LOCK, vivat.count)),
        "batches": rows.map_batches(Model, 8, format="pandas", floats=True, needs={"gpu": 1}),
        "counts": lines.counts(),
        "distinct": lines.distinct(),
        "reduce": lines.key_by(len).reduce(add),
        "group": rows.key_by(["a", "b"]).group(),
        "map_groups": keyed.map_groups(len),
        "map_groups with floats": keyed.map_groups(len, floats=True).map(str),
        "map_reduce": lines.map_reduce(Longest),
        "union": lines.union(vivat.items(["a"])).map(len),
        "cache": cached_flow(lines).map(len),
        "join": keyed.join(lines.key_by(len), how="left"),
    }


def hashes_of(flow: vivat.Flow[Any]) -> list[str]:
    actions = [sinks.Text(), sinks.File(".csv", ["a"]), sinks.Number(), sinks.First(1)]
    actions.append(sinks.Largest(1, flow._rank))
    found = [flow_fingerprint(flow, {}), query_fingerprint("from t", {"t": flow}, {})]
    found += [call_fingerprint(flow, action, {"reducers": 2}, "/out") for action in actions]
    if not flow._plan.steps and not flow._sides and not flow._branches:
        each = flow._with(Filling(print, 1, None))
        for reused, sink in ((flow, sinks.File(".parquet", None)), (each, Folders())):
            reused = replace(reused, _options={"reuse": True})
            job = job_of(reused, sink)
            found += [job._serving(0)["version"], *job.data]
    return found


def installers() -> Iterator[tuple[str, list[str]]]:
    """Yields the hash of each installer. `reuse` compares it, because it is a side file."""
    Path("wheels").mkdir()
    for name, text in REQUIREMENTS.items():
        Path(name).write_text(text)
    for named in ("requirements.txt", "pyproject.toml[all,dev]", "uv.lock[dev]", ".[plots]"):
        requirements.pack(requirements.read(named), [], Path("../installer.zip"))
        yield named, [hashlib.sha256(Path("../installer.zip").read_bytes()).hexdigest()]


def main() -> None:
    found = {name: hashes_of(flow) for name, flow in flows().items()}
    with TemporaryDirectory() as folder:
        os.mkdir(f"{folder}/app")
        os.chdir(f"{folder}/app")
        found.update(installers())
    for name, hashes in found.items():
        found[name] = hashlib.sha256(repr(hashes).encode()).hexdigest()[:16]
    print(json.dumps(found, indent=1))


if __name__ == "__main__":
    main()
