"""Records that move in batches, and `map_batches`. Only typed batches need pyarrow."""

from __future__ import annotations

from collections.abc import Container, Iterable, Iterator
from functools import lru_cache, partial
from itertools import chain, groupby, islice
from types import CodeType, GeneratorType
from typing import TYPE_CHECKING, Any, Callable

from vivat import randomness
from vivat._records import carried
from vivat._records.object_columns import check_summaries
from vivat._records.texts import plain_rows
from vivat._task.heartbeat import counted

if TYPE_CHECKING:
    from pyarrow import RecordBatch

FORMATS = ("list", "arrow", "pandas", "numpy")
SIZE = 1024


class Batches:
    """The rows of a typed table. They become dicts only for whoever takes them one by one."""

    def __init__(self, batches: Iterable[RecordBatch], narrowed: Container[str] = ()):
        self.batches = counted(batches)
        # The columns that may have a carried type instead of the one that a function gave them.
        # The next function gets them wide again, or its arithmetic could overflow.
        self.narrowed = narrowed

    def __iter__(self) -> Iterator[dict[str, Any]]:
        return chain.from_iterable(map(_rows_of, self.batches))

    def filtered(self, function: Callable[[Any], Any]) -> Batches:
        """Keeps the rows for which a function returns true, with their types."""
        import pyarrow

        def kept(batch: RecordBatch) -> RecordBatch:
            mask = [bool(function(row)) for row in counted(batch.to_pylist())]
            return batch.filter(pyarrow.array(mask, pyarrow.bool_()))

        return Batches((kept(batch) for batch in self.batches), self.narrowed)


def _rows_of(batch: RecordBatch) -> Iterator[dict[str, Any]]:
    from vivat._records import columns

    columns.note(batch.schema)
    return counted(batch.to_pylist())


class Parts:
    """Records that come in parts. A part is a list of records, or a batch that stands for its rows.

    Unlike `Batches`, they are no table for later functions. Only sinks take the batches as such.
    """

    def __init__(self, parts: Iterable[list[Any] | RecordBatch]):
        self.parts = counted(parts)

    def __iter__(self) -> Iterator[Any]:
        lists = (part if isinstance(part, list) else part.to_pylist() for part in self.parts)
        return chain.from_iterable(lists)


class Batching:
    """Applies a function, or one instance of a class, to batches of records."""

    # Whether typed batches have floats for decimals.
    has_floats = False

    def __init__(self, function: Callable[..., Any], size: int | None, format: str | None):
        self.function = function
        self.size = size
        self._format = format

    def prepare(self) -> None:
        """Makes the instance of a class. It draws the same random numbers in every process."""
        if isinstance(self.function, type):
            randomness.begin("")
            self.function = self.function()
            for value in getattr(self.function, "__dict__", {}).values():
                if randomness.is_generator(value):
                    randomness.track(value)

    def __call__(self, records: Iterable[Any]) -> Iterable[Any]:
        format = self._format or ("arrow" if isinstance(records, Batches) else "list")
        changed: dict[str, Any] = {}
        given = counted(self._given(records, format, changed))
        made = (part for batch in given for part in _parts(self.function(batch), format))
        # An empty list does not tell whether the function makes tables.
        made = (part for part in made if type(part) is not list or part)
        # A table that the function returns has its own schema, which replaces the carried ones.
        scope = carried.Scope()
        with scope:
            first = list(islice(made, 1))
        if first and _is_table(first[0]):
            narrowed: set[str] = set()
            batches = _batches_of(chain(first, made), changed, narrowed)
            return Batches(scope.around(batches), narrowed)
        return chain.from_iterable(_records_of(scope.around(chain(first, made)), scope))

    def _given(self, records: Iterable[Any], format: str, changed: dict[str, Any]) -> Iterator[Any]:
        if format == "list":
            yield from lists(records, self.size or SIZE)
            return
        from vivat._records import arrow, columns

        if isinstance(records, Batches):
            batches = arrow.resized(records.batches, self.size)
        else:
            batches = map(arrow.from_rows, lists(plain_rows(records, None), self.size or SIZE))
        for batch in batches:
            schema = batch.schema
            if isinstance(records, Batches):
                columns.note(schema)
                batch = arrow.as_records(batch, records.narrowed)
            elif carried.noted():
                batch = arrow.as_records(batch)
            changed.update(arrow.changed_types(schema, batch.schema, format))
            if self.has_floats:
                batch = arrow.with_floats(batch)
            if format == "pandas":
                check_summaries(self.function, batch, has_nullable_types=False)
            yield arrow.converted(batch, format)


def _batches_of(
    parts: Iterable[Any], changed: dict[str, Any], narrowed: set[str]
) -> Iterator[RecordBatch]:
    """Yields a function's results. Columns get back the types that were changed only for it."""
    from vivat._records import arrow, columns

    for part in parts:
        table = part if _is_table(part) else list(plain_rows(part, None))
        known = columns.carried_types(arrow.untyped_names(table))
        narrowed.update(name for name in known if known[name])
        for batch in arrow.batches_of(table):
            names = [field.name for field in batch.schema if field.type == changed.get(field.name)]
            narrowed.update(names)
            yield arrow.restored(batch, names) if names else batch


def lists(records: Iterable[Any], size: int) -> Iterator[list[Any]]:
    """Yields the records in lists of this size. The last may be shorter."""
    rest = iter(records)
    while batch := list(islice(rest, size)):
        yield batch


def _is_frame(made: Any) -> bool:
    return hasattr(made, "columns") and hasattr(made, "shape")


def _is_table(made: Any) -> bool:
    return isinstance(made, dict) or hasattr(made, "columns")


def _is_array(value: Any) -> bool:
    return bool(getattr(value, "shape", ())) or hasattr(value, "to_pylist")


def _parts(made: Any, format: str) -> Iterable[Any]:
    """Returns what a function has made of a batch, as tables and iterables of records."""
    if _is_table(made):
        return [made]
    if isinstance(made, (str, bytes)) or not hasattr(made, "__iter__"):
        raise TypeError(
            f"the function of map_batches returned {made!r:.100}: return a list of records, "
            "a dict of columns, a data frame or an Arrow batch"
        )
    if isinstance(made, list) and made and all(map(_is_frame, made)):
        return made
    if isinstance(made, GeneratorType):
        return _yielded(made, format)
    return [made.to_pylist() if hasattr(made, "to_pylist") else made]


def _yielded(generator: Any, format: str) -> Iterator[Any]:
    """Yields a generator's batches, and its runs of records.

    Lengths and counts have no say, or a function would mean one thing for one batch and another
    for the next. Where types leave it open, it matters whether the `yield` stands in a loop.
    """
    # Hashing the code for each record would be slow.
    is_in_loop = lru_cache(None)(partial(_is_in_loop, generator.gi_code))

    def is_batch(value: Any) -> bool:
        if not isinstance(value, (dict, list)):
            return _is_frame(value)
        is_repeated = generator.gi_yieldfrom is not None or is_in_loop(generator.gi_frame.f_lasti)
        if _has_only_columns(value, format):
            if not is_repeated:
                return True
        elif is_repeated or not _has_sequences(value):
            return False
        raise TypeError(
            f"the generator of map_batches yields {value!r:.80}, which may be a record or a "
            "batch: for a batch, `return` it or yield `pyarrow.table(columns)`; for records, "
            "`return [record, ...]`"
        )

    for are_batches, values in groupby(counted(generator), is_batch):
        if are_batches:
            yield from values
        else:
            yield values


@lru_cache(maxsize=64)
def _is_in_loop(code: CodeType, offset: int) -> bool:
    """Returns true if the instruction at this offset is in the body of a `for` or `while`."""
    import dis

    for jump in dis.get_instructions(code):
        if jump.opname == "FOR_ITER" and jump.offset < offset < jump.argval:
            return True
        is_jump = jump.opcode in dis.hasjrel or jump.opcode in dis.hasjabs
        if is_jump and jump.argval <= offset < jump.offset:
            return True
    return False


def _has_only_columns(made: Any, format: str) -> bool:
    """Returns true for a dict of the arrays that a batch of this format consists of."""
    if format == "list" or not isinstance(made, dict) or not made:
        return False
    library = "pyarrow" if format == "arrow" else format
    return all(_is_array(it) and type(it).__module__.startswith(library) for it in made.values())


def _has_sequences(made: dict[Any, Any] | list[Any]) -> bool:
    values = made.values() if isinstance(made, dict) else [made]
    return any(isinstance(value, list) or _is_array(value) for value in values)


def _records_of(parts: Iterable[Any], scope: carried.Scope) -> Iterator[Iterable[Any]]:
    for part in parts:
        carried.note(scope.schemas)
        if _is_table(part):
            from vivat._records.arrow import batches_of

            yield Batches(batches_of(part))
        else:
            yield counted(part)
