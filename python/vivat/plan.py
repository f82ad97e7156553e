"""The plan of a Python job, as it is sent to workers."""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from dataclasses import dataclass, field
from itertools import chain
from typing import Any, Callable

from vivat._task.heartbeat import counted
from vivat.batches import Batches, Batching
from vivat.shuffles import Shuffle
from vivat.sinks import File, Sink

# Nothing changes these objects. They are not frozen, because each task would take longer to start.

# Lazily turns one stream of records into another.
Operation = Callable[[Iterable[Any]], Iterable[Any]]


@dataclass(eq=False, repr=False)
class Mapping:
    """Applies a function to each record."""

    function: Callable[[Any], Any]

    def __call__(self, records: Iterable[Any]) -> Iterable[Any]:
        # Avoid `map`: it would end silently if the function raised `StopIteration`.
        function = self.function
        return (function(record) for record in counted(records))


@dataclass(eq=False, repr=False)
class Filtering:
    """Keeps the records for which a function returns true. `None` keeps truthy records."""

    function: Callable[[Any], Any] | None

    def __call__(self, records: Iterable[Any]) -> Iterable[Any]:
        function = bool if self.function is None else self.function
        if isinstance(records, Batches):
            return records.filtered(function)
        return (record for record in counted(records) if function(record))


@dataclass(eq=False, repr=False)
class Flattening:
    """Applies a function that turns each record into any number of records."""

    function: Callable[[Any], Iterable[Any]]

    def __call__(self, records: Iterable[Any]) -> Iterable[Any]:
        return chain.from_iterable(self._made(records))

    def _made(self, records: Iterable[Any]) -> Iterator[Iterable[Any]]:
        function = self.function
        for record in counted(records):
            made = function(record)
            if type(made) is not list and not _is_iterable(made):
                name = getattr(function, "__qualname__", type(function).__name__)
                raise TypeError(
                    f"{name} returned {made!r:.100} for a record: return a list of records, or "
                    "use yield; an empty list drops the record"
                )
            yield made if type(made) is list else counted(made)


@dataclass(eq=False, repr=False)
class Carrying:
    """Changes no record. It sends along the classes and modules that staged records refer to."""

    classes: list[type]
    modules: list[str]

    def __call__(self, records: Iterable[Any]) -> Iterable[Any]:
        return records


class Branching:
    """Changes no record. It tells a task how to read each input, and what to apply to it first."""

    def __init__(self, plans: dict[str, Plan]):
        # By a folder or dataset in the paths of their inputs.
        self.plans = plans

    def __call__(self, records: Iterable[Any]) -> Iterable[Any]:
        return records

    def find(self, path: str) -> tuple[str, Plan]:
        """Returns the plan for an input, after a name that is the same in each run."""
        for number, (folder, plan) in enumerate(self.plans.items()):
            if folder in path:
                return f"{number}{path.rpartition(folder)[2]}", plan
        raise LookupError(f"the input {path} belongs to no side of the flow")


def untagged(joined: Iterable[Any]) -> Iterator[Any]:
    """Takes the tags off the left records of a join."""
    return ((key, (left, right)) for key, ((_, _, left), right) in joined)


@dataclass(eq=False, repr=False)
class Step:
    """A shuffle, and the operations on its output."""

    shuffle: Shuffle
    operations: tuple[Operation, ...] = ()
    # Adds what a reducer yields before its first key and after its last.
    around: Operation | None = None


@dataclass(eq=False, repr=False)
class Plan:
    """The operations and steps to apply to the input, in order."""

    operations: tuple[Operation, ...] = ()
    steps: tuple[Step, ...] = ()
    sink: Sink | None = None
    # What the records of the input are: lines, texts, rows, table, blobs, paths, items, or step for
    # those that another task has written.
    source: str = "lines"
    # The classes of the items. Naming them here sends their modules along.
    item_types: tuple[type, ...] = ()
    # Source of notebook cells and scripts, by file name, for tracebacks.
    sources: dict[str, list[str]] = field(default_factory=dict)
    # Classes and functions of notebook cells and scripts, by name. Records passed between tasks
    # refer to them, and so does `multiprocessing`.
    definitions: dict[str, Any] = field(default_factory=dict)

    def segment(self, number: int) -> tuple[Operation, ...]:
        """Returns the operations that have this many shuffles before them."""
        return self.steps[number - 1].operations if number else self.operations

    def branching(self) -> Branching | None:
        """Returns how the inputs are read, if they are sides or caches."""
        return next((one for one in self.operations if isinstance(one, Branching)), None)

    def names_files(self, number: int) -> bool:
        """Returns true if a segment's results are files that a function has written."""
        return number == len(self.steps) and isinstance(self.sink, File) and not self.sink.suffix

    def is_warm(self, number: int) -> bool:
        """Returns true if a segment has a class that should be made once for each process."""
        batching = (it for it in self.segment(number) if isinstance(it, Batching))
        return any(isinstance(it.function, type) for it in batching)


def _is_iterable(value: Any) -> bool:
    return hasattr(value, "__iter__") or hasattr(value, "__getitem__")


def applied(operations: Iterable[Operation], records: Iterable[Any]) -> Iterable[Any]:
    """Returns the records after all operations."""
    for operation in operations:
        records = operation(records)
    return records
