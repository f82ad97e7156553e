"""Jobs made of Python functions, which transform records and group them by key."""

from __future__ import annotations

import inspect
import os
import re
import secrets
from collections.abc import Iterable, Iterator, Mapping, Sequence
from contextlib import ExitStack
from dataclasses import dataclass, field, replace
from functools import partial
from operator import index, itemgetter
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import TYPE_CHECKING, Any, Callable, Generic, TypeVar, overload

from vivat import batches, groups, mapreduce, pieces, shuffles, sinks
from vivat import plan as planned
from vivat.combining import Join, Staging, combined
from vivat.command import cleaning_up, unknown_keyword
from vivat.errors import Conflict, NotFound, UsageError, usage
from vivat.idle_slots import remarking
from vivat.item_files import with_versions, without_version
from vivat.job import NO_INPUT
from vivat.job_file import JobFile, slots_of
from vivat.outputs import files_by_input
from vivat.plan import Operation, Plan, Step
from vivat.randomness import Capture
from vivat.result_inputs import refuse_copies
from vivat.saved import Saved, suffix_of
from vivat.schemas import has_schema
from vivat.secret_names import merged, only_secrets
from vivat.taking import taken
from vivat.uniting import confirmed, unite
from vivat.written import Table

if TYPE_CHECKING:
    from vivat.cluster import Cluster
    from vivat.job import Job
    from vivat.mapreduce import MapReduce
    from vivat.result import Result

# What mrjob would call, and Vivat does not.
_OF_MRJOB = re.compile(
    r"steps|combiner_(init|final)|(mapper|combiner|reducer)_(raw|cmd|pre_filter)"
)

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
    _plan: Plan = field(default_factory=Plan)
    # A list or an Arrow table of this process, instead of inputs.
    _local: Any = field(default=None, compare=False)
    # What tasks need, by the number of shuffles before them.
    _needs: Mapping[int, Mapping[str, Any]] = field(default_factory=dict)
    # What `top` compares, if it is given no function.
    _rank: Callable[[Any], Any] = _itself
    # The flows of a union or a join, instead of inputs.
    _sides: tuple[Flow[Any], ...] = ()
    _join: Join | None = None

    def __repr__(self) -> str:
        over = ", ".join(self._inputs) or self._plan.source
        if self._sides:
            over = "a join" if self._join else "a union"
        return f"<vivat.Flow over {over}; collect(), top(10) or save(...) run it>"

    if not TYPE_CHECKING:

        def __getattr__(self, name: str) -> Any:
            needs_key = name in ("join", "map_groups", "group", "reduce")
            advice = ': call key_by("column") or key_by(f) first' if needs_key else ""
            raise AttributeError(f"'Flow' object has no attribute {name!r}{advice}")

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

    def map_batches(
        self,
        function: Callable[..., Any],
        size: int | None = None,
        *,
        format: str | None = None,
        needs: Mapping[str, Any] | None = None,
        floats: bool = False,
        **unknown: Any,
    ) -> Flow[Any]:
        """Applies a function to batches of up to `size` records.

        A class is made once for each process, and then called with each batch. `format` is `list`,
        `arrow`, `pandas` or `numpy`; the default is `arrow` for tables, else `list`. `needs` is
        what each task reserves, like `{"gpu": 1}`. With `floats`, typed batches have floats in
        their columns of decimals.
        """
        for name in unknown:
            raise unknown_keyword(name, ("size", "format", "needs", "floats"))
        if format is not None and format not in batches.FORMATS:
            raise usage(f"format is one of {', '.join(batches.FORMATS)}, not {format!r}")
        if size is not None and index(size) < 1:
            raise usage(f"size is at least 1, not {size}")
        if isinstance(function, type) and "__call__" not in dir(function):
            raise TypeError(f"{function.__name__} needs a method __call__(self, batch)")
        batching = batches.Batching(_called(function), size, format)
        if floats:
            batching.has_floats = True
        flow = self._with(batching)
        if not needs:
            return flow
        segment = len(self._plan.steps)
        before = self._needs.get(segment, {})
        if any(before.get(name, amount) != amount for name, amount in needs.items()):
            raise usage("functions without a shuffle between them share a task: give needs= once")
        return replace(flow, _needs={**self._needs, segment: {**before, **needs}})

    def counts(self) -> Flow[tuple[T, int]]:
        """Counts equal records. Produces `(record, count)` pairs."""
        return self._shuffled(shuffles.Counting())

    def distinct(self) -> Flow[T]:
        """Keeps the first of equal records, which may be dicts and lists. They lose their order."""
        firsts = self.key_by(groups.as_key).reduce(groups.earlier).map(itemgetter(1))
        return replace(firsts, _rank=self._rank)

    def union(self, *others: Flow[U]) -> Flow[T | U]:
        """Appends the records of other flows. Equal records stay."""
        for other in others:
            if not isinstance(other, Flow):
                raise TypeError(f"union takes flows, like vivat.items(values), not {other!r:.100}")
        return combined([self, *others])

    @overload
    def key_by(self, function: Callable[[T], K]) -> KeyedFlow[K, T]: ...

    @overload
    def key_by(self, function: str | Sequence[str]) -> KeyedFlow[Any, T]: ...

    def key_by(self, function: Any) -> KeyedFlow[Any, T]:
        """Gives each record a key: what a function returns, a column, or a list of columns."""
        if isinstance(function, str):
            function = partial(groups.column, function)
        elif isinstance(function, (list, tuple)):
            function = partial(groups.columns, tuple(function))
        return KeyedFlow(self, _called(function))

    def map_reduce(self, job: MapReduce | type[MapReduce]) -> Flow[Any]:
        """Applies a class with a mapper and a reducer, and perhaps a combiner."""
        job = job() if isinstance(job, type) else job
        for name in dir(job):
            method = getattr(type(job), name, None)
            if callable(method) and _OF_MRJOB.fullmatch(name):
                raise usage(f"{name} would never be called", "`vivat mrjob` runs scripts of mrjob")
            if callable(method) and name.startswith(("mapper", "combiner", "reducer")):
                _called(method)
        pairs = self._with(partial(mapreduce.mapped, job))
        return pairs._shuffled(job.shuffle(), partial(mapreduce.reduced, job))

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
        """Returns the first records. Without a shuffle, it stops soon after it has them."""
        return taken(self, _amount(number), options)

    def top(self, number: int, key: Callable[[T], Any] | None = None, **options: Any) -> list[T]:
        """Runs the job and returns the largest records, by `key`.

        Pairs that `counts` and `reduce` made are compared by their value, unless `key` is given.
        After `map`, records are compared whole again.
        """
        largest = sinks.Largest(_amount(number), _called(key or self._rank))
        return self._values(largest, options)  # type: ignore[no-any-return]

    def save(
        self,
        output: str | os.PathLike[str],
        format: str | None = None,
        *,
        columns: Sequence[str] | None = None,
        partition_by: str | Sequence[str] = (),
        append: bool = False,
        **options: Any,
    ) -> Result:
        """Runs the job and lets workers write a directory, `vivat://NAME` or a prefix of a store.

        `format` is `parquet`, or `jsonl`, `csv` or `text`, perhaps with `.gz` or `.zst`; the
        default is the output's suffix, else text. `columns` names the fields of tuples. With
        `partition_by`, or the format `delta`, a query writes the records, as in `write_sql`. A
        Delta table also takes `merge_on`, `newest_by`, `delete_where` and `add_columns`.
        """
        if "only_new" in options:
            raise usage("only a query knows which files are new", "use write_sql(only_new=...)")
        delta_flags = ("merge_on", "newest_by", "delete_where", "add_columns")
        delta = {name: options.pop(name) for name in delta_flags if name in options}
        if delta and format != "delta":
            raise usage(f"{next(iter(delta))} needs a Delta table", 'add format="delta"')
        if format == "delta" or partition_by or append:
            table = {"partition_by": partition_by, "append": append, **delta}
            return self._save_table(output, format, columns, table, options)
        output, given = os.fspath(output), merged(self._options, options)
        suffix = suffix_of(output, format)
        is_per_file = self._plan.source in ("table", "blobs") or any(
            map(given.get, ("reuse", "keep_going"))
        )
        suffix = suffix or (".txt" if is_per_file and not self._plan.steps else "")
        if columns and suffix.partition(".txt")[0] == "":
            raise usage("text has no columns", 'add format="csv"')
        result = self._run(sinks.File(suffix, columns) if suffix else sinks.Text(), options, output)
        if not suffix:
            result._check_name(output)
            return result
        if not result.job.get("is_forgotten"):
            again = {**options, "key": given.get("key") and f"confirm-{result.job['job_id']}"}
            run_again = partial(self._run, sinks.File(suffix, columns), again, output)
            result = confirmed(result, run_again)
            unite(self._cluster, output, suffix, result.job, given)
        order = list(self._slices(given)) if given.get("reuse") else []
        saved = Saved(self._cluster, output, suffix, result, order, columns or ())
        saved._check_name(output)
        return saved

    def _save_table(
        self,
        output: str | os.PathLike[str],
        format: str | None,
        columns: Sequence[str] | None,
        table: Mapping[str, Any],
        options: Mapping[str, Any],
    ) -> Result:
        """Saves the records as Parquet, from which a query makes the table."""
        options = merged(self._options, options)
        if options.get("reuse"):
            raise usage("reuse=True needs a file for each input, and this table has others")
        # The key belongs to the job that changes the table.
        keyed = self._keyed((format, columns, table), options, os.fspath(output))
        options.pop("key", None)
        table = {**table, **keyed, "overwrite": options.pop("overwrite", False)}
        limits = {name: options.get(name) for name in ("max_running", "outage_wait")}
        table = {
            **table,
            **limits,
            **only_secrets(options),
            "progress": options.get("progress", True),
        }
        if self._cluster._earlier(keyed):
            return self._cluster.write_sql(f"from '{NO_INPUT}'", output, format, **table)
        with cleaning_up(), ExitStack() as stack:
            folder = stack.enter_context(TemporaryDirectory(prefix="vivat-tables-"))
            flow = replace(self, _options=options)
            rows = self._cluster._saved(flow, f"{folder}/rows", stack, os.fspath(output), columns)
            table = {**table, "tables": {"saved": rows}}
            if has_schema(rows.job) or self._has_rows(rows):
                result = self._cluster.write_sql("select * from saved", output, format, **table)
            elif table["append"] or table.get("merge_on"):
                result = Table(self._cluster, os.fspath(output), rows.job, options)
            else:
                raise usage("there are no records", "only append=True can do without their columns")
        result.failures = rows.failures
        return result

    def _has_rows(self, saved: Result) -> bool:
        """Asks the files, because older masters may have dropped the sums of their schemas."""
        try:
            return bool(self._cluster.sql("select 1 from saved limit 1", saved=saved).records())
        except NotFound as error:
            if "no files" not in str(error):
                raise
            return False

    def submit(self, key: str | None = None, **options: Any) -> Job:
        """Starts the job and returns it without waiting. `Job.values()` returns its records.

        The same `key` gives the same job: later, or in another process, `Cluster.job(key=...)`
        finds it. Reusing a key with different functions, inputs or options raises `Conflict`.
        """
        from vivat.repeating import flow_fingerprint, if_same

        fingerprint = None if key is None else flow_fingerprint(self, options)
        keyed: dict[str, Any] = {"key": key, "fingerprint": fingerprint}
        if earlier := self._cluster._earlier(keyed):
            return self._cluster._submitted(earlier)
        # Older masters would report a known key only after the sides or pieces were made again.
        has_earlier_jobs = self._sides or merged(self._options, options).get("divide")
        if key is not None and has_earlier_jobs and (own := self._cluster._own_job(key)):
            return if_same(own, key, fingerprint)
        try:
            with ExitStack() as stack:
                flow = Staging(stack, options).resolved(self)
                refuse_copies(flow._inputs)
                new, _ = flow._divided(flow._job(sinks.Everything(), {}), stack)
                with new.written(keep=True, key=key, fingerprint=fingerprint) as file:
                    job = self._cluster.submit(file, **keyed, **new.flags())
                # The job still needs its pieces and sides.
                stack.pop_all()
                return job
        except Conflict as error:
            # Take the job id from the error, because other users' jobs may have the same key.
            known = re.search(r"\bjob-\d+\b", error.message.replace(f"`{key}`", ""))
            if error.code != "key-conflict" or known is None:
                raise
        return if_same(self._cluster.job(known[0]), key, fingerprint)

    def _job(self, sink: sinks.Sink, options: Mapping[str, Any]) -> JobFile:
        plan, options = replace(self._plan, sink=sink), merged(self._options, options)
        if plan.source == "lines" and options.get("format") == "whole-file":
            plan = replace(plan, source="texts")
        elif plan.source in ("blobs", "paths", "items") and options.keys() & {"format", "encoding"}:
            raise usage(f"{plan.source} have neither a format nor an encoding")
        elif str(options.get("format")).startswith("fixed:"):
            raise usage("flows read no records of a fixed length", "vivat.blobs gives the bytes")
        data, capture = {}, Capture()
        if self._local is not None:
            from vivat.local_values import encoded

            slices = self._slices(options)
            if plan.source == "items" and options.get("reuse"):
                slices = with_versions(slices)
            data = encoded(slices, plan, capture)
            # With `keep_going`, a job would fail if all of its few inputs did.
            if isinstance(sink, sinks.FirstOfChosen) and not options.get("keep_going"):
                data = {name: data[name] for name in sink.chosen}
        return JobFile(self._cluster, plan, self._inputs, data, options, self._needs, capture)

    def _slices(self, options: Mapping[str, Any]) -> dict[str, Any]:
        from vivat.local_values import divided

        return {} if self._local is None else divided(self._local, self._plan, options)

    def _values(self, sink: sinks.Sink, options: Mapping[str, Any]) -> Any:
        return self._run(sink, options).values()

    def _run(
        self, sink: sinks.Sink, options: Mapping[str, Any], output: str | None = None
    ) -> Result:
        """Runs the jobs of the flow's sides and then its own, and waits for them."""
        keyed = self._keyed(sink, options, output)
        options = {**options, **keyed}
        if self._cluster._earlier(keyed):
            # The command only waits for the key's job and fetches its result, so any job will do.
            given = merged(self._options, options)
            kept = ("overwrite", "output_format", "progress", "secret", "timeout")
            flags = {name: given[name] for name in kept if name in given}
            result = self._cluster.files(NO_INPUT)._run_job(
                sinks.Everything(), {**flags, **keyed}, output
            )
            self._name_failed_items(result, given)
            return result
        with cleaning_up(), ExitStack() as stack:
            staging = Staging(stack, options, output)
            result = staging.resolved(self, isinstance(sink, sinks.File))._run_job(sink, {}, output)
        staging.add_to(result)
        return result

    def _keyed(
        self, action: object, options: Mapping[str, Any], output: str | None
    ) -> dict[str, Any]:
        """Returns the options by which a repeated call finds its job, if it has a key."""
        key = merged(self._options, options).get("key")
        if key is None:
            return {}
        from vivat.repeating import call_fingerprint

        return {"key": key, "fingerprint": call_fingerprint(self, action, options, output)}

    def _run_job(
        self, sink: sinks.Sink, options: Mapping[str, Any], output: str | None = None
    ) -> Result:
        """Runs a flow with one source, and waits for it."""
        counted: Mapping[str, int] = {}
        with cleaning_up(), ExitStack() as stack:
            job, unread = self._divided(self._job(sink, options), stack, output)
            stack.callback(lambda: job.capture.settle(counted))
            may_divide = job.reads_whole_files() and not isinstance(sink, pieces.Cutting)
            watching = remarking(job.usable_slots() if may_divide else 0)
            with job.written() as file, watching as watch:
                flags = {"output": output, **job.flags()} if output else job.flags()
                result = self._cluster._run(file, [], [], flags, job.variables(), watch)
            counted = result.job.get("generators", {})
        self._name_failed_items(result, job.options)
        result.failures[:0] = unread
        return result

    def _name_failed_items(self, result: Result, options: Mapping[str, Any]) -> None:
        if result.failures and self._plan.source == "items":
            slices = self._slices(options)
            for failure in result.failures:
                name = without_version(os.path.basename(failure["input"]))
                failure["items"] = slices.get(name, [])

    def _divided(
        self, job: JobFile, stack: ExitStack, output: str | None = None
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
        name = f"pieces-{secrets.token_hex(8)}"
        place = f"vivat://{name}"
        if job.workers is None:
            place = f"{stack.enter_context(TemporaryDirectory(prefix='vivat-pieces-'))}/{name}"
        source = Plan(source=job.plan.source)
        first = Flow[Any](
            self._cluster, self._inputs, pieces.options_of_cutting(job.options), source
        )
        later = {"final_output": job.options.get("final_output", output)}
        cut = first._run(pieces.Cutting(job.plan, slots_of(job.workers)), later, place)
        if job.workers is not None:
            stack.callback(self._cluster.remove, name)
        elif job.plan.steps or not isinstance(job.plan.sink, sinks.File):
            # A folder is read in the order of its names, and records must keep that of the inputs.
            for number, file in enumerate(files_by_input(Path(place))):
                file.rename(f"{place}/{number:09}")
        plan = replace(job.plan, source="table" if job.plan.source == "table" else "step")
        options = {name: it for name, it in job.options.items() if name not in pieces.READING}
        divided = replace(job, plan=plan, inputs=[place], options=options, has_pieces=True)
        return divided, cut.failures

    def _with(self, operation: Operation) -> Flow[Any]:
        plan = self._plan
        if not plan.steps:
            plan = replace(plan, operations=(*plan.operations, operation))
        else:
            *before, last = plan.steps
            last = replace(last, operations=(*last.operations, operation))
            plan = replace(plan, steps=(*before, last))
        return replace(self, _plan=plan, _rank=_itself)

    def _shuffled(self, shuffle: shuffles.Shuffle, around: Operation | None = None) -> Flow[Any]:
        plan = replace(self._plan, steps=(*self._plan.steps, Step(shuffle, around=around)))
        return replace(self, _plan=plan, _rank=itemgetter(1))


def _called(function: T) -> T:
    if not callable(function):
        raise TypeError(f"a function is needed, not {function!r:.100}")
    for called in (function, function.__call__):
        if inspect.iscoroutinefunction(called) or inspect.isasyncgenfunction(called):
            name = getattr(function, "__name__", "f")
            raise TypeError(f"nothing would await {name}: use lambda x: asyncio.run({name}(x))")
    return function


def _amount(number: int) -> int:
    if index(number) < 0:
        raise UsageError(f"{number} is not a valid number of records", code="usage", exit=2)
    return index(number)


@dataclass(frozen=True)
class KeyedFlow(Generic[K, T]):
    """Records that each have a key."""

    _flow: Flow[T]
    _key: Callable[[T], K]

    def __repr__(self) -> str:
        return "<vivat.KeyedFlow; reduce, counts, group, map_groups and join use the keys>"

    if not TYPE_CHECKING:

        def __getattr__(self, name: str) -> Any:
            needed = "call reduce(f), counts(), group(), map_groups(f) or join(other) first"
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

    def map_groups(self, function: Callable[[Any], Any], *, floats: bool = False) -> Flow[Any]:
        """Calls a function with the rows of each key, in input order, as a pandas data frame.

        It returns a data frame, a list of records, one record such as a dict, or `None`. With
        `floats`, the frame has floats for decimals.
        """
        return self.group().flat_map(partial(groups.mapped, _called(function), floats=floats))

    def join(self, other: KeyedFlow[K, Any], how: str = "inner") -> Flow[tuple[K, tuple[T, Any]]]:
        """Produces `(key, (record, other_record))` for all records with equal keys, in any order.

        With `how="left"`, a record without a match stays, beside `None`. The join is fastest if
        `other` is the smaller side.
        """
        if not isinstance(other, KeyedFlow):
            raise TypeError(f'join takes a flow with keys, like flow.key_by("id"): {other!r:.100}')
        if how not in ("inner", "left"):
            raise usage(f'how is "inner" or "left", not {how!r}', "vivat.sql has the other joins")
        return combined([self._flow, other._flow], Join(self._key, other._key, how == "left"))
