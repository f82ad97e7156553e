"""Makes the checks of a call's last job before its first job runs, and guards its output.

`job plan` looks at an output without a job. Where it cannot tell, the last job decides.
That happens if this machine cannot see the output, as in a store whose secret only workers have.
Only the last job notices other files in the folder of a new table, too.
"""

from __future__ import annotations

import glob
import os
from collections.abc import Mapping, Sequence
from contextlib import suppress
from pathlib import Path
from typing import TYPE_CHECKING, Any

from vivat._client.command import words_of
from vivat._client.secret_names import only_secrets
from vivat.errors import Conflict, JobFailed, VivatError, usage

if TYPE_CHECKING:
    from vivat.cluster import Cluster
    from vivat.result import Result

_ADD_OVERWRITE = "choose another output, or add overwrite=True"
_MOVE_AWAY = "move away what is in the way, or write to another place"
# With one of these, a query replaces rows that exist.
_REPLACING = ("overwrite", "replace_where", "merge_on")


def check_inputs(cluster: Cluster, inputs: Sequence[str]) -> None:
    """Raises the error of a job if a local input is missing."""
    for name in inputs:
        if "://" in name or name == "-" or os.path.lexists(name):
            continue
        if not any(glob.iglob(name, recursive=True)):
            # The command line knows more patterns.
            _plan(cluster, name, {})


def check_output(cluster: Cluster, output: str, options: Mapping[str, Any]) -> None:
    """Raises the error of a job that cannot write its output."""
    if options.get("output_format"):
        # The result is one file, and a plan knows only folders.
        return
    flags = {"output": output, "overwrite": options.get("overwrite"), **only_secrets(options)}
    if _planned_output(cluster, flags)["output_fate"] != "refused":
        return
    if _holds_result(cluster, flags):
        raise _output_exists(output, _ADD_OVERWRITE)
    raise _output_exists(f"{output}; it is no result that this flow may replace", _MOVE_AWAY)


def check_table(cluster: Cluster, options: Mapping[str, Any]) -> None:
    """Raises the error of a query with these flags, if it needs a new output and finds one."""
    if _replaces(options) or any(map(options.get, ("append", "only_new"))):
        return
    if options["parts_format"] != "delta" and not options.get("partition_by"):
        check_output(cluster, options["output"], options)
        return
    output, is_delta = options["output"], options["parts_format"] == "delta"
    flags = {"output": output, **only_secrets(options)}
    if _planned_output(cluster, flags)["output_fate"] != "refused":
        return

    # A plan also refuses the files of a first load that was killed, and a query does not.
    if _holds_result(cluster, flags):
        raise _output_exists(output, _MOVE_AWAY if is_delta else _ADD_OVERWRITE)
    if _has_delta_log(cluster, output, options):
        hint = "add append=True or overwrite=True" if is_delta else _MOVE_AWAY
        raise _output_exists(f"{output}; it is a Delta table", hint)


def _output_exists(text: str, hint: str) -> Conflict:
    return Conflict(f"output exists: {text}", code="output-exists", hint=hint, exit=4)


def _holds_result(cluster: Cluster, flags: Mapping[str, Any]) -> bool:
    return bool(_planned_output(cluster, {**flags, "overwrite": True})["output_fate"] == "replaced")


def _has_delta_log(cluster: Cluster, output: str, options: Mapping[str, Any]) -> bool:
    with suppress(VivatError):
        _plan(cluster, f"{glob.escape(output).rstrip('/')}/_delta_log/0*", only_secrets(options))
        return True
    return False


def guard_output(
    cluster: Cluster, output: str, options: Mapping[str, Any], failures: Sequence[Mapping[str, Any]]
) -> None:
    """Raises an error if a call would replace a result. All inputs of a side have failed."""
    if not _replaces(options):
        return
    plan = _planned_output(cluster, {"output": output, "overwrite": True, **only_secrets(options)})
    if plan["output_fate"] == "created" or (plan.get("replaced") or {}).get("files") == 0:
        return
    raise _failed_source(output, failures)


def _failed_source(output: str, failures: Sequence[Mapping[str, Any]]) -> JobFailed:
    first = "".join(f"\n  {failure['input']}: {failure['cause']}" for failure in failures[:1])
    return JobFailed(
        f"all inputs failed for one source of the flow, so {output} stays as it is{first}",
        code="all-inputs-failed",
        hint="check the functions of that source; without keep_going, you get their traceback",
        exit=8,
    )


def guard_table(cluster: Cluster, options: Mapping[str, Any], rows: Result) -> None:
    """Raises an error if a statement would remove rows because a source of a flow has failed."""
    if not rows._has_failed_source:
        return
    if "parts_format" in options:
        guard_output(cluster, options["output"], options, rows.failures)
    elif not options.get("output"):
        # This is `execute`. With an empty list, `delete ... not in` would remove all rows.
        raise _failed_source("the table", rows.failures)


def _replaces(options: Mapping[str, Any]) -> bool:
    return any(value for name, value in options.items() if name.startswith(_REPLACING))


def _planned_output(cluster: Cluster, flags: Mapping[str, Any]) -> Mapping[str, Any]:
    """Returns what `job plan` says of an output."""
    output = flags["output"]
    if "://" not in output and not os.path.lexists(output):
        parent = next(filter(os.path.lexists, Path(output).absolute().parents))
        is_writable = parent.is_dir() and os.access(parent, os.W_OK)
        # The workers of a cluster may run as another user.
        if is_writable or (parent.is_dir() and cluster.live_workers() is not None):
            return {"output_fate": "created"}
        raise JobFailed(
            f"cannot write output {output}: {parent} is no writable directory",
            code="output-unwritable",
            hint="check the path and its permissions",
        )
    if output.startswith("vivat://") and cluster.live_workers() is None:
        raise usage(f"{output} needs a cluster", "call vivat.connect(address), or name a folder")
    is_unseen = output.startswith("file://") and not os.path.lexists(output.removeprefix("file://"))
    if is_unseen and cluster.live_workers() is not None:
        # This machine may lack the workers' mount.
        return {"output_fate": "unknown"}
    # Perhaps only the workers have the keys of a store.
    with suppress(VivatError):
        return _plan(cluster, __file__, flags)
    return {"output_fate": "unknown"}


def _plan(cluster: Cluster, name: str, flags: Mapping[str, Any]) -> Mapping[str, Any]:
    words = ("job", "plan", "exec", "--param=mapper=cat", *words_of(flags), f"--input={name}")
    return dict(cluster._command.json(*words))


def strictness(options: Mapping[str, Any]) -> dict[str, Any]:
    """Returns a keyword for the job whose rows a query with these options writes.

    That job's own output is new. But with `overwrite` it refuses a growing file that is cut off.
    """
    replaces = any(map(options.get, ("overwrite", "merge_on", "replace_where")))
    return {"overwrite": replaces or None}
