"""Warns of records that do not come back as they were made. Tasks count them for the script."""

from __future__ import annotations

import warnings
from collections.abc import Iterable, Iterator, Mapping
from itertools import islice
from operator import is_not
from typing import Any

from vivat.compat import COUNTERS
from vivat.counters import add_detail
from vivat.errors import Remark
from vivat.version_remarks import remark_of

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
    from vivat.key_types import warnings_of

    for text in warnings_of(job.get("counters", {})):
        warnings.warn(Remark(f"warning: {text}", "key-types"), stacklevel=stacklevel + 1)
    if versions := remark_of(job.get("counters", {})):
        warnings.warn(Remark(f"warning: {versions}", "other-versions"), stacklevel=stacklevel + 1)
    for kind, text in _TEXTS.items():
        if count := job.get("counters", {}).get(".".join(COUNTERS["remarks", kind])):
            remark = Remark(f"warning: {text.format(count)}", kind)
            warnings.warn(remark, stacklevel=stacklevel + 1)
