"""`Flow.save`: workers write the files, or a query makes a table of them."""

from __future__ import annotations

import os
from collections.abc import Mapping, Sequence
from contextlib import ExitStack
from functools import partial
from tempfile import TemporaryDirectory
from typing import TYPE_CHECKING, Any

from vivat import sinks
from vivat._client.command import cleaning_up
from vivat._client.saved import Saved, suffix_of
from vivat._client.secret_names import merged, only_secrets
from vivat._client.written import Table
from vivat._flows import early_checks
from vivat._flows.running import key_options
from vivat._records.schemas import has_schema
from vivat.combining import with_options
from vivat.errors import NotFound, usage
from vivat.job import NO_INPUT
from vivat.uniting import confirmed, unite

if TYPE_CHECKING:
    from vivat.flow import Flow
    from vivat.result import Result


def save(
    flow: Flow[Any],
    output: str | os.PathLike[str],
    format: str | None,
    columns: Sequence[str] | None,
    table: Mapping[str, Any],
    options: dict[str, Any],
) -> Result:
    """Saves the records of a flow. `table` has the keywords that only a query knows."""
    if "only_new" in options:
        raise usage("only a query knows which files are new", "use write_sql(only_new=...)")
    delta_flags = ("merge_on", "newest_by", "delete_where", "add_columns")
    delta = {name: options.pop(name) for name in delta_flags if name in options}
    if delta and format != "delta":
        raise usage(f"{next(iter(delta))} needs a Delta table", 'add format="delta"')
    if format == "delta" or any(table.values()):
        return _save_table(flow, output, format, columns, {**table, **delta}, options)
    output, given = os.fspath(output), merged(flow._options, options)
    suffix = suffix_of(output, format)
    is_per_file = flow._plan.source in ("table", "blobs") or any(
        map(given.get, ("reuse", "keep_going"))
    )
    suffix = suffix or (".txt" if is_per_file and not flow._plan.steps else "")
    if columns and suffix.partition(".txt")[0] == "":
        raise usage("text has no columns", 'add format="csv"')
    result = flow._run(sinks.File(suffix, columns) if suffix else sinks.Text(), options, output)
    if not suffix:
        result._check_name(output)
        return result
    if not result.job.get("is_forgotten"):
        again = {**options, "key": given.get("key") and f"confirm-{result.job['job_id']}"}
        run_again = partial(flow._run, sinks.File(suffix, columns), again, output)
        result = confirmed(result, run_again)
        unite(flow._cluster, output, suffix, result.job, given)
    order = list(with_options(flow, options)._slices()) if given.get("reuse") else []
    saved = Saved(flow._cluster, output, suffix, result, order, columns or ())
    saved._task_options = {name: given.get(name) for name in ("python", "requirements")}
    saved._check_name(output)
    saved._has_failed_source = result._has_failed_source
    return saved


def _save_table(
    flow: Flow[Any],
    output: str | os.PathLike[str],
    format: str | None,
    columns: Sequence[str] | None,
    table: Mapping[str, Any],
    options: Mapping[str, Any],
) -> Result:
    """Saves the records as Parquet, from which a query makes the table."""
    strictness = early_checks.strictness({**merged(flow._options, options), **table})
    unkeyed = with_options(flow, {**options, "key": None, **strictness})
    options = merged(flow._options, options)
    if options.get("reuse"):
        raise usage("reuse=True needs a file for each input, and this table has others")
    # The key belongs to the job that changes the table.
    keyed = key_options(flow, (format, columns, table), options, os.fspath(output))
    options.pop("key", None)
    table = {**table, **keyed, "overwrite": options.pop("overwrite", False)}
    limits = {name: options.get(name) for name in ("max_running", "outage_wait")}
    table = {
        **table,
        **limits,
        **only_secrets(options),
        "progress": options.get("progress", True),
    }
    if flow._cluster._earlier(keyed):
        return flow._cluster.write_sql(f"from '{NO_INPUT}'", output, format, **table)
    suffix = ".delta" if format == "delta" else suffix_of(os.fspath(output), format) or ".parquet"
    flags = {**table, "output": os.fspath(output), "parts_format": suffix[1:]}
    early_checks.check_table(flow._cluster, flags)
    with cleaning_up(), ExitStack() as stack:
        folder = stack.enter_context(TemporaryDirectory(prefix="vivat-tables-"))
        rows = flow._cluster._saved(unkeyed, f"{folder}/rows", stack, os.fspath(output), columns)
        table = {**table, "tables": {"saved": rows}}
        if has_schema(rows.job) or _has_rows(flow, rows):
            early_checks.guard_table(flow._cluster, flags, rows)
            result = flow._cluster.write_sql("select * from saved", output, format, **table)
        elif table["append"] or table.get("merge_on"):
            result = Table(flow._cluster, os.fspath(output), rows.job, options)
        else:
            raise usage("there are no records", "only append=True can do without their columns")
    result.failures = rows.failures
    return result


def _has_rows(flow: Flow[Any], saved: Result) -> bool:
    """Asks the files, because older masters may have dropped the sums of their schemas."""
    try:
        return bool(flow._cluster.sql("select 1 from saved limit 1", saved=saved).records())
    except NotFound as error:
        if "no files" not in str(error):
            raise
        return False
