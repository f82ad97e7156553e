"""Jobs made of Python functions, which transform records and group them by key."""

from __future__ import annotations

import inspect
import os
import re
from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field, replace
from functools import partial
from operator import index, itemgetter
from typing import TYPE_CHECKING, Any, Callable, Generic, TypeVar, overload

from vivat import batches, groups, mapreduce, shuffles, sinks
from vivat import plan as planned
from vivat._client.command import unknown_keyword
from vivat._client.masking import masked_url
from vivat._client.outputs import with_home
from vivat._flows import flow_job, running, saving
from vivat._flows.staging import Branch
from vivat._flows.taking import taken
from vivat._flows.uses import Use
from vivat.combining import Join, combined
from vivat.errors import UsageError, usage
from vivat.plan import Operation, Plan, Step

if TYPE_CHECKING:
    from vivat.cluster import Cluster
    from vivat.job import Job
    from vivat.mapreduce import MapReduce
    from vivat.result import Result

# What mrjob would call, and Vivat does not.
_OF_MRJOB = re.compile(
    r"steps|combiner_(init|final)|(mapper|combiner|reducer)_(raw|cmd|pre_filter)"
)
# What to write instead of methods that flows lack.
_ADVICE = {
    **dict.fromkeys(
        ("join", "map_groups", "group", "reduce"), 'call key_by("column") or key_by(f) first'
    ),
    "persist": "write flow = flow.cache()",
    "randomSplit": "call map(lambda x: (x, random.random())).cache(), and filter it for each part",
    "sample": "call filter(lambda _: random.random() < 0.1).cache()",
}

T = TypeVar("T")
U = TypeVar("U")
K = TypeVar("K")


def _itself(record: Any) -> Any:
    return record


@dataclass(frozen=True)
class Flow(Generic[T]):
    """A lazy pipeline of operations on records. Nothing runs until you ask for a result.

    `collect`, `top`, `take`, `count`, `save` and `cache` run the job and wait for it; `submit`
    only starts it.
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
    # Cached or staged records, instead of inputs.
    _branches: tuple[Branch, ...] = ()
    # Whether the records of a cache are the rows of a typed table.
    _has_cached_rows: bool = False
    # The user's functions in the plan.
    _uses: tuple[Use, ...] = field(default=(), compare=False)

    def __repr__(self) -> str:
        # Notebooks keep this text, and a URL may have a password or a signature.
        over = ", ".join(map(masked_url, self._inputs)) or self._plan.source
        if self._sides:
            over = "a join" if self._join else "a union"
        elif self._branches:
            over = "a cache"
        return f"<vivat.Flow over {over}; collect(), top(10) or save(...) run it>"

    if not TYPE_CHECKING:

        def __getattr__(self, name: str) -> Any:
            advice = f": {_ADVICE[name]}" if name in _ADVICE else ""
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

        The process of a class stays, with all that it has loaded, until its step of the job ends.
        Batches of columns that are made from records have wide types, like `int64` for `int8`.
        That also holds after a cache or a union, where a batch has up to 1,024 rows by default.
        """
        for name in unknown:
            raise unknown_keyword(name, ("size", "format", "needs", "floats"))
        if format is not None and format not in batches.FORMATS:
            raise usage(f"format is one of {', '.join(batches.FORMATS)}, not {format!r}")
        if size is not None and index(size) < 1:
            raise usage(f"size is at least 1, not {size}")
        if isinstance(function, type) and "__call__" not in dir(function):
            raise TypeError(f"{function.__name__} needs a method __call__(self, batch)")
        if format is None and self._has_cached_rows and self._has_typed_rows():
            format = "arrow"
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
        return KeyedFlow(self._using(function), _called(function))

    def map_reduce(self, job: MapReduce | type[MapReduce]) -> Flow[Any]:
        """Applies a class with a mapper and a reducer, and perhaps a combiner."""
        job = job() if isinstance(job, type) else job
        for name in dir(job):
            method = getattr(type(job), name, None)
            if callable(method) and _OF_MRJOB.fullmatch(name):
                raise usage(f"{name} would never be called", "`vivat mrjob` runs scripts of mrjob")
            if callable(method) and name.startswith(("mapper", "combiner", "reducer")):
                _called(method)
        pairs = self._using(job)._with(partial(mapreduce.mapped, job))
        return pairs._shuffled(job.shuffle(), partial(mapreduce.reduced, job))

    def cache(self, **options: Any) -> Flow[T]:
        """Runs the flow now, and returns a flow over its records, which may be of any class.

        They stay on the disk or in the cluster until the script ends, or no flow needs them.
        `options` are those of `collect`, except `key` and `reuse`. Later functions get the flow's
        keywords, and later results get its failures and counters. `keep_going` applies to later
        functions only if the source or `cache` had it.

        `map_batches` gets Arrow batches from a cached table, also after `filter`. From other caches
        it gets lists, unless you name a `format`.
        """
        return replace(running.cached(self, options), _has_cached_rows=self._has_typed_rows())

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
        """Returns the first records. Without a shuffle, it stops soon after it has them.

        A job runs the functions on the first inputs only. While records are missing, further jobs
        run more inputs. So `items(urls).map(fetch).take(2)` fetches twice. After a `filter`, it may
        make several times as many calls as a loop, and `map_batches` always gets a whole batch.
        Each job still reads all files, so name few of them for a quick look.
        """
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

        In Parquet and CSV, `NaT` and `NA` of pandas are null. Dicts within a column of Parquet need
        the same keys. If tasks write different schemas, a second job converts those files, without
        calling your functions. If the last input with some schema is corrected or removed, `reuse`
        runs the inputs of converted files again, so that no old column or type remains. After a
        correction, that takes a further job, which also tries failed inputs again.

        With a format, a list of `items` gives these files:

        - without a function, one;
        - after `map`, `filter` or `flat_map`, up to four for each slot, or up to 64 on a cluster of
          fewer than 16 slots;
        - after `map_batches`, one for each batch, and at most 1,024;
        - with `reuse` or `keep_going`, one for each item. `items` in `result.failures` says which
          items failed. With `reuse`, each item is also a batch of its own.

        One file takes at most 8 MiB of items, and a retry repeats all of them.
        """
        table = {"partition_by": partition_by, "append": append}
        return saving.save(self, with_home(output), format, columns, table, options)

    def submit(self, key: str | None = None, **options: Any) -> Job:
        """Starts the job and returns it without waiting. `Job.values()` returns its records.

        The same `key` gives the same job: later, or in another process, `Cluster.job(key=...)`
        finds it. Reusing a key with different functions, inputs or options raises `Conflict`.
        """
        return running.submit(self, key, options)

    def _slices(self) -> dict[str, Any]:
        from vivat._flows.local_values import divided

        return {} if self._local is None else divided(self._local, self._plan, self._options)

    def _values(self, sink: sinks.Sink, options: Mapping[str, Any]) -> Any:
        return self._run(sink, options).values()

    def _run(
        self, sink: sinks.Sink, options: Mapping[str, Any], output: str | None = None
    ) -> Result:
        return running.run(self, sink, options, output)

    def _run_job(self, sink: sinks.Sink, output: str | None = None) -> Result:
        return flow_job.run(self, sink, output)

    def _has_typed_rows(self) -> bool:
        """Returns true if the records are still the rows of a table."""
        plan = self._plan
        only_filters = all(isinstance(one, planned.Filtering) for one in plan.operations)
        return (plan.source == "table" or self._has_cached_rows) and only_filters and not plan.steps

    def _using(self, function: Any) -> Flow[T]:
        return replace(self, _uses=(*self._uses, Use(function)))

    def _with(self, operation: Operation) -> Flow[Any]:
        plan = self._plan
        if not plan.steps:
            plan = replace(plan, operations=(*plan.operations, operation))
        else:
            *before, last = plan.steps
            last = replace(last, operations=(*last.operations, operation))
            plan = replace(plan, steps=(*before, last))
        flow = replace(self, _plan=plan, _rank=_itself)
        function = getattr(operation, "function", None)
        return flow if function is None else flow._using(function)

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
        return self._flow._using(function)._shuffled(shuffles.Folding(self._key, _called(function)))

    def counts(self) -> Flow[tuple[K, int]]:
        """Counts the records of each key. Produces `(key, count)` pairs."""
        return self._flow.map(self._key).counts()

    def group(self) -> Flow[tuple[K, list[T]]]:
        """Collects the records of each key, in input order. Produces `(key, list)` pairs."""
        key = self._key
        pairs = self._flow.map(lambda record: (key(record), record))
        return pairs._shuffled(shuffles.Grouping(shuffles.together))

    def map_groups(
        self, function: Callable[[Any], Any], *, floats: bool = False, nulls: str | None = None
    ) -> Flow[Any]:
        """Calls a function with the rows of each key, in input order, as a pandas data frame.

        It returns a data frame, a list of records, one record such as a dict, or `None`. With
        `floats`, the frame has floats for decimals.

        `nulls` chooses the type of integers and booleans in a group that has a null among them.
        "nullable" gives `Int64` and `boolean`. So does the default, which also warns. "nan" gives
        what `pyarrow.Table.to_pandas` does: floats with NaN, and objects with `None`.
        That also applies within lists and structs, but not to the values of maps.

        The frame's columns have these types:

        - Integers are `int64`, or `uint64` if a value is 2**63 or more. Floats are `float64`.
        - Timestamps and durations have microseconds, or nanoseconds if a value needs them.
        - Strings are as pandas reads them, or objects that are `None` if a group has only nulls.

        Several groups are converted together, so a value in another group may cause `uint64` or
        nanoseconds.
        """
        if nulls is not None and not (isinstance(nulls, str) and nulls in ("nan", "nullable")):
            raise usage(f'nulls is "nan" or "nullable", not {nulls!r}')
        mapping = groups.GroupMapping(_called(function), floats, nulls)
        return self._flow._shuffled(groups.RowGrouping(self._key))._with(mapping)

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
