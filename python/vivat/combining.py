"""Turns a flow with sides, which is a union or a join, into jobs with one source each.

A job reads one kind of input, and all its functions have the same keywords. A side that does not
fit into the last job first runs as a job that stages its records. These sides need none:

- plain items, and cached flows even after `map`, `filter` and `flat_map`: they become branches;
- the left side of a join, if the right side is small enough to travel with the functions.

`keep_going` must know the input that each record came from. That may take a copy of the records,
and after a large join another shuffle.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, field, replace
from functools import partial
from inspect import isgeneratorfunction
from operator import itemgetter
from typing import TYPE_CHECKING, Any, Callable

from vivat import joining, origins, shuffles, sinks
from vivat._client.command import holding_failed_inputs, warn_of_failed_inputs
from vivat._client.result_inputs import is_empty
from vivat._client.scratch import Places, Scratch
from vivat._client.secret_names import merged, secrets_in
from vivat._flows import keywords
from vivat._flows.code_traits import is_plain_key, only_selects
from vivat._flows.keywords import OF_INPUT, OF_OUTPUT, may_share_job, without
from vivat._flows.staging import Branch, Report, Staged, carrying, estimated_bytes, plan_of, reading
from vivat.batches import Batching
from vivat.errors import FunctionFailed, JobFailed, usage
from vivat.folders import Filling
from vivat.plan import Operation, Plan, untagged

if TYPE_CHECKING:
    from vivat.flow import Flow
    from vivat.result import Result

# A right side within both limits is looked up. A line has up to a thousand records.
LOOKUP_BYTES_MAX = 32 << 20
_LOOKUP_LINES_MAX = 1024
# These sinks call no function, and take any record.
_PLAIN_SINKS = (sinks.Everything, sinks.Number, sinks.First)
_NOT_BY_INPUT = (
    "keep_going leaves out inputs, and records forget theirs in a shuffle, or in a cache() without "
    "keep_going; write cache(keep_going=True), or catch the exception in the function"
)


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
    options = keywords.of_all([side._options for side in sides])
    if join is None:
        # A union that grows in a loop would otherwise copy its first records again and again.
        sides = [inner for side in sides for inner in _united(side)]
    return type(first)(first._cluster, (), options, _sides=tuple(sides), _join=join)


def _united(flow: Flow[Any]) -> Sequence[Flow[Any]]:
    return flow._sides if flow._sides and not flow._join and _is_bare(flow) else [flow]


def with_sides(flow: Flow[Any]) -> Iterator[Flow[Any]]:
    """Yields a flow, its sides, their sides, and so on."""
    yield flow
    for side in flow._sides:
        yield from with_sides(side)


def with_options(flow: Flow[Any], options: Mapping[str, Any]) -> Flow[Any]:
    """Gives the keywords of a call to a flow and all of its sides."""
    sides = tuple(with_options(side, options) for side in flow._sides)
    return replace(flow, _options=merged(flow._options, options), _sides=sides)


def continued(source: Flow[Any], rest: Flow[Any]) -> Flow[Any]:
    """Returns a flow that applies the operations, shuffles and keywords of `rest` to `source`."""
    needs = dict(source._needs)
    for segment, amounts in rest._needs.items():
        shifted = segment + len(source._plan.steps)
        needs[shifted] = {**needs.get(shifted, {}), **amounts}
    for operation in rest._plan.operations:
        source = source._with(operation)
    plan = replace(source._plan, steps=(*source._plan.steps, *rest._plan.steps))
    options = merged(source._options, without(rest._options, OF_INPUT))
    return replace(source, _plan=plan, _needs=needs, _options=options)


@dataclass
class Staging:
    """Runs the jobs of one call."""

    places: Places
    # Where the call's result will be. No job takes that for an input.
    output: str | None = None
    # It is called after a job has left out all of its inputs, and may raise an error.
    guard: Callable[[Report], None] = lambda _: None
    reports: dict[str, Report] = field(default_factory=dict)
    # Whether the user has asked for `keep_going`, which not every job can have.
    wants_keep_going: bool = False

    def resolved(self, flow: Flow[Any], sink: sinks.Sink | None = None) -> Flow[Any]:
        """Returns a flow without sides that gives the same records, perhaps to a call's sink."""
        # After a shuffle, the sink does not depend on the inputs.
        sink = None if flow._plan.steps else sink
        if flow._join:
            files = sink if isinstance(sink, sinks.File) else None
            return continued(self._joined(flow, flow._join, files), flow)
        if flow._sides:
            return self._united(flow, [self.resolved(side) for side in flow._sides], sink)
        if not flow._branches:
            return _without_empty_inputs(flow)
        for branch in flow._branches:
            if branch.staged:
                self._add_reports(branch.staged.reports)
        cached = continued(_reading(flow, flow._branches), flow)
        return cached if flow._options.get("keep_going") else _strict(cached)

    def fitted(self, side: Flow[Any], flow: Flow[Any]) -> Flow[Any]:
        """Returns a resolved side so that the functions of `flow` may follow in its job."""
        return side if _fits(side, flow) else _reading(flow, self.stage(side))

    def finished(self, flow: Flow[Any]) -> Flow[Any]:
        """Runs all functions of a resolved flow, and returns a flow that copies the records."""
        return _strict(_reading(flow, self.stage(flow)))

    def split(self, flow: Flow[Any]) -> Flow[Any]:
        """Returns a resolved flow with a file for each input that `keep_going` may leave out."""
        if not flow._branches or not flow._options.get("keep_going"):
            return flow
        first, *others = flow._branches
        if not others and first.staged and first.staged.is_split:
            return flow
        if not _has_bytes(flow):
            # There would be no files.
            return _strict(flow)
        files = self._stage_with(_copying(flow), origins.Splitting(), self.places.add("side"), True)
        return continued(_reading(flow, files), flow)

    def run(self, flow: Flow[Any], sink: sinks.Sink, output: str | None = None) -> Result:
        """Runs the job of a resolved flow. Its failures name the user's inputs."""
        if not flow._branches:
            return flow._run_job(sink, output)
        if _is_bare(flow) and type(sink) in _PLAIN_SINKS:
            flow = _strict(flow)
        flow = self.split(flow)
        try:
            with holding_failed_inputs():
                result = flow._run_job(sink, output)
        except JobFailed as error:
            is_unexpected = self.wants_keep_going and isinstance(error, FunctionFailed)
            if (is_unexpected or "keep-going" in error.hint) and not flow._options.get(
                "keep_going"
            ):
                error.hint = _NOT_BY_INPUT
                if isinstance(error, FunctionFailed):
                    error._shows_hint = self.wants_keep_going
            raise
        if result.failures:
            self._name_origins(flow, result.failures)
            warn_of_failed_inputs(result.failures, result.job["input_counts"]["total"])
        return result

    def cache(self, flow: Flow[Any]) -> Branch:
        """Stages a resolved flow in a place that outlives the call."""
        place = Scratch(flow._cluster, "cache")
        try:
            (branch,) = self.stage(flow, place)
        except BaseException:
            place.remove()
            raise
        assert branch.staged is not None
        branch.staged.reports = self.reports
        return branch

    def stage(
        self, flow: Flow[Any], place: Scratch | None = None, keeps_names: bool = False
    ) -> list[Branch]:
        """Runs a resolved flow. Returns the branch with its records, unless it has no files."""
        # This may tell that there is nothing to leave out.
        flow = self.split(flow)
        place, is_marked = place or self.places.add("side"), _keeps_going(flow)
        sink: sinks.Sink = origins.Marking(place.name) if is_marked else sinks.Between()
        if keeps_names:
            sink = origins.Named(sink)
        return self._stage_with(flow, sink, place, is_marked)

    def _stage_with(
        self, flow: Flow[Any], sink: sinks.Sink, place: Scratch, is_marked: bool
    ) -> list[Branch]:
        options = {"final_output": self.output, **without(flow._options, OF_OUTPUT)}
        with place.writing() as path:
            result = self.run(replace(flow, _options=options), sink, path)
        items = flow._slices() if is_marked and flow._plan.source == "items" else {}
        if report := Report.from_result(result, items):
            self._add_reports({place.name: report})

        staged = Staged(
            place,
            estimated_bytes(result.job),
            carrying(plan_of(flow)),
            is_marked=is_marked,
            is_split=isinstance(sink, sinks.File),
            is_empty=(result.job.get("input_counts") or {}).get("succeeded") == 0,
        )
        return [] if staged.is_split and staged.is_empty else [Branch(staged)]

    def _add_reports(self, reports: Mapping[str, Report]) -> None:
        self.reports.update(reports)
        for report in reports.values():
            if report.has_only_failures:
                self.guard(report)

    def _name_origins(self, flow: Flow[Any], failures: list[dict[str, Any]]) -> None:
        """Replaces the names of staged files by those of the inputs that they were made from."""
        listed = _copying(flow)._run_job(origins.Listing()).values()
        known = {file: (side, name) for file, side, name in listed}
        for failure in failures:
            file = failure["input"].partition(f"{flow._branches[0].name}/")[2]
            side, failure["input"] = known.get(file, ("", failure["input"]))
            if side in self.reports and self.reports[side].items:
                failure["items"] = self.reports[side].items.get(failure["input"], [])

    def _united(
        self, flow: Flow[Any], sides: list[Flow[Any]], sink: sinks.Sink | None
    ) -> Flow[Any]:
        if _continues_in_sides(flow, sides, sink):
            head, flow = _first_functions(flow)
            if head._plan.operations:
                sides = [continued(self.fitted(side, head)._with(iter), head) for side in sides]

        source = _reading(flow, self._branches(flow, sides))
        source = source if all(map(_keeps_going, sides)) else _strict(source)
        if isinstance(sink, sinks.File) and not (_keeps_going(source) and _has_bytes(source)):
            # Files are named after their inputs, and the parts of all sides have the same names.
            source = _reading(flow, self.stage(source))
        return continued(source, flow)

    def _branches(self, flow: Flow[Any], sides: Sequence[Flow[Any]]) -> list[Branch]:
        """Returns the branches that give the records of resolved sides to `flow`."""
        branches: dict[str, Branch] = {}
        for side in sides:
            for branch in _as_branches(side, flow) or self.stage(side):
                own = self._renamed(branch, flow) if branch.name in branches else branch
                branches[own.name] = own
        return list(branches.values())

    def _renamed(self, branch: Branch, flow: Flow[Any]) -> Branch:
        """Returns a branch with other paths, because a job reads each path only once."""
        if branch.staged and not branch.staged.place.is_dataset:
            return replace(branch, staged=branch.staged.linked(self.places.add("side")))
        return self.stage(_reading(flow, [branch]))[0]

    def _joined(self, flow: Flow[Any], join: Join, files: sinks.File | None) -> Flow[Any]:
        right = self.resolved(flow._sides[1])
        if _may_key_in_each_task(right, join.right_key, flow):
            rights, right_key = _tagged(right, join.right_key, False), join.right_key
        else:
            right = _strict(_reading(flow, self.stage(_tagged(right, join.right_key, False))))
            rights, right_key = right, None

        lines = _lines_if_small(right)
        if lines is None:
            return self._shuffled(flow, join, rights)

        def looked_up(left: Flow[Any], key_of: Callable[[Any], Any]) -> Flow[Any]:
            lookup = joining.Lookup(key_of, lines, join.keeps_unmatched, right_key)
            return left._with(carrying(plan_of(right)))._with(lookup)

        left = self.resolved(flow._sides[0], files)
        lefts = _tagged(left, join.left_key, True)
        if _fits(left if only_selects(join.left_key) else lefts, flow):
            return looked_up(left, join.left_key)
        staged = self.stage(lefts, keeps_names=files is not None and not left._plan.steps)
        return looked_up(_reading(flow, staged), itemgetter(0))._with(untagged)

    def _shuffled(self, flow: Flow[Any], join: Join, rights: Flow[Any]) -> Flow[Any]:
        """Joins in a shuffle, which needs the tagged records of the right side first."""
        lefts = _tagged(self.resolved(flow._sides[0]), join.left_key, True)
        shuffle = joining.Joining(join.keeps_unmatched)
        if not _keeps_going(lefts):
            return _strict(_reading(flow, self._branches(flow, [rights, lefts])))._shuffled(shuffle)

        # As after a lookup, a later function that fails leaves out one input of the left side.
        marked = [replace(one, operations=(origins.with_markers,)) for one in self.stage(lefts)]
        source = _strict(_reading(flow, [*self._branches(flow, [rights]), *marked]))
        joined = source._shuffled(shuffle)._with(origins.keyed_by_marker)
        joined = joined._shuffled(shuffles.Grouping(origins.ungrouped))
        (branch,) = self._stage_with(joined, origins.Remarking(), self.places.add("side"), True)
        has_pairs = branch.staged and branch.staged.lines(flow._cluster, 0, 0) != []
        return _reading(flow, [branch] if has_pairs else [])


def _reading(flow: Flow[Any], branches: Sequence[Branch]) -> Flow[Any]:
    return reading(flow, branches, without(flow._options, OF_INPUT))


def _copying(flow: Flow[Any]) -> Flow[Any]:
    """Returns a flow that reads the same branches, and calls no function of the user."""
    options = without(flow._options, (*OF_INPUT, *OF_OUTPUT, "needs"))
    return _strict(reading(flow, flow._branches, options))


def _strict(flow: Flow[Any]) -> Flow[Any]:
    return replace(flow, _options=without(flow._options, ["keep_going"]))


def _tagged(side: Flow[Any], key_of: Callable[[Any], Any], is_left: bool) -> Flow[Any]:
    return side._with(partial(joining.tagged, key_of, is_left))


def _keeps_going(flow: Flow[Any]) -> bool:
    """Returns true if an exception in the next function would leave out an input."""
    return bool(flow._options.get("keep_going")) and not flow._plan.steps


def _has_bytes(flow: Flow[Any]) -> bool:
    return any(branch.staged and not branch.staged.is_empty for branch in flow._branches)


def _is_bare(flow: Flow[Any]) -> bool:
    """Returns true if a flow gives the records of its source as they are."""
    has_operations = flow._plan.operations or any(branch.operations for branch in flow._branches)
    return not has_operations and not flow._plan.steps


def _fits(side: Flow[Any], flow: Flow[Any]) -> bool:
    """Returns true if the keywords of `flow` change nothing for a resolved side."""
    if not _is_bare(side):
        return may_share_job(side._options, flow._options)
    # A secret also decides which server a URL leads to.
    has_urls = any("://" in name for name in side._inputs)
    return not has_urls or secrets_in(side._options) == secrets_in(flow._options)


def _as_branches(side: Flow[Any], flow: Flow[Any]) -> list[Branch]:
    """Returns the branches of a resolved side if it needs no job before that of `flow`."""
    if side._branches and _is_bare(side):
        return list(side._branches)
    operations = side._plan.operations
    if side._plan.steps or _keeps_going(side) or any(map(_needs_own_job, operations)):
        return []
    # A side's functions should not hold the GPU of a later one.
    if not _fits(side, flow) or (0 in flow._needs and not _is_bare(side)):
        return []
    if side._plan.source == "items":
        # Functions over items get a fresh process for each task, and those of branches share one.
        return [] if operations else [Branch(items=side._local)]
    return [replace(one, operations=(*one.operations, *operations)) for one in side._branches]


def _needs_own_job(operation: Operation) -> bool:
    """Returns true if an operation changes how its task runs, which only a plan's own ones can."""
    function = getattr(operation, "function", None)
    return isinstance(operation, Batching) or isgeneratorfunction(function)


def _continues_in_sides(
    union: Flow[Any], sides: Sequence[Flow[Any]], sink: sinks.Sink | None
) -> bool:
    """Returns true if the jobs of a union's sides should call the functions after it."""
    if not all(map(_keeps_going, sides)):
        # A job has `keep_going` for all of its inputs, or for none.
        return any(map(_keeps_going, sides))
    # The last job then cannot fail, so no job must split the records by their inputs.
    has_own_jobs = all(not side._branches and _fits(side, union) for side in sides)
    return has_own_jobs and type(sink) is sinks.Everything


def _first_functions(flow: Flow[Any]) -> tuple[Flow[Any], Flow[Any]]:
    """Divides a flow into the operations before its first shuffle, and the rest."""
    # The folders of `each` cannot be staged.
    late = tuple(one for one in flow._plan.operations if isinstance(one, Filling))
    early = tuple(one for one in flow._plan.operations if one not in late)
    later_needs = dict(flow._needs)
    needs = {0: later_needs.pop(0)} if 0 in later_needs else {}
    rest = replace(flow, _plan=replace(flow._plan, operations=late), _needs=later_needs)
    return replace(flow, _plan=Plan(early), _needs=needs), rest


def _may_key_in_each_task(right: Flow[Any], key_of: Callable[[Any], Any], flow: Flow[Any]) -> bool:
    """Returns true if a right side's records are at hand, and each task would get the same keys."""
    if not _is_bare(right) or _keeps_going(right):
        return False
    if right._plan.source == "items":
        # Only items in files are searched for the values of secrets.
        is_at_hand = not secrets_in(flow._options)
    else:
        is_at_hand = len(right._branches) == 1 and right._branches[0].staged is not None
    has_same_keywords = may_share_job(right._options, flow._options)
    return is_at_hand and (only_selects(key_of) or (has_same_keywords and is_plain_key(key_of)))


def _lines_if_small(right: Flow[Any]) -> list[bytes] | None:
    if right._branches and (staged := right._branches[0].staged):
        return staged.lines(right._cluster, LOOKUP_BYTES_MAX, _LOOKUP_LINES_MAX)
    from vivat._flows.local_values import lines_if_small

    return lines_if_small(right._local, LOOKUP_BYTES_MAX, _LOOKUP_LINES_MAX)


def _without_empty_inputs(flow: Flow[Any]) -> Flow[Any]:
    """Leaves out results without rows, because a job refuses a folder without files."""
    if flow._plan.source not in ("rows", "table") or not flow._inputs:
        return flow
    if inputs := tuple(name for name in flow._inputs if not is_empty(name)):
        return replace(flow, _inputs=inputs)
    return continued(flow._cluster.items([]), flow)
