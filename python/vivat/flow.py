"""Jobs made of Python functions, which transform records and group them by key."""

from __future__ import annotations

import json
import os
import re
import shutil
import sys
from collections.abc import Iterable, Iterator, Mapping
from contextlib import contextmanager
from dataclasses import dataclass, field, replace
from glob import glob
from operator import index, itemgetter
from pathlib import Path
from tempfile import mkdtemp
from typing import TYPE_CHECKING, Any, Callable, Generic, TypeVar

from vivat import plan as planned
from vivat import shuffles, sinks
from vivat.command import this_host
from vivat.errors import Conflict, UsageError
from vivat.job import FINGERPRINT
from vivat.plan import Operation, Plan, Step

if TYPE_CHECKING:
    from vivat.cluster import Cluster
    from vivat.job import Job
    from vivat.mapreduce import MapReduce
    from vivat.result import Result

# Up to this input size, one reducer merges all counts. A second would not repay its startup time.
_SMALL_BYTES = 4 << 20
# Lets a task read several small files. It is an environment variable, because workers of earlier
# releases refuse parameters that they do not know.
_READS_FRAMES = "env.VIVAT_READS_FRAMES"
# Tells the tasks that their input is one record.
_READS_WHOLE_FILES = "env.VIVAT_WHOLE_FILES"
# Matches the environment variables that describe a task's input file. A function may read such a
# variable only once, so a job that mentions one gets one file per task.
_OF_FILE = re.compile(rb"map[._]input")

T = TypeVar("T")
U = TypeVar("U")
K = TypeVar("K")


def _itself(record: Any) -> Any:
    return record


@dataclass(frozen=True)
class Flow(Generic[T]):
    """A lazy pipeline of operations on records. Nothing runs until you ask for a result.

    `collect`, `top`, `take`, `count` and `save` run the job and wait for it; `submit` only
    starts it.
    """

    _cluster: Cluster
    _inputs: tuple[str, ...]
    _options: Mapping[str, Any]
    _python: str | None = None
    _plan: Plan = field(default_factory=Plan)
    # What `top` compares, if it is given no function.
    _rank: Callable[[Any], Any] = _itself

    def __repr__(self) -> str:
        return (
            f"<vivat.Flow over {', '.join(self._inputs)}; collect(), top(10) or save(...) run it>"
        )

    def map(self, function: Callable[[T], U]) -> Flow[U]:
        """Applies a function to each record."""
        return self._with(planned.Mapping(_called(function)))

    def filter(self, function: Callable[[T], Any] | None) -> Flow[T]:
        """Keeps the records for which a function returns true. `None` keeps truthy records."""
        return replace(
            self._with(planned.Filtering(function and _called(function))), _rank=self._rank
        )

    def flat_map(self, function: Callable[[T], Iterable[U]]) -> Flow[U]:
        """Applies a function that turns each record into any number of records."""
        return self._with(planned.Flattening(_called(function)))

    def counts(self) -> Flow[tuple[T, int]]:
        """Counts equal records. Produces `(record, count)` pairs."""
        return self._shuffled(shuffles.Counting())

    def key_by(self, function: Callable[[T], K]) -> KeyedFlow[K, T]:
        """Gives each record a key. `reduce` and `group` then combine records by that key."""
        return KeyedFlow(self, _called(function))

    def map_reduce(self, job: MapReduce | type[MapReduce]) -> Flow[Any]:
        """Applies a class with a mapper and a reducer, and perhaps a combiner."""
        job = job() if isinstance(job, type) else job
        return self.flat_map(job.mapper)._shuffled(job.shuffle())

    def collect(self, **options: Any) -> list[T]:
        """Runs the job and returns all records."""
        return self._values(sinks.Everything(), options)  # type: ignore[no-any-return]

    def __iter__(self) -> Iterator[T]:
        return iter(self.collect())

    def count(self, **options: Any) -> int:
        """Runs the job and returns the number of records."""
        # An empty input has no tasks, so it produces no count.
        return self._values(sinks.Number(), options) or 0

    def take(self, number: int, **options: Any) -> list[T]:
        """Runs the job and returns the first records."""
        return self._values(sinks.First(_amount(number)), options)  # type: ignore[no-any-return]

    def top(self, number: int, key: Callable[[T], Any] | None = None, **options: Any) -> list[T]:
        """Runs the job and returns the largest records, by `key`.

        Pairs that `counts` and `reduce` made are compared by their value, unless `key` is given.
        """
        largest = sinks.Largest(_amount(number), key or self._rank)
        return self._values(largest, options)  # type: ignore[no-any-return]

    def save(self, output: str, **options: Any) -> Result:
        """Runs the job and writes the records as lines, to a directory or as `vivat://NAME`."""
        with self._job_file(sinks.Text(), keep=False) as file:
            return self._cluster.run(file, output=output, **{**self._options, **options})

    def submit(self, key: str | None = None, **options: Any) -> Job:
        """Starts the job and returns it without waiting. `Job.values()` returns its records.

        The same `key` gives the same job: later, or in another process, `Cluster.job(key=...)`
        finds it. Reusing a key with different functions, inputs or options raises `Conflict`.
        """
        sink = sinks.Everything()
        options = {**self._options, **options}
        fingerprint = None if key is None else self._fingerprint(sink, options)
        try:
            with self._job_file(sink, keep=True, fingerprint=fingerprint) as file:
                return self._cluster.submit(file, key=key, **options)
        except Conflict as error:
            # Take the job id from the error, because other users' jobs may have the same key.
            known = re.search(r"\bjob-\d+\b", error.message.replace(f"`{key}`", ""))
            if error.code != "key-conflict" or known is None:
                raise
        # The job's temporary files have a new path each time, so compare fingerprints instead.
        job = self._cluster.job(known[0])
        if job.fingerprint() != fingerprint:
            raise Conflict(
                f"key {key!r} belongs to {job.id}, whose functions, inputs or options differ",
                code="key-conflict",
                hint=f"choose another key, or take the old job with job({job.id!r})",
                exit=4,
            )
        return job

    def _fingerprint(self, sink: sinks.Sink, options: Mapping[str, Any]) -> str:
        from vivat.fingerprint import fingerprint

        return fingerprint(replace(self._plan, sink=sink), self._inputs, options, self._python)

    def _values(self, sink: sinks.Sink, options: Mapping[str, Any]) -> Any:
        with self._job_file(sink, keep=False) as file:
            return self._cluster.run(file, **{**self._options, **options}).values()

    def _with(self, operation: Operation) -> Flow[Any]:
        plan = self._plan
        if not plan.steps:
            plan = replace(plan, operations=(*plan.operations, operation))
        else:
            *before, last = plan.steps
            last = replace(last, operations=(*last.operations, operation))
            plan = replace(plan, steps=(*before, last))
        return replace(self, _plan=plan, _rank=_itself)

    def _shuffled(self, shuffle: shuffles.Shuffle) -> Flow[Any]:
        plan = replace(self._plan, steps=(*self._plan.steps, Step(shuffle)))
        return replace(self, _plan=plan, _rank=itemgetter(1))

    @contextmanager
    def _job_file(
        self, sink: sinks.Sink, keep: bool, fingerprint: str | None = None
    ) -> Iterator[str]:
        """Yields the path of a job file. `keep` leaves it on disk for a background job."""
        from vivat.packing import pack

        packed = pack(replace(self._plan, sink=sink))
        directory = Path(mkdtemp(prefix="vivat-job-"))
        try:
            yield self._write(directory, packed, fingerprint)
        except BaseException:
            keep = False
            raise
        finally:
            if not keep:
                shutil.rmtree(directory, ignore_errors=True)

    def _write(self, directory: Path, packed: bytes, fingerprint: str | None) -> str:
        # The commands of a task may run as a different user.
        directory.chmod(0o755)
        archive = directory / "job.zip"
        archive.write_bytes(packed)
        file = directory / "job.toml"
        variables: dict[str, str] = {} if _OF_FILE.search(packed) else {_READS_FRAMES: "1"}
        if self._options.get("format") == "whole-file":
            variables = {_READS_WHOLE_FILES: "1"}
        if fingerprint is not None:
            variables[FINGERPRINT] = fingerprint
        file.write_text(self._text(archive, variables), encoding="utf-8")
        return str(file)

    def _text(self, archive: Path, variables: Mapping[str, str]) -> str:
        hosts = self._cluster.hosts()
        is_near = hosts is None or hosts <= {this_host()}
        python = self._python or (sys.executable if is_near else "python3")
        roles = ["mapper", "reducer"] if self._plan.steps else ["mapper"]
        text = [
            'name = "python"',
            f"input = {_toml(self._inputs)}",
            f"side-files = {{ {_toml('job.zip')} = {_toml(str(archive))} }}",
        ]
        if self._plan.reads_rows:
            # The option `format` overrides the job file. The other options imply CSV.
            known = {"format", "delimiter", "quote", "skip_lines", "no_header"}
            is_told = not known.isdisjoint(self._options)
            format = "csv" if is_told else self._cluster.table_format(self._inputs[0])
            text.append(f"format = {_toml(format)}")
        if hosts is None:
            # There is only one worker, so a retry would not help.
            text.append("max-attempts = 1")
        if self._only_counts() and _are_small(self._inputs):
            # The user's `reducers` option overrides this.
            text.append("reducers = 1")
        for step in range(max(1, len(self._plan.steps))):
            text += ["[[step]]", 'program = "exec"', "[step.params]", '"env.PYTHONHASHSEED" = "0"']
            text += [f"{_toml(name)} = {_toml(value)}" for name, value in variables.items()]
            for role, word in zip(roles, ("map", "reduce")):
                text.append(f"{role} = {_toml([python, 'job.zip', word, str(step)])}")
        return "\n".join(text) + "\n"

    def _only_counts(self) -> bool:
        """Returns true if the reduces only count. User functions there might need all cores."""
        steps = self._plan.steps
        counting = (isinstance(step.shuffle, shuffles.Counting) for step in steps)
        return bool(steps) and all(counting) and not any(step.operations for step in steps)


def _are_small(inputs: Iterable[str]) -> bool:
    """Returns true if all inputs are local files and their total size is small."""
    total = 0
    for name in inputs:
        files = glob(name, recursive=True)
        if not files or not all(map(os.path.isfile, files)):
            return False
        total += sum(map(os.path.getsize, files))
    return total <= _SMALL_BYTES


def _called(function: T) -> T:
    if not callable(function):
        raise TypeError(f"a function is needed, not {function!r:.100}")
    return function


def _amount(number: int) -> int:
    if index(number) < 0:
        raise UsageError(f"{number} is not a valid number of records", code="usage", exit=2)
    return index(number)


def _toml(value: Any) -> str:
    """Formats a string or a list of strings as TOML. That equals JSON, except for DEL."""
    return json.dumps(value, ensure_ascii=False).replace("\x7f", "\\u007F")


@dataclass(frozen=True)
class KeyedFlow(Generic[K, T]):
    """Records that each have a key."""

    _flow: Flow[T]
    _key: Callable[[T], K]

    def __repr__(self) -> str:
        return "<vivat.KeyedFlow; reduce(f), counts() and group() bring the records together>"

    if not TYPE_CHECKING:

        def __getattr__(self, name: str) -> Any:
            needed = "call reduce(f), counts() or group() first"
            raise AttributeError(f"records with keys have no {name!r}: {needed}")

    def reduce(self, function: Callable[[T, T], T]) -> Flow[tuple[K, T]]:
        """Folds the records of each key into one, two at a time. Produces `(key, record)`.

        The function must be associative, because subsets of the records are folded first.
        """
        return self._flow._shuffled(shuffles.Folding(self._key, _called(function)))

    def counts(self) -> Flow[tuple[K, int]]:
        """Counts the records of each key. Produces `(key, count)` pairs."""
        return self._flow.map(self._key).counts()

    def group(self) -> Flow[tuple[K, list[T]]]:
        """Collects the records of each key, in input order. Produces `(key, list)` pairs."""
        key = self._key
        pairs = self._flow.map(lambda record: (key(record), record))
        return pairs._shuffled(shuffles.Grouping(shuffles.together))
