"""Warns of records that do not come back as they were made. Tasks count them for the script."""

from __future__ import annotations

import warnings
from collections.abc import Iterable, Iterator, Mapping
from itertools import islice
from operator import is_not
from typing import Any

from vivat._task.version_remarks import remark_of
from vivat.compat import COUNTERS
from vivat.counters import add_detail, count
from vivat.errors import Remark

# Many records may share one long list.
_MEMBERS_MAX = 256
_TEXTS = {
    "tab-in-field": (
        "a field has a tab in {:,} of the saved records, so they read back with more fields; "
        'save them with format="csv" or "jsonl"'
    ),
    "changed-record": (
        "a generator has changed a dict or list that it had yielded, so {:,} of the records may "
        "have the values of a later one; yield a copy, like dict(row)"
    ),
    "decimal-objects": (
        "a data frame has a column of decimals, which pandas leaves out of describe() and "
        "numeric_only; give floats=True to map_groups or map_batches"
    ),
    "integer-objects": (
        "a data frame of map_batches has integers beside nulls, which pandas leaves out of "
        "describe() and numeric_only; call convert_dtypes() on it first"
    ),
}
# The group of the counters that name nullable columns.
_NULLABLE = "nullable-columns"
_NULLABLE_TEXT = (
    "the column {} has a null, so map_groups gives it a nullable type like Int64, with pandas.NA; "
    'write map_groups(f, nulls="nan") for the floats and NaN of plain pandas, or nulls="nullable" '
    "to keep that type"
)

# The first nullable column of the latest frame, and the first of all frames. Only that one is
# counted, because a job may have few counters.
_nullable: str | None = None
_counted: str | None = None


def begin_frame() -> None:
    """Says that the function of `map_groups` gets another frame."""
    global _nullable
    _nullable = None


def note_nullable(name: str) -> None:
    """Says that a column of this frame has a nullable type that the user has not chosen."""
    global _nullable, _counted
    _nullable, _counted = _nullable or name, _counted or name
    count(_counted, group=_NULLABLE)


def nullable_advice() -> str:
    """Returns a sentence for the error of a function whose frame has such a column."""
    return "" if _nullable is None else f"Note: {_NULLABLE_TEXT.format(repr(_nullable))}."


def note_tab() -> None:
    """Counts a record with a tab in a field."""
    add_detail("remarks", "tab-in-field")


def watched(records: Iterable[Any]) -> Iterator[Any]:
    """Yields the records, and counts those that are the one before them with other contents."""
    last: Any = None
    before: tuple[Any, ...] = ()
    for record in records:
        # Shuffles put a key before the record.
        value = record
        while type(value) is tuple and value:
            value = value[-1]
        if isinstance(value, (dict, list)):
            members = value.values() if isinstance(value, dict) else value
            now = tuple(islice(members, _MEMBERS_MAX))
            if value is last and (len(now) != len(before) or any(map(is_not, now, before))):
                add_detail("remarks", "changed-record")
            last, before = value, now
        yield record


def warn_of_records(job: Mapping[str, Any], stacklevel: int) -> None:
    """Warns of what the tasks of a job have counted."""
    from vivat._records.key_types import warnings_of

    for text in warnings_of(job.get("counters", {})):
        warnings.warn(Remark(f"warning: {text}", "key-types"), stacklevel=stacklevel + 1)
    if versions := remark_of(job.get("counters", {})):
        warnings.warn(Remark(f"warning: {versions}", "other-versions"), stacklevel=stacklevel + 1)
    nullable = [name for name in job.get("counters", {}) if name.startswith(f"{_NULLABLE}.")]
    if nullable:
        text = _NULLABLE_TEXT.format(repr(min(nullable).partition(".")[2]))
        warnings.warn(Remark(f"warning: {text}", _NULLABLE), stacklevel=stacklevel + 1)
    for kind, text in _TEXTS.items():
        if number := job.get("counters", {}).get(".".join(COUNTERS["remarks", kind])):
            remark = Remark(f"warning: {text.format(number)}", kind)
            warnings.warn(remark, stacklevel=stacklevel + 1)
