"""Lets a call that is repeated with its `key` end as the first one did.

The command line compares the names of a job's files, and those of functions and data frames are
temporary. So such a call passes a fingerprint, which the masters compare instead.
"""

from __future__ import annotations

import hashlib
from collections.abc import Mapping
from dataclasses import replace
from functools import partial
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import TYPE_CHECKING, Any, cast

from vivat import groups, sinks
from vivat._client.secret_names import merged
from vivat._client.secret_values import own_values
from vivat._client.written import input_of
from vivat._flows.flow_job import job_of
from vivat._packing.fingerprint import digest, file_digest, fingerprint, lasting_name
from vivat.errors import Conflict
from vivat.flow import Flow, KeyedFlow
from vivat.plan import Flattening

if TYPE_CHECKING:
    from vivat.job import Job

# These change how a call waits, and not its job.
_OF_WAITING = {"progress": None, "timeout": None}


def call_fingerprint(
    flow: Flow[Any], action: object, options: Mapping[str, Any], output: str | None
) -> str:
    """Returns the fingerprint of a call that runs a flow. `action` is what it does with records."""
    options = {**merged(flow._options, options), **_OF_WAITING}
    # Only some sinks allow `reuse`.
    reuses = bool(options.pop("reuse", False))
    of_flow = flow_fingerprint(replace(flow, _options=options), options)
    return digest((of_flow, reuses, action, output and lasting_name(output)))


def query_fingerprint(query: str, tables: Mapping[str, Any], options: Mapping[str, Any]) -> str:
    """Returns the fingerprint of a query over these tables."""
    output = options.get("output")
    flags = {**options, **_OF_WAITING, "output": output and lasting_name(str(output))}
    settings = sorted((name, str(value)) for name, value in flags.items() if value is not None)
    return digest((query, settings, [(name, _of_table(tables[name])) for name in sorted(tables)]))


def _of_table(table: Any) -> str:
    if isinstance(table, Flow):
        return call_fingerprint(table, None, {}, None)
    with TemporaryDirectory(prefix="vivat-tables-") as folder:
        spare = Path(folder, "table.parquet")
        name = input_of(table, spare)
        return file_digest(name) if spare.exists() else lasting_name(name)


def if_same(job: Job, key: str | None, fingerprint: str | None) -> Job:
    """Returns the job that has a key, unless it differs from the one that was submitted now."""
    # The job's temporary files have a new path each time, so compare fingerprints instead.
    if job.fingerprint() != fingerprint:
        raise Conflict(
            f"key {key!r} belongs to {job.id}, whose functions, inputs or options differ",
            code="key-conflict",
            hint=f"choose another key, or take the old job with job({job.id!r})",
            exit=4,
        )
    return job


def _with_plain_groups(flow: Flow[Any]) -> Flow[Any]:
    """Spells `map_groups` as `group` and `flat_map`, so that the keys of 0.5.0 still match."""
    plain = replace(flow, _plan=replace(flow._plan, steps=()))
    for step in flow._plan.steps:
        earlier = plain._plan.steps
        if isinstance(step.shuffle, groups.RowGrouping):
            mapping = cast(groups.GroupMapping, step.operations[0])
            mapped = partial(groups.mapped, mapping.function, floats=mapping.has_floats)
            # "nullable" gives the same frames as the default, and so it is the same job.
            if mapping.nulls == "nan":
                mapped = partial(mapped, nulls="nan")
            plain = KeyedFlow(plain, step.shuffle.key).group()
            earlier, grouping = plain._plan.steps[:-1], plain._plan.steps[-1]
            step = replace(grouping, operations=(Flattening(mapped), *step.operations[1:]))
        plain = replace(plain, _plan=replace(plain._plan, steps=(*earlier, step)))
    return replace(flow, _plan=plain._plan)


def flow_fingerprint(flow: Flow[Any], options: Mapping[str, Any]) -> str:
    """Returns the fingerprint of a flow's functions, inputs and options."""
    flow = _with_plain_groups(flow)
    if flow._branches:
        options = merged(flow._options, options)
        caches = [branch.staged and branch.staged.fingerprint for branch in flow._branches]
        return fingerprint(flow._plan, (), {**options, "caches": caches}, None, own_values(options))
    if flow._sides:
        sides = [flow_fingerprint(side, options) for side in flow._sides]
        withheld = own_values(merged(flow._options, options))
        return fingerprint(
            flow._plan, (), {"sides": sides, "join": digest(flow._join)}, None, withheld
        )
    flow = replace(flow, _options=merged(flow._options, options))
    job = job_of(flow, sinks.Everything())
    slices = flow._slices().values() if job.data else ()
    data = list(map(_of_local_file, job.data.values(), slices))
    options = {**job.options, "data": data or None}
    python = options.pop("python", None)
    return fingerprint(job.plan, job.inputs, options, python, job.withheld)


def _of_local_file(data: bytes, values: Any) -> str:
    # cloudpickle gives a class of the script another number in each process.
    has_class = isinstance(values, list) and b"_make_skeleton_" in data
    return digest(values) if has_class else hashlib.sha256(data).hexdigest()
