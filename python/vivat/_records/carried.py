"""Carries the schemas of tables beside their rows, from one task to the next.

Rows are plain dicts, and functions copy and merge them freely. So a task only notes the schemas of
the tables that its records come from. When records become columns again, `columns.py` tries the
noted type of each name. Each line between tasks carries the columns that its records still have.

This module needs no pyarrow, because most tasks only pass schemas on.
"""

from __future__ import annotations

import marshal
import zlib
from collections.abc import Iterable, Iterator, Mapping
from functools import lru_cache
from itertools import chain, islice
from typing import Any, TypeVar

T = TypeVar("T")

# The serialized Arrow type of a column, and whether its values alone tell a type that holds them.
Column = tuple[bytes, bool]

# A function of `map_batches` may give each batch another schema.
_SCHEMAS_MAX = 64
# Records that are deeper or larger than this are not searched for names. They get all columns.
_DEPTH_MAX = 8
_MEMBERS_MAX = 200_000
_SCALAR_MODULES = ("builtins", "datetime", "decimal", "numpy", "pandas._libs", "uuid")

# The schemas of the running task, or `None` outside of a task.
_schemas: set[bytes] | None = None


def begin() -> None:
    """Forgets the schemas of the input that this process has served before."""
    global _schemas
    _schemas = set()


def note(schemas: Iterable[bytes]) -> None:
    """Says that the next records may have columns of these schemas."""
    if _schemas is not None and len(_schemas) < _SCHEMAS_MAX:
        _schemas.update(schemas)


def noted() -> tuple[bytes, ...]:
    """Returns the schemas, in an order that does not depend on their arrival."""
    return tuple(sorted(_schemas)) if _schemas else ()


class Scope:
    """Keeps the schemas that are noted within a `with` block apart from those of the task."""

    def __init__(self) -> None:
        self.schemas: set[bytes] = set()
        self._outer: set[bytes] | None = None

    def __enter__(self) -> Scope:
        global _schemas
        self._outer, _schemas = _schemas, self.schemas
        return self

    def __exit__(self, *_: object) -> None:
        global _schemas
        _schemas = self._outer

    def around(self, values: Iterator[T]) -> Iterator[T]:
        """Yields the values. Each is made within the scope, and used outside of it."""
        while True:
            with self:
                made = list(islice(values, 1))
            if not made:
                return
            yield made[0]


def encoded(columns: dict[str, Column]) -> bytes:
    """Returns a schema as it travels."""
    # Later versions of the format write equal values differently if they are shared.
    return zlib.compress(marshal.dumps(columns, 2))


@lru_cache(_SCHEMAS_MAX)
def decoded(schema: bytes) -> Mapping[str, Column]:
    """Returns the columns of a schema by their names."""
    return dict(marshal.loads(zlib.decompress(schema)))


def needed_by(records: list[Any]) -> tuple[bytes, ...]:
    """Returns the noted schemas without the columns that none of the records has."""
    schemas = noted()
    names = _names_in(records) if schemas else None
    if names is None:
        return schemas
    # The other names may be the words of a text, which the cache must not hold.
    kept = names.intersection(chain.from_iterable(map(decoded, schemas)))
    return _projected(schemas, kept, may_be_renamed=kept != names)


@lru_cache(_SCHEMAS_MAX)
def _projected(
    schemas: tuple[bytes, ...], names: frozenset[Any], may_be_renamed: bool
) -> tuple[bytes, ...]:
    projected = []
    for schema in schemas:
        columns = {
            name: (type, is_inferable)
            for name, (type, is_inferable) in decoded(schema).items()
            if name in names or (may_be_renamed and not is_inferable)
        }
        if columns:
            projected.append(encoded(columns))
    return tuple(projected)


def _names_in(values: list[Any]) -> frozenset[Any] | None:
    """Returns the keys of dicts at any depth, or `None` if other objects may hold columns, too."""
    names: set[Any] = set()
    for _ in range(_DEPTH_MAX):
        kinds = set(map(type, values))
        if len(values) >= _MEMBERS_MAX:
            return None
        if not all(kind.__module__.startswith(_SCALAR_MODULES) for kind in kinds):
            return None
        if kinds.isdisjoint((dict, list, tuple)):
            return frozenset(names)

        dicts = [value for value in values if type(value) is dict] if dict in kinds else []
        sequences = [value for value in values if type(value) is tuple or type(value) is list]
        names.update(*dicts)
        members = chain.from_iterable(chain(map(dict.values, dicts), sequences))
        values = list(islice(members, _MEMBERS_MAX))
    return None


def attached(schemas: tuple[bytes, ...], value: Any) -> Any:
    """Returns what to pickle in place of a value. Loading it gives the value and notes schemas."""
    return _Attached(schemas, value) if schemas else value


class _Attached:
    def __init__(self, schemas: tuple[bytes, ...], value: Any):
        self._arguments = (schemas, value)

    def __reduce__(self) -> tuple[Any, ...]:
        return _detached, self._arguments


def _detached(schemas: tuple[bytes, ...], value: T) -> T:
    note(schemas)
    return value
