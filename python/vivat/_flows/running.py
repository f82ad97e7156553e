"""Runs or submits a flow as if it were one job: it checks first, and cleans up in any case."""

from __future__ import annotations

import re
from collections.abc import Iterator, Mapping
from contextlib import ExitStack, contextmanager
from dataclasses import replace
from typing import TYPE_CHECKING, Any

from vivat import sinks
from vivat._client import listing
from vivat._client.command import cleaning_up
from vivat._client.result_inputs import refuse_copies
from vivat._client.scratch import Places
from vivat._client.secret_names import merged
from vivat._flows import early_checks, uses
from vivat._flows.flow_job import check_source, divided, job_of, name_failed_items
from vivat._flows.keywords import OF_INPUT, without
from vivat._flows.staging import Report, add_reports, carrying, reading
from vivat.combining import Staging, with_options, with_sides
from vivat.errors import Conflict, usage
from vivat.job import NO_INPUT

if TYPE_CHECKING:
    from vivat.flow import Flow
    from vivat.job import Job
    from vivat.result import Result


@contextmanager
def call(flow: Flow[Any], output: str | None = None) -> Iterator[Staging]:
    """Surrounds the jobs of a flow that has all keywords of its call."""

    def guard(report: Report) -> None:
        if output:
            early_checks.guard_output(flow._cluster, output, flow._options, report.failures)

    # `reuse` keeps what was drawn before.
    flows = [] if flow._options.get("reuse") else with_sides(flow)
    reads_cache = any(branch.staged for one in with_sides(flow) for branch in one._branches)
    with cleaning_up(), listing.shared(is_next_round=reads_cache), ExitStack() as stack:
        _check(flow, output)
        with uses.counting(use for one in flows for use in one._uses):
            is_wanted = any(one._options.get("keep_going") for one in with_sides(flow))
            yield Staging(Places(flow._cluster, stack), output, guard, wants_keep_going=is_wanted)


def _check(flow: Flow[Any], output: str | None) -> None:
    """Raises what a later job of the flow would, before an earlier one has done any work."""
    if flow._branches and flow._options.get("reuse"):
        raise usage("reuse=True is not for a cached flow", "use overwrite=True")
    flows = list(with_sides(flow))
    for branch in (branch for one in flows for branch in one._branches):
        if branch.staged:
            branch.staged.check_exists()
    if not flow._sides:
        return
    for name in ("reuse", "keep_others"):
        if any(one._options.get(name) for one in flows):
            raise usage(f"{name}=True is not for a join or a union", "use overwrite=True")
    carrying([(one._plan, one._join) for one in flows])
    if output and "final_output" not in flow._options:
        early_checks.check_output(flow._cluster, output, flow._options)
    for source in flows:
        if not source._sides and not source._branches:
            check_source(source._plan, source._options)
            early_checks.check_inputs(flow._cluster, source._inputs)


def run(
    flow: Flow[Any], sink: sinks.Sink, options: Mapping[str, Any], output: str | None
) -> Result:
    """Runs the jobs of a flow's sides and then its own, and waits for them."""
    keyed = key_options(flow, sink, options, output)
    flow = with_options(flow, {**options, **keyed})
    if flow._cluster._earlier(keyed):
        # The command only waits for the key's job and fetches its result, so any job will do.
        kept = ("overwrite", "output_format", "progress", "secret", "timeout", *keyed)
        flags = {name: flow._options[name] for name in kept if name in flow._options}
        result = flow._cluster.files(NO_INPUT, **flags)._run_job(sinks.Everything(), output)
        name_failed_items(flow, result)
        return result
    with call(flow, output) as staging:
        last = staging.resolved(flow, sink)
        if _may_empty_dataset(last, sink, output):
            last = staging.finished(last)
        result = staging.run(last, sink, output)
    add_reports(result, list(staging.reports.values()))
    return result


def _may_empty_dataset(flow: Flow[Any], sink: sinks.Sink, output: str | None) -> bool:
    """Returns true if a job would replace a dataset even after all of its inputs have failed."""
    # Workers guard a dataset only if each input has a file. The files of `each` cannot be staged.
    if isinstance(sink, sinks.File) and not (flow._plan.steps and sink.suffix):
        return False
    is_dataset = output is not None and output.startswith("vivat://")
    return is_dataset and all(map(flow._options.get, ("keep_going", "overwrite")))


def key_options(
    flow: Flow[Any], action: object, options: Mapping[str, Any], output: str | None
) -> dict[str, Any]:
    """Returns the options by which a repeated call finds its job, if it has a key."""
    key = merged(flow._options, options).get("key")
    if key is None:
        return {}
    from vivat._flows.repeating import call_fingerprint

    return {"key": key, "fingerprint": call_fingerprint(flow, action, options, output)}


def cached(flow: Flow[Any], options: Mapping[str, Any]) -> Flow[Any]:
    """Runs a flow, and returns one that reads its records."""
    from vivat._flows.repeating import call_fingerprint

    flow = with_options(flow, options)
    if options.get("key") or flow._options.get("reuse"):
        raise usage("cache takes neither key nor reuse: it ends with the script", "use save")
    with call(flow) as staging:
        branch = staging.cache(staging.resolved(flow))
        assert branch.staged is not None
        branch.staged.fingerprint = call_fingerprint(flow, None, {}, None)
    return replace(reading(flow, [branch], without(flow._options, OF_INPUT)), _rank=flow._rank)


def submit(flow: Flow[Any], key: str | None, options: Mapping[str, Any]) -> Job:
    """Runs the jobs of a flow's sides, and starts its own."""
    from vivat._flows.repeating import flow_fingerprint, if_same

    cluster = flow._cluster
    fingerprint = None if key is None else flow_fingerprint(flow, options)
    if earlier := cluster._earlier({"key": key, "fingerprint": fingerprint}):
        return cluster._submitted(earlier)
    flow = with_options(flow, options)
    # Older masters would report a known key only after the sides or pieces were made again.
    has_earlier_jobs = flow._sides or flow._branches or flow._options.get("divide")
    if key is not None and has_earlier_jobs and (own := cluster._own_job(key)):
        return if_same(own, key, fingerprint)
    try:
        return _submit_new(flow, key, fingerprint)
    except Conflict as error:
        # Take the job id from the error, because other users' jobs may have the same key.
        known = re.search(r"\bjob-\d+\b", error.message.replace(f"`{key}`", ""))
        if error.code != "key-conflict" or known is None:
            raise
    return if_same(cluster.job(known[0]), key, fingerprint)


def _submit_new(flow: Flow[Any], key: str | None, fingerprint: str | None) -> Job:
    output = flow._options.get("output")
    with call(flow, output and str(output)) as staging:
        if flow._sides and flow._cluster.live_workers() is None:
            raise usage("submit needs a cluster", "call vivat.connect(address), or use collect()")
        flow = staging.split(staging.resolved(flow))
        refuse_copies(flow._inputs)
        new, _ = divided(flow, job_of(flow, sinks.Everything()), staging.places)
        with new.written(keep=True, key=key, fingerprint=fingerprint) as file:
            job = flow._cluster.submit(file, key=key, fingerprint=fingerprint, **new.flags())

        # The job still needs its pieces, sides and caches.
        staging.places.keep()
        for branch in flow._branches:
            if branch.staged:
                branch.staged.place.keep()
        return job
