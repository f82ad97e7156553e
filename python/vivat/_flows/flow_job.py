"""Makes and runs the job of a flow without sides."""

from __future__ import annotations

import os
from collections.abc import Mapping
from contextlib import ExitStack
from dataclasses import replace
from pathlib import Path
from typing import TYPE_CHECKING, Any

from vivat import pieces, sinks
from vivat._client import scratch
from vivat._client.outputs import files_by_input
from vivat._flows.idle_slots import remarking
from vivat._flows.item_files import with_versions, without_version
from vivat._flows.job_file import JobFile, slots_of
from vivat._flows.staging import plan_of
from vivat.batches import Batching
from vivat.errors import usage
from vivat.plan import Plan
from vivat.randomness import Capture

if TYPE_CHECKING:
    from vivat.flow import Flow
    from vivat.result import Result

# A function may take longer for some items than for others, so a slot gets several files of them.
_FILES_PER_SLOT = 4
# A cluster may get further workers while the job runs.
_CLUSTER_FILES_MIN = 64


def check_source(plan: Plan, options: Mapping[str, Any]) -> None:
    """Refuses options that do not fit a source."""
    if plan.source in ("blobs", "paths", "items") and options.keys() & {"format", "encoding"}:
        raise usage(f"{plan.source} have neither a format nor an encoding")
    if str(options.get("format")).startswith("fixed:"):
        raise usage("flows read no records of a fixed length", "vivat.blobs gives the bytes")


def job_of(flow: Flow[Any], sink: sinks.Sink, output: str | None = None) -> JobFile:
    """Returns the job that gives the records of a flow to a sink."""
    plan, options = replace(plan_of(flow), sink=sink), flow._options
    check_source(plan, options)
    if plan.source == "lines" and options.get("format") == "whole-file":
        plan = replace(plan, source="texts")
    job = JobFile(flow._cluster, plan, flow._inputs, {}, options, flow._needs, Capture())
    job.uses_cache = scratch.purpose_of(output or "") == "cache"
    if flow._branches:
        return _with_branches(job, flow)
    return job if flow._local is None else replace(job, data=_local_files(job, flow))


def _local_files(job: JobFile, flow: Flow[Any]) -> dict[str, bytes]:
    from vivat._flows.local_values import bundled, encoded, encoded_for_slots

    plan, options = job.plan, job.options
    is_copied = plan.source == "items" and not plan.operations and not options.get("keep_going")
    if is_copied and job.uses_cache:
        return encoded_for_slots(flow._local, job.usable_slots(), job.capture)
    slices = flow._slices()
    if plan.source == "items" and options.get("reuse"):
        slices = with_versions(slices)
    data = encoded(slices, plan, job.capture)
    # With `keep_going`, a job would fail if all of its few inputs did.
    if isinstance(plan.sink, sinks.FirstOfChosen) and not options.get("keep_going"):
        return {name: data[name] for name in plan.sink.chosen}
    return bundled(data, _files_wanted(job)) if _saves_few_files(plan, options) else data


def _saves_few_files(plan: Plan, options: Mapping[str, Any]) -> bool:
    """Returns true if each file of items would become a saved file, and nothing needs that."""
    if plan.source != "items" or plan.steps or not isinstance(plan.sink, sinks.File):
        return False
    # These know an item by its file, and no batch may span two files.
    if options.get("reuse") or options.get("keep_going"):
        return False
    return not any(isinstance(operation, Batching) for operation in plan.operations)


def _files_wanted(job: JobFile) -> int:
    if not job.plan.operations:
        return 1
    files = _FILES_PER_SLOT * job.usable_slots()
    return files if job.workers is None else max(files, _CLUSTER_FILES_MIN)


def _with_branches(job: JobFile, flow: Flow[Any]) -> JobFile:
    """Adds the inputs of the branches. The items of each get a folder."""
    from vivat._flows import local_values

    inputs, data, size, uses_cache = [], {}, 0, job.uses_cache
    for branch in flow._branches:
        if branch.staged:
            inputs += branch.staged.inputs()
            size += branch.staged.size_bytes
            uses_cache |= scratch.purpose_of(branch.name) == "cache"
            continue
        plan = Plan((*branch.operations, *flow._plan.operations), source="items")
        if plan.operations:
            slices = local_values.divided(branch.items, plan, {})
            files = local_values.encoded(slices, plan, job.capture)
        else:
            files = local_values.encoded_for_slots(branch.items, job.usable_slots(), job.capture)
        inputs.append(branch.name)
        data.update({f"{branch.name}/{name}": content for name, content in files.items()})
        size += sum(map(len, files.values()))
    return replace(job, inputs=inputs, data=data, staged_bytes=size, uses_cache=uses_cache)


def run(flow: Flow[Any], sink: sinks.Sink, output: str | None) -> Result:
    """Runs the job, and waits for it."""
    counted: Mapping[str, int] = {}
    with ExitStack() as stack:
        places = scratch.Places(flow._cluster, stack)
        job, unread = divided(flow, job_of(flow, sink, output), places, output)
        stack.callback(lambda: job.capture.settle(counted))
        may_divide = job.reads_whole_files() and not isinstance(sink, pieces.Cutting)
        watching = remarking(job.usable_slots() if may_divide else 0)
        with job.written() as file, watching as watch:
            flags = {"output": output, **job.flags()} if output else job.flags()
            result = flow._cluster._run(file, [], [], flags, job.variables(), watch)
        counted = result.job.get("generators", {})
    name_failed_items(flow, result)
    result.failures[:0] = unread
    return result


def name_failed_items(flow: Flow[Any], result: Result) -> None:
    """Adds the items to the failures of their files."""
    if result.failures and flow._plan.source == "items":
        slices = flow._slices()
        for failure in result.failures:
            name = without_version(os.path.basename(failure["input"]))
            failure["items"] = slices.get(name, [])


def divided(
    flow: Flow[Any], job: JobFile, places: scratch.Places, output: str | None = None
) -> tuple[JobFile, list[dict[str, Any]]]:
    """Cuts the input if the job asks for it. Returns the job and the failed files."""
    if not job.options.get("divide") or job.data:
        return job, []
    if job.plan.source in ("blobs", "paths", "texts"):
        raise usage("divide=True shares the records of a file, and here a file is one record")
    if job.options.get("skip_bad_records"):
        # The job that cuts is one of `each`, which leaves out only whole files.
        raise usage(
            "divide=True cannot skip bad records",
            'share the file with split_size="1MiB" instead, or leave out skip_bad_records',
        )
    if job.options.get("keep_others"):
        # A file that has shrunk would keep the results of its last pieces.
        raise usage("keep_others=True knows files, and not their pieces", "leave out divide")
    source = Plan(source=job.plan.source)
    first = type(flow)(flow._cluster, flow._inputs, pieces.options_of_cutting(job.options), source)
    later = {"final_output": job.options.get("final_output", output)}
    with places.add("pieces").writing() as place:
        cut = first._run(pieces.Cutting(job.plan, slots_of(job.workers)), later, place)
    if job.workers is None and (job.plan.steps or not isinstance(job.plan.sink, sinks.File)):
        # A folder is read in the order of its names, and records must keep that of the inputs.
        for number, file in enumerate(files_by_input(Path(place))):
            file.rename(f"{place}/{number:09}")
    plan = replace(job.plan, source="table" if job.plan.source == "table" else "step")
    options = {name: it for name, it in job.options.items() if name not in pieces.READING}
    return replace(job, plan=plan, inputs=[place], options=options, has_pieces=True), cut.failures
