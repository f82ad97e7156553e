"""Records that an earlier job has staged, and flows that read them.

Such a flow has *branches* instead of inputs. A branch is a staged result or a list of items, with
operations of its own. So one job can read `items(a).union(cached.map(f), other.map(g))`.
"""

from __future__ import annotations

import io
import os
import secrets
import shutil
from collections import Counter
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field, replace
from pathlib import Path
from typing import TYPE_CHECKING, Any

from vivat import origins
from vivat._client.outputs import files_of
from vivat._client.scratch import Scratch
from vivat.errors import NotFound
from vivat.plan import Branching, Carrying, Operation, Plan
from vivat.result import Result, written_to

if TYPE_CHECKING:
    from vivat.cluster import Cluster
    from vivat.flow import Flow

# Up to this many parts are named one by one, which saves the tasks of the empty ones.
_NAMED_PARTS_MAX = 4


@dataclass(frozen=True)
class Report:
    """What the results of later jobs must tell of a job."""

    failures: list[dict[str, Any]]
    counters: dict[str, int]
    has_only_failures: bool
    # The items behind the names in its markers.
    items: Mapping[str, Any]

    @classmethod
    def from_result(cls, result: Result, items: Mapping[str, Any]) -> Report:
        counts = result.job.get("counters", {})
        own = {name: counts[name] for name in counts if name.startswith("python.")}
        return cls(result.failures, own, has_only_failures(result), items)

    def __bool__(self) -> bool:
        return bool(self.failures or self.counters or self.has_only_failures or self.items)


def has_only_failures(result: Result) -> bool:
    """Returns true if a job has left out all of its inputs."""
    counts = result.job.get("input_counts") or {}
    return bool(counts.get("failed")) and counts["failed"] == counts["total"]


def estimated_bytes(job: Mapping[str, Any]) -> int:
    """Returns about how large the output of a job is. Only steps per input report it exactly."""
    last = (job.get("rounds") or [{}])[-1].get("metrics", {})
    return int(last.get("bytes", job["counters"].get("reduce.output.bytes", job["input_bytes"])))


def add_reports(result: Result, reports: Sequence[Report]) -> None:
    """Adds the failed inputs and the functions' counters of earlier jobs to a result."""
    has_failed_side = any(report.has_only_failures for report in reports)
    result._has_failed_source = has_failed_side or has_only_failures(result)
    if not reports:
        return
    result.failures[:0] = [failure for report in reports for failure in report.failures]
    counters = Counter[str](result.job.get("counters"))
    for report in reports:
        counters.update(report.counters)
    result.job = {**result.job, "counters": dict(counters)}


@dataclass(eq=False)
class Staged:
    """The records of a flow. It does not refer to that flow, so the flows of a loop do not grow."""

    place: Scratch
    size_bytes: int
    carrying: Carrying
    # Whether the records have the markers of `origins.py`, and a file for each input.
    is_marked: bool
    is_split: bool
    # Whether no input has succeeded, so that there is not even a marker.
    is_empty: bool
    # Of a cached flow: the reports of its jobs by their places, and what a `key` compares.
    reports: Mapping[str, Report] = field(default_factory=dict)
    fingerprint: str = ""

    def check_exists(self) -> None:
        """Raises an error if a folder was emptied, because it would be read as no records."""
        if not self.place.is_dataset and not Path(self.place.path, "_SUCCESS").exists():
            raise NotFound(
                f"the cached records in {self.place.path} were removed",
                code="input-not-found",
                hint="call cache() again; set TMPDIR if this machine cleans its temporary files",
                exit=3,
            )

    def inputs(self) -> list[str]:
        """Returns the inputs of a job that reads the records."""
        if not self.place.is_dataset and not self.is_split:
            parts = files_of(Path(self.place.path), "part-*")
            filled = [part for part in parts if part.stat().st_size] or parts[:1]
            if 0 < len(filled) <= _NAMED_PARTS_MAX:
                return list(map(str, filled))
        return [self.place.path]

    def lines(self, cluster: Cluster, bytes_max: int, lines_max: int) -> list[bytes] | None:
        """Returns the lines of records if they are few enough. Only tasks may unpickle them."""
        place = self.place
        read = cluster.read(place.name)._source if place.is_dataset else None
        lines, size = [], 0
        with (read or written_to(Path(place.path)))() as source:
            for line in source:
                if not line.startswith(origins.MARK):
                    lines.append(line)
                    size += len(line)
                if size > bytes_max or len(lines) > lines_max:
                    return None
        return lines

    def linked(self, place: Scratch) -> Staged:
        """Returns the records of a folder under a second name."""
        with place.writing() as path:
            shutil.copytree(self.place.path, path, copy_function=_link_or_copy)
        return replace(self, place=place)


def _link_or_copy(old: str, new: str) -> None:
    try:
        os.link(old, new)
    except OSError:
        shutil.copy(old, new)


@dataclass(frozen=True, eq=False)
class Branch:
    """Staged records, or else items of this process, and the operations for only these."""

    staged: Staged | None = None
    items: Sequence[Any] = ()
    operations: tuple[Operation, ...] = ()
    _folder: str = field(default_factory=lambda: f"items-{secrets.token_hex(8)}")

    @property
    def name(self) -> str:
        """What the paths of its files contain."""
        return self.staged.place.name if self.staged else self._folder

    @property
    def is_marked(self) -> bool:
        return self.staged is not None and self.staged.is_marked


def reading(like: Flow[Any], branches: Sequence[Branch], options: Mapping[str, Any]) -> Flow[Any]:
    """Returns a flow over branches. It keeps going if all their records know their inputs."""
    branches = tuple(branches) or (Branch(),)
    options = {**options, "keep_going": all(branch.is_marked for branch in branches)}
    return type(like)(like._cluster, (), options, Plan(source="step"), _branches=branches)


def plan_of(flow: Flow[Any]) -> Plan:
    """Returns the plan of a flow without sides, with all that its branches need."""
    if not flow._branches:
        return flow._plan
    plans = {}
    for branch in flow._branches:
        if branch.staged:
            plan = Plan((branch.staged.carrying, *branch.operations), source="step")
        else:
            types = tuple(dict.fromkeys(map(type, branch.items)))
            plan = Plan(branch.operations, source="items", item_types=types)
        plans[branch.name] = plan
    return replace(flow._plan, operations=(Branching(plans), *flow._plan.operations))


def carrying(functions: Any) -> Carrying:
    """Returns what a job needs to read what these functions make. Raises if they cannot be sent."""
    from vivat.pickling import Pickler, refusal

    pickler = Pickler(io.BytesIO())
    try:
        pickler.dump(functions)
    except Exception as error:
        raise refusal(error, pickler.functions) from error
    classes = [thing for thing in pickler.definitions.values() if isinstance(thing, type)]
    return Carrying(classes, sorted(pickler.modules))
