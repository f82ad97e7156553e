"""Flows with several sources: unions and joins.

A job reads one kind of input. So each side first runs as a job that stages its records, in a
temporary folder or a dataset, and the flow then reads those. The left side of a join is not staged
if the right side is small enough to travel with the functions.
"""

from __future__ import annotations

import io
import secrets
from collections import Counter
from collections.abc import Mapping, Sequence
from contextlib import ExitStack
from dataclasses import dataclass, field, replace
from functools import partial
from tempfile import TemporaryDirectory
from typing import TYPE_CHECKING, Any, Callable

from vivat import joining, pieces, sinks
from vivat.errors import usage
from vivat.plan import Carrying, Plan
from vivat.result_inputs import is_empty
from vivat.secret_names import merged, only_secrets

if TYPE_CHECKING:
    from vivat.flow import Flow
    from vivat.result import Result

# A right side within both limits is looked up. A line has up to a thousand records.
LOOKUP_BYTES_MAX = 32 << 20
_LOOKUP_LINES_MAX = 1024
# Options that only the jobs get which read the user's inputs, or only the last job.
_OF_INPUT = (*pieces.READING, "divide", "keep_going", "skip_bad_records", "split_size")
_OF_OUTPUT = ("overwrite", "reuse", "keep_others", "key", "fingerprint", "notify", "output_format")


@dataclass(frozen=True)
class Join:
    """How the two sides of a flow are joined."""

    left_key: Callable[[Any], Any]
    right_key: Callable[[Any], Any]
    keeps_unmatched: bool


def combined(sides: Sequence[Flow[Any]], join: Join | None = None) -> Flow[Any]:
    """Returns the join of two flows, or else the union of all."""
    first = sides[0]
    if any(side._cluster._flags != first._cluster._flags for side in sides):
        raise usage("the flows belong to different clusters", "begin all with the same cluster")
    options = {
        name: value
        for side in reversed(sides)
        for name, value in _without(side._options, _OF_INPUT).items()
        if value is not None
    }
    options.update(only_secrets(*(side._options for side in sides)))
    if join is None:
        # A union that grows in a loop would otherwise copy its first records again and again.
        sides = [inner for side in sides for inner in _united(side)]
    return type(first)(first._cluster, (), options, _sides=tuple(sides), _join=join)


def _united(flow: Flow[Any]) -> Sequence[Flow[Any]]:
    is_more = flow._join or flow._plan.operations or flow._plan.steps
    return flow._sides if flow._sides and not is_more else [flow]


def continued(source: Flow[Any], rest: Flow[Any]) -> Flow[Any]:
    """Returns a flow that applies the operations and shuffles of `rest` to `source`."""
    needs = dict(source._needs)
    for segment, amounts in rest._needs.items():
        shifted = segment + len(source._plan.steps)
        needs[shifted] = {**needs.get(shifted, {}), **amounts}
    for operation in rest._plan.operations:
        source = source._with(operation)
    plan = replace(source._plan, steps=(*source._plan.steps, *rest._plan.steps))
    own = {name: value for name, value in source._options.items() if value is not None}
    options = merged(_without(rest._options, _OF_INPUT), own)
    return replace(source, _plan=plan, _needs=needs, _options=options)


@dataclass
class Staging:
    """Runs the jobs that come before a flow's own. `stack` removes what they have staged."""

    stack: ExitStack
    # The keywords of the call that runs the flow.
    options: Mapping[str, Any]
    output: str | None = None
    _results: list[Result] = field(default_factory=list)

    def resolved(self, flow: Flow[Any], writes_files: bool = False) -> Flow[Any]:
        """Returns a flow with one source that gives the same records. It has all options."""
        flow = replace(flow, _options=merged(flow._options, self.options))
        if not flow._sides:
            return _without_empty_inputs(flow)
        if flow._options.get("reuse"):
            raise usage("reuse=True is not for a join or a union", "use overwrite=True")

        names_files = writes_files and not flow._plan.steps
        if flow._join:
            return continued(self._joined(flow, flow._join, names_files), flow)
        source = _reading(flow, [self._stage(self.resolved(side)) for side in flow._sides])
        if names_files:
            # Files are named after their inputs, and the parts of all sides have the same names.
            source = _reading(flow, [self._stage(source)])
        return continued(source, flow)

    def add_to(self, result: Result) -> None:
        """Adds the failed inputs and the functions' counters of these jobs to the last one's."""
        if not self._results:
            return
        result.failures[:0] = [failure for side in self._results for failure in side.failures]
        counters = Counter[str](result.job.get("counters"))
        for side in self._results:
            counts = side.job.get("counters", {})
            counters.update({name: counts[name] for name in counts if name.startswith("python.")})
        result.job = {**result.job, "counters": dict(counters)}

    def _joined(self, flow: Flow[Any], join: Join, names_files: bool) -> Flow[Any]:
        left, right = flow._sides
        rights = self._stage(
            self.resolved(right)._with(partial(joining.tagged, join.right_key, False))
        )
        lines = _lines_if_small(self._results[-1])
        if lines is not None:
            lookup = joining.Lookup(join.left_key, lines, join.keeps_unmatched)
            return self.resolved(left, names_files)._with(_carrying(flow))._with(lookup)

        lefts = self._stage(self.resolved(left)._with(partial(joining.tagged, join.left_key, True)))
        return _reading(flow, [rights, lefts])._shuffled(joining.Joining(join.keeps_unmatched))

    def _stage(self, flow: Flow[Any]) -> str:
        """Runs a flow with one source, and returns where its records are."""
        name = f"side-{secrets.token_hex(8)}-{len(self._results)}"
        is_embedded = flow._cluster.live_workers() is None
        place = f"vivat://{name}"
        if is_embedded:
            place = f"{self.stack.enter_context(TemporaryDirectory(prefix='vivat-sides-'))}/{name}"
        options = {"final_output": self.output, **_without(flow._options, _OF_OUTPUT)}
        self._results.append(replace(flow, _options=options)._run_job(sinks.Between(), {}, place))
        if not is_embedded:
            self.stack.callback(flow._cluster.remove, name)
        return place


def _reading(flow: Flow[Any], places: Sequence[str]) -> Flow[Any]:
    """Returns a flow over what the sides of `flow` have staged."""
    plan = Plan(operations=(_carrying(flow),), source="step")
    return type(flow)(flow._cluster, tuple(places), _without(flow._options, _OF_INPUT), plan)


def _carrying(flow: Flow[Any]) -> Carrying:
    """Returns what a job needs to read the keys and records of a flow's sides."""
    from vivat.pickling import Pickler, refusal

    pickler = Pickler(io.BytesIO())
    earlier = [(side._plan, _carrying(side)) for side in flow._sides]
    try:
        pickler.dump((flow._join, earlier))
    except Exception as error:
        raise refusal(error, pickler.functions) from error
    classes = [thing for thing in pickler.definitions.values() if isinstance(thing, type)]
    return Carrying(classes, sorted(pickler.modules))


def _lines_if_small(staged: Result) -> list[bytes] | None:
    """Returns the lines as they are. Only tasks may unpickle them."""
    lines, size = [], 0
    with staged._source() as source:
        for line in source:
            lines.append(line)
            size += len(line)
            if size > LOOKUP_BYTES_MAX or len(lines) > _LOOKUP_LINES_MAX:
                return None
    return lines


def _without_empty_inputs(flow: Flow[Any]) -> Flow[Any]:
    """Leaves out results without rows, because a job refuses a folder without files."""
    if flow._plan.source not in ("rows", "table") or not flow._inputs:
        return flow
    if inputs := tuple(name for name in flow._inputs if not is_empty(name)):
        return replace(flow, _inputs=inputs)
    return continued(flow._cluster.items([]), flow)


def _without(options: Mapping[str, Any], names: Sequence[str]) -> dict[str, Any]:
    return {name: value for name, value in options.items() if name not in names}
