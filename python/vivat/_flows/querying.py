"""Runs a query over files, data frames, results and flows.

A flow keeps the types of its table's columns, and arithmetic on a type like `int32` may overflow.
Release 0.5.0 gave a query 64 bits there. So a query that overflows runs again with those.
"""

from __future__ import annotations

import hashlib
import os
import re
import secrets
from collections.abc import Mapping
from contextlib import ExitStack
from dataclasses import dataclass
from pathlib import Path
from tempfile import TemporaryDirectory, mkdtemp
from typing import TYPE_CHECKING, Any

from vivat._client.command import cleaning_up, words_of
from vivat._client.progress import Progress
from vivat._client.result_inputs import queried
from vivat._client.saved import Saved
from vivat._client.secret_names import merged, only_secrets
from vivat._client.written import input_of
from vivat._flows import early_checks
from vivat.combining import with_options
from vivat.counters import count
from vivat.errors import VivatError
from vivat.flow import Flow
from vivat.job import NO_INPUT
from vivat.result import Result

if TYPE_CHECKING:
    from vivat.cluster import Cluster

# How Arrow reports a value that its type cannot hold, and DataFusion a minus before `uint8`.
_TOO_NARROW = re.compile(
    r"Arithmetic overflow|Compute error: .*[Oo]verflow|operator '-' only supports signed"
)


def secrets_of(tables: Mapping[str, Any]) -> dict[str, Any]:
    """Returns the option with the secrets that open the results among a query's tables."""
    return only_secrets(*(table._access for table in tables.values() if isinstance(table, Result)))


def run_query(
    cluster: Cluster,
    text: str,
    tables: Mapping[str, Any],
    options: Mapping[str, Any],
    progress: bool,
) -> Any:
    """Runs `vivat sql` with these tables and flags, and returns its answer."""
    named = only_secrets(options)
    options = _with_fingerprint(text, tables, merged(secrets_of(tables), options))
    with cleaning_up(), ExitStack() as stack:
        folder = stack.enter_context(TemporaryDirectory(prefix="vivat-tables-"))
        query = _Query(cluster, text, dict(tables), named, progress, folder, stack)
        try:
            return query.run(options)
        except VivatError as error:
            if not _TOO_NARROW.search(error.message) or not any(map(_is_of_flow, tables.values())):
                raise
            again = _with_second_key(options)
            if not query.has_started(again) and not query.widen(again):
                raise
        return query.run(again)


def _with_fingerprint(
    text: str, tables: Mapping[str, Any], options: Mapping[str, Any]
) -> Mapping[str, Any]:
    if options.get("key") is None:
        if options.get("output"):
            return options
        # With a key, the command refuses several statements before it runs one.
        return {**options, "key": secrets.token_hex(16), "fingerprint": "none"}
    if "fingerprint" in options or _are_files(tables):
        return options
    from vivat._flows.repeating import query_fingerprint

    return {**options, "fingerprint": query_fingerprint(text, tables, options)}


def _with_second_key(options: Mapping[str, Any]) -> Mapping[str, Any]:
    """Returns the options of the second job. The failed job keeps the user's key."""
    if options.get("key") is None:
        return options
    return {**options, "key": f"wide-{hashlib.sha256(str(options['key']).encode()).hexdigest()}"}


def _are_files(tables: Mapping[str, Any]) -> bool:
    return all(isinstance(table, (str, os.PathLike)) for table in tables.values())


def _is_of_flow(table: Any) -> bool:
    """Returns true for a flow, and for the Parquet files that one has saved."""
    if isinstance(table, Saved):
        return table.format == "parquet" and bool(table._task_options)
    return isinstance(table, Flow)


@dataclass
class _Query:
    """One call. The rows of its flows stay until the call ends, so no function runs twice."""

    cluster: Cluster
    text: str
    tables: dict[str, Any]
    # The option with the secrets that the call itself names.
    named_secrets: Mapping[str, Any]
    progress: bool
    folder: str
    stack: ExitStack

    def has_started(self, options: Mapping[str, Any]) -> bool:
        """Returns true if an earlier call with this key has started the job."""
        has_users_key = options.get("key") is not None and options.get("fingerprint") != "none"
        return (
            has_users_key and not _are_files(self.tables) and bool(self.cluster._earlier(options))
        )

    def run(self, options: Mapping[str, Any]) -> Any:
        if self.has_started(options):
            # The command reads no table, so their flows need not run again.
            places = dict.fromkeys(self.tables, NO_INPUT)
        else:
            self._save_flows(options)
            places = {
                name: input_of(table, Path(self.folder, f"{number}.parquet"))
                for number, (name, table) in enumerate(self.tables.items())
            }

        def run_command(places: Mapping[str, str]) -> Any:
            words = [f"--table={name}={place}" for name, place in places.items()]
            words += [*words_of(options), "--", self.text]
            with Progress(self.progress) as changes:
                return self.cluster._command.json("sql", *words, changes=changes)

        return queried(places, self.folder, run_command, options.get("parts_format") == "delta")

    def widen(self, options: Mapping[str, Any]) -> bool:
        """Replaces the rows of flows with copies in wide types. Returns true if one differs."""
        self._save_flows(options)
        has_widened = False
        for name, table in self.tables.items():
            if _is_of_flow(table):
                copying = self.cluster.table(table, **table._task_options).map_batches(_widened)
                copy = self._saved(copying, options)
                if "batches.widened" in copy.job.get("counters", {}):
                    self.tables[name] = copy
                    has_widened = True
        return has_widened

    def _save_flows(self, options: Mapping[str, Any]) -> None:
        flows = {name: table for name, table in self.tables.items() if isinstance(table, Flow)}
        if flows and _kept_output(options):
            early_checks.check_table(self.cluster, options)
        for name, flow in flows.items():
            self.tables[name] = self._saved(flow, options)
            early_checks.guard_table(self.cluster, options, self.tables[name])

    def _saved(self, flow: Flow[Any], options: Mapping[str, Any]) -> Result:
        flow = with_options(flow, {**self.named_secrets, **early_checks.strictness(options)})
        place = f"{mkdtemp(dir=self.folder)}/rows"
        return self.cluster._saved(flow, place, self.stack, _kept_output(options))


def _widened(batch: Any) -> Any:
    """Returns a batch in the types of its Python values, and counts it if those are others."""
    from vivat._records.arrow import as_records

    wide = as_records(batch)
    if wide.schema != batch.schema:
        count("widened", group="batches")
    return wide


def _kept_output(options: Mapping[str, Any]) -> str | None:
    """Returns the output of a query, unless it is only the file that the caller reads."""
    return options.get("output") if "parts_format" in options else None
