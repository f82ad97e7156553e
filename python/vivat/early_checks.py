"""Makes the checks of a call's last job before its first job runs, and guards its output.

`job plan` quickly tells that an output is fine. In doubt, only the workers know, and only they have
the exact error. They then get a job that fails in its first task, and so never commits.
"""

from __future__ import annotations

import glob
import os
from collections.abc import Iterator, Mapping, Sequence
from contextlib import contextmanager, suppress
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import TYPE_CHECKING, Any

from vivat.command import words_of
from vivat.errors import JobFailed, UsageError, VivatError
from vivat.secret_names import only_secrets

if TYPE_CHECKING:
    from vivat.cluster import Cluster
    from vivat.result import Result

_FAILING = ("--param=command=false", "--param=stdout=check")
_OF_CHECK = {"name": "output-check", "max_attempts": 1, "quiet": True}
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
    flags = {"output": output, "overwrite": options.get("overwrite"), **only_secrets(options)}
    action = _planned_output(cluster, flags)["output_fate"]
    if action in ("created", "replaced") or (action == "unknown" and flags["overwrite"]):
        return
    with _failing_input() as file:
        cluster._command.json("run", "each", *_FAILING, *words_of({**flags, **_OF_CHECK}), file)


def check_table(cluster: Cluster, options: Mapping[str, Any]) -> None:
    """Raises the error of a query with these flags, if it needs a new output and finds one."""
    if _replaces(options) or any(map(options.get, ("append", "only_new"))):
        return
    flags = {"output": options["output"], **only_secrets(options)}
    if _planned_output(cluster, flags)["output_fate"] == "created":
        return
    flags["parts_format"] = options["parts_format"]
    flags["partition_by"] = "text" if options.get("partition_by") else None
    with _failing_input() as file:
        words = words_of({**flags, **_OF_CHECK, "table": f"probe={file}"})
        cluster._command.json("sql", *words, 'select "text", cast(word as int) as n from probe')


def guard_output(
    cluster: Cluster, output: str, options: Mapping[str, Any], failures: Sequence[Mapping[str, Any]]
) -> None:
    """Raises an error if a call would replace a result. All inputs of a side have failed."""
    if not _replaces(options):
        return
    plan = _planned_output(cluster, {"output": output, "overwrite": True, **only_secrets(options)})
    if plan["output_fate"] == "created" or (plan.get("replaced") or {}).get("files") == 0:
        return
    first = "".join(f"\n  {failure['input']}: {failure['cause']}" for failure in failures[:1])
    raise JobFailed(
        f"all inputs failed for one source of the flow, so {output} stays as it is{first}",
        code="all-inputs-failed",
        hint="check the functions of that source; without keep_going, you get their traceback",
        exit=8,
    )


def guard_table(cluster: Cluster, options: Mapping[str, Any], rows: Result) -> None:
    """Does the same before a query with these flags reads the rows of a flow."""
    if rows._has_failed_source:
        guard_output(cluster, options["output"], options, rows.failures)


def _replaces(options: Mapping[str, Any]) -> bool:
    return any(value for name, value in options.items() if name.startswith(_REPLACING))


def _planned_output(cluster: Cluster, flags: Mapping[str, Any]) -> Mapping[str, Any]:
    """Returns what `job plan` says of an output."""
    output = flags["output"]
    if "://" not in output and not os.path.lexists(output):
        parent = next(filter(os.path.lexists, Path(output).absolute().parents))
        is_writable = parent.is_dir() and os.access(parent, os.W_OK)
        return {"output_fate": "created" if is_writable else "refused"}
    if output.startswith("vivat://") and cluster.live_workers() is None:
        return {"output_fate": "refused"}
    if output.startswith("file://") and cluster.live_workers() is not None:
        # This machine may lack the workers' mount.
        return {"output_fate": "unknown"}
    # Perhaps only the workers have the keys of a store.
    with suppress(VivatError):
        return _plan(cluster, __file__, flags)
    return {"output_fate": "unknown"}


def _plan(cluster: Cluster, name: str, flags: Mapping[str, Any]) -> Mapping[str, Any]:
    words = ("job", "plan", "exec", "--param=mapper=cat", *words_of(flags), f"--input={name}")
    return dict(cluster._command.json(*words))


@contextmanager
def _failing_input() -> Iterator[str]:
    """Yields the input for a job that must fail. Only errors about the output are raised."""
    with TemporaryDirectory(prefix="vivat-check-") as folder:
        # A worker of this machine may run as another user.
        os.chmod(folder, 0o755)
        file = Path(folder, "probe.jsonl")
        file.write_text('{"text": "a", "word": "no number"}\n')
        try:
            yield str(file)
        except VivatError as error:
            if error.code.startswith("output-") or isinstance(error, UsageError):
                raise
