"""Says which of a flow's jobs get a keyword, and which functions may share a job."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Any

from vivat import pieces
from vivat._client.secret_names import by_name, merged, secrets_in

# Only the jobs that read the user's inputs get these.
OF_INPUT = (*pieces.READING, "divide", "keep_going", "skip_bad_records", "split_size")
# Only the last job gets these.
OF_OUTPUT = (
    *("output", "output_format", "overwrite", "reuse", "keep_others"),
    *("key", "fingerprint", "notify"),
)
# No function can notice these.
_OF_JOB = (
    *("comment", "final_output", "name", "policy", "priority", "progress", "reducers"),
    *("size_hint", "source"),
)


def without(options: Mapping[str, Any], names: Sequence[str]) -> dict[str, Any]:
    """Returns the options that have a value and another name."""
    return {
        name: value for name, value in options.items() if name not in names and value is not None
    }


def of_all(sides: Sequence[Mapping[str, Any]]) -> dict[str, Any]:
    """Returns the options for the functions after a join or union. An earlier side wins."""
    options: dict[str, Any] = {}
    for side in reversed(sides):
        options = merged(options, without(side, OF_INPUT))
    return options


def may_share_job(one: Mapping[str, Any], other: Mapping[str, Any]) -> bool:
    """Returns true if functions run in the same way with both options."""
    return _of_functions(one) == _of_functions(other)


def _of_functions(options: Mapping[str, Any]) -> dict[str, Any]:
    own = without(options, (*OF_INPUT, *OF_OUTPUT, *_OF_JOB))
    return {**own, **by_name(options), "secret": secrets_in(options)}
