"""Chooses the packages of a Python job: those that the user names, and those that Vivat needs."""

from __future__ import annotations

import warnings
from collections.abc import Iterable, Iterator, Mapping
from pathlib import Path

from vivat import sinks
from vivat._client.command import user_depth
from vivat._client.secret_values import check_contents
from vivat._requirements import installer, requirements
from vivat.batches import Batching
from vivat.errors import Remark
from vivat.groups import GroupMapping
from vivat.plan import Branching, Flattening, Operation, Plan
from vivat.uniting import BlobReader

_OF_FORMAT = {"arrow": ["pyarrow"], "numpy": ["pyarrow", "numpy"], "pandas": ["pyarrow", "pandas"]}


def pack(
    named: requirements.Requirements,
    base: Path,
    plan: Plan,
    archive: Path,
    *,
    is_own_python: bool,
    withheld: Mapping[str, str] | None,
) -> list[str]:
    """Writes the installer, and returns the names of the user's packages."""
    packages, added = requirements.read(named, base), needed(plan)
    # This module travels with each job.
    if any("tables" in requirement.extras for requirement in packages.remove("vivat")):
        added.add("pyarrow")
    if is_own_python:
        # Then jobs with and without tables share one installation.
        added = {name for name in added if not _is_usable(name)}
    if withheld is not None:
        check_contents(packages.contents(), withheld)
    for kind, text in packages.remarks.items():
        warnings.warn(Remark(f"warning: {text}", kind), stacklevel=user_depth())
    requirements.pack(packages, sorted(added), archive)
    return requirements.names(packages)


def _is_usable(name: str) -> bool:
    return installer.has_usable(name, requirements.RANGES.get(name, name))


def needed(plan: Plan) -> set[str]:
    """Returns the packages that this module imports in the tasks of a plan."""
    segments = map(plan.segment, range(len(plan.steps) + 1))
    names = {name for segment in segments for name in _needed_by(segment)}
    writes_parquet = isinstance(plan.sink, sinks.File) and "parquet" in plan.sink.suffix
    if plan.source == "table" or writes_parquet:
        names.add("pyarrow")
    return names


def _needed_by(operations: Iterable[Operation]) -> Iterator[str]:
    for operation in operations:
        if isinstance(operation, GroupMapping):
            yield from _OF_FORMAT["pandas"]
        elif isinstance(operation, Batching):
            yield from _OF_FORMAT.get(operation._format or "", ())
        elif isinstance(operation, Branching):
            for side in operation.plans.values():
                yield from needed(side)
        elif isinstance(operation, Flattening):
            reader = operation.function
            if isinstance(reader, BlobReader) and reader.suffix == ".parquet":
                yield "pyarrow"
