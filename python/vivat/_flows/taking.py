"""`take`: calls the functions of a flow on few more records than it returns.

Tasks know nothing of each other, so each would make as many records as are wanted. Instead, a job
runs only some of its inputs, and lists the others. Further jobs run more, until there is enough.
"""

from __future__ import annotations

import os
from collections.abc import Mapping
from dataclasses import replace
from itertools import groupby
from operator import itemgetter
from pathlib import Path
from typing import TYPE_CHECKING, Any

from vivat import sinks
from vivat._flows.keywords import may_share_job
from vivat._flows.running import call
from vivat.batches import Batching
from vivat.combining import Staging, continued, with_options

if TYPE_CHECKING:
    from vivat.flow import Flow

# While nothing is found, a job runs this many inputs for each that has run: a thousand take six.
_GROWTH = 3
# What tasks call the first input of a cached flow.
_FIRST_PART = "0/part-00000"


def taken(flow: Flow[Any], number: int, options: Mapping[str, Any]) -> list[Any]:
    """Returns the first records of a flow."""
    flow = with_options(flow, options)
    with call(flow) as staging:
        return _taken(staging, flow, number)


def _taken(staging: Staging, flow: Flow[Any], number: int) -> list[Any]:
    # A key names one job.
    if not flow._sides or flow._join or flow._plan.steps or flow._options.get("key"):
        return _from_source(staging, staging.resolved(flow), number)
    records: list[Any] = []
    for side in flow._sides:
        if len(records) >= number:
            break
        if flow._plan.operations:
            if not may_share_job(side._options, flow._options):
                side = staging.fitted(staging.resolved(side), flow)
            # The records of a union are never typed batches.
            side = continued(side._with(iter), flow)
        records += _taken(staging, side, number - len(records))
    return records


def _from_source(staging: Staging, flow: Flow[Any], number: int) -> list[Any]:
    if flow._plan.steps or not flow._plan.operations or _allows_one_job(flow) or not number:
        return _from_all_inputs(staging, flow, number)
    return _from_first_inputs(staging, _lazy(staging.split(flow)), number)


def _allows_one_job(flow: Flow[Any]) -> bool:
    """Returns true if the flow has a key, which names one job, or a pipe, which is read once."""
    paths = (Path(name) for name in flow._inputs if os.path.exists(name))
    return bool(flow._options.get("key")) or any(path.is_fifo() for path in paths)


def _from_all_inputs(staging: Staging, flow: Flow[Any], number: int) -> list[Any]:
    return list(staging.run(flow, sinks.First(number)).values())


def _lazy(flow: Flow[Any]) -> Flow[Any]:
    """Returns a flow that neither cuts all files first, nor filters whole batches of a table."""
    plan = flow._plan
    if not any(isinstance(operation, Batching) for operation in plan.operations):
        plan = replace(plan, operations=(iter, *plan.operations))
    return replace(flow, _plan=plan, _options={**flow._options, "divide": False})


def _from_first_inputs(staging: Staging, flow: Flow[Any], number: int) -> list[Any]:
    records: list[Any] = []
    done = 0
    names = list(flow._slices())
    if not names:
        # Only a job knows the inputs. It also runs the first, if we can tell that one's name.
        listed = _run(staging, flow, number, [sinks.FIRST_SPLIT, *flow._inputs[:1], _FIRST_PART])
        names = [name for name, _ in listed]
        if listed and listed[0][1] is not None:
            records, done = listed[0][1], 1

    while len(records) < number and done < len(names):
        missing = number - len(records)
        chosen = names[done : done + _input_count(flow, done, len(records), missing)]
        made = dict(_run(staging, flow, missing, chosen))
        if flow._inputs and made.keys() != set(names) and not flow._options.get("keep_going"):
            # The input has changed between the jobs, or was split in another way.
            return _from_all_inputs(staging, flow, number)
        records += [record for name in chosen for record in made.get(name) or ()]
        done += len(chosen)
    return records[:number]


def _input_count(flow: Flow[Any], done: int, found: int, missing: int) -> int:
    """Returns how many inputs the next job runs, when `done` inputs have given `found` records."""
    if found:
        # Without the lower bound, a long run of inputs without records could take a job for each.
        return max(done // 2, -(-missing * done // found))
    if done:
        return done * _GROWTH
    if slices := flow._slices():
        return -(-missing // max(1, *map(len, slices.values())))
    return missing if flow._plan.source == "blobs" else 1


def _run(
    staging: Staging, flow: Flow[Any], number: int, chosen: list[str]
) -> list[tuple[str, list[Any] | None]]:
    """Returns the inputs in their order, each with its first records if it was chosen."""
    listed = staging.run(flow, sinks.FirstOfChosen(number, chosen)).values()
    names = set(chosen)
    return [
        (name, [record for _, records in group for record in records] if name in names else None)
        for name, group in groupby(listed, itemgetter(0))
    ]
