"""A cluster: where jobs run and datasets are kept."""

from __future__ import annotations

import json
import os
import re
from collections.abc import Iterable, Mapping, Sequence
from contextlib import ExitStack, suppress
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Any, Callable, Union

from vivat._client import listing
from vivat._client.command import (
    Changes,
    Command,
    warn_of_remarks,
    words_of,
    words_of_parameters,
)
from vivat._client.outputs import with_home
from vivat._client.progress import Progress
from vivat._client.queries import names_table
from vivat._client.result_inputs import (
    place_of,
    refuse_copies,
    refuse_lines,
    with_access,
)
from vivat._client.saved import Saved, suffix_of
from vivat._client.scratch import Places
from vivat._client.secret_names import merged, to_open
from vivat._client.written import KINDS, Parquet, Table
from vivat._flows.each_file import Files, run_each
from vivat._flows.querying import run_query, secrets_of
from vivat.errors import Conflict, NotFound, UsageError, VivatError, usage
from vivat.flow import Flow
from vivat.job import Job, copy_objects, has_failed_inputs
from vivat.pieces import READING
from vivat.plan import Plan
from vivat.result import Result, format_in, writes_table, written_to

Name = Union[str, "os.PathLike[str]"]
# One file, pattern or result, or several.
Inputs = Union[Name, Result, Iterable[Union[Name, Result]]]


# Page size for listing jobs. Each page costs one run of the command.
_JOBS_LISTED = 1000


class Cluster:
    """A cluster. If none is configured, each job gets a temporary one on this machine."""

    def __init__(
        self,
        address: str | None = None,
        *,
        identity: Name | None = None,
        context: str | None = None,
        requirements: Name | Iterable[Name] | None = None,
    ):
        self.address = address
        self.identity = identity
        flags = {"cluster": address, "identity": identity, "context": context}
        self._flags = words_of(flags)
        self._command = Command(self._flags)

        if requirements is not None and not isinstance(requirements, (str, os.PathLike, Mapping)):
            requirements = list(requirements)
        self.requirements = requirements
        # Each job reads the files again, perhaps after the script has changed its directory.
        self._requirements_base = Path.cwd() if requirements else Path()
        if requirements:
            from vivat._requirements.requirements import read

            read(requirements)

    def __repr__(self) -> str:
        return f"<vivat.Cluster {' '.join(self._flags) or 'by VIVAT_CLUSTER, or none'}>"

    def run(
        self,
        program: Name,
        inputs: Inputs = (),
        params: Mapping[str, Any] | None = None,
        *,
        output: Name | None = None,
        progress: bool = True,
        **options: Any,
    ) -> Result:
        """Runs a program or a job file, waits for it and returns the result.

        `params` are the program's parameters (`vivat program show NAME`). `options` are the flags
        of `vivat run` with `_` for `-`: `reducers=2, split_size="64MiB"`. `output` saves the result
        to a directory or to `vivat://NAME`. An interrupt cancels the job.
        """
        options = {"output": output, "progress": progress, **options}
        return self._run(program, words_of_parameters(params or {}), _names(inputs), options)

    def _run(
        self,
        program: Name,
        parameters: list[str],
        names: list[str],
        options: Mapping[str, Any],
        variables: Mapping[str, str] | None = None,
        watch: Changes = lambda _: None,
    ) -> Result:
        options = with_access(names, options)
        output, progress = options.pop("output", None), options.pop("progress", True)
        program = with_home(program)
        words = ["run", program, *words_of(options), *parameters]
        keep = None if output else TemporaryDirectory(prefix="vivat-result-")
        place = with_home(output) if output else f"{keep and keep.name}/result"
        with Progress(progress) as show:

            def changes(job: Mapping[str, Any]) -> None:
                watch(job)
                show(job)

            words += [f"--output={place}", "--", *names]
            job = Command(self._flags, variables).json(*words, changes=changes)
        is_table = writes_table(job, lambda: options.get("format") or _format(Path(program)))
        if wanted := options.get("output_format"):
            is_table = True
        handle = Job(self._command, job["job_id"])
        if "://" in place:
            result = Result(handle._source(place, options), is_table, job)
            result._access = to_open(place, options)
        else:
            result = KINDS.get(wanted, Result)(written_to(Path(place)), is_table, job, keep)
        # Of a program's table, only the first part has the header.
        if output and not is_table:
            result.place = place if "://" in place else os.path.abspath(place)
        if has_failed_inputs(job):
            result.failures = self._failures(handle, place, result._access)
        return result

    def _failures(self, job: Job, place: str, access: Mapping[str, Any]) -> list[dict[str, str]]:
        if self.live_workers() is not None:
            return job.failures()
        # The job's own cluster has ended.
        manifest = f"{place.rstrip('/')}/_manifest.json"
        if "://" in place:
            text = self._command.text("each", manifest, *words_of(access), "--", "cat")
            return list(json.loads(text)["failed"])
        with suppress(NotADirectoryError):
            return list(json.loads(Path(manifest).read_bytes())["failed"])
        # The result is one file, so the warning has named them all.
        return []

    def submit(
        self,
        program: Name,
        inputs: Inputs = (),
        params: Mapping[str, Any] | None = None,
        *,
        key: str | None = None,
        **options: Any,
    ) -> Job:
        """Submits a job and returns it at once. The same `key` gives the same job."""
        names = _names(inputs)
        flags = words_of({"key": key, **with_access(names, options)})
        words = ["submit", with_home(program), *flags, *words_of_parameters(params or {})]
        refuse_copies(names)
        return self._submitted(self._command.json(*words, "--", *names))

    def _submitted(self, answer: dict[str, Any]) -> Job:
        warn_of_remarks(answer)
        return Job(self._command, answer["job_id"], answer if answer.get("is_forgotten") else None)

    def _earlier(self, options: Mapping[str, Any]) -> dict[str, Any] | None:
        """Returns a summary of the job that has the `key` and the `fingerprint` of a call."""
        if not options.get("fingerprint") or self.live_workers() is None:
            return None
        words = ("job", "find-key", "--", str(options["key"]), options["fingerprint"])
        return self._command.json(*words)  # type: ignore[no-any-return]

    def sql(self, query: str, /, **tables: Any) -> Result:
        """Runs a query, waits for it and returns its result, whose columns keep their types.

        An input in single quotes is a table. Each keyword names one more: an input, a flow, or a
        data frame of pandas, Polars or Arrow. `secret` names secrets, unless the query has such a
        table. An interrupt cancels the query.
        """
        options: dict[str, Any] = {"output_format": "parquet"}
        is_name = isinstance(tables.get("secret"), (str, os.PathLike, list, tuple, set, type(None)))
        if is_name and not names_table(query, "secret"):
            options["secret"] = tables.pop("secret", None)
        if "output" in tables and not names_table(query, "output"):
            raise usage(
                "output= names a table, and the query does not use it",
                "write_sql(query, output) writes the result of a query",
            )
        if re.match(r"\s*(delete|optimize|vacuum|(explain\s+)?restore)\b", query, re.IGNORECASE):
            raise usage("the statement is not a query", "execute(statement) runs it")
        keep = TemporaryDirectory(prefix="vivat-result-")
        result = Path(keep.name, "result.parquet")
        job = run_query(self, query, tables, {**options, "output": str(result)}, True)
        if not result.exists():
            raise UsageError("the statement is not a query", code="usage", exit=2)
        return Parquet(written_to(result), True, job, keep)

    def write_sql(
        self,
        query: str,
        output: Name,
        format: str | None = None,
        *,
        tables: Mapping[str, Any] | None = None,
        progress: bool = True,
        **options: Any,
    ) -> Result:
        """Runs a query and lets workers write a directory, `vivat://NAME` or a prefix of a store.

        `format` is `parquet` or `delta`, or `jsonl` or `csv`, perhaps with `.gz` or `.zst`; the
        default is the output's suffix, else Parquet. `tables` are the keywords of `sql`, and
        `options` the flags of `vivat sql`: `partition_by=["day"], append=True, only_new="raw"`,
        `replace_where="day = '2026-01-31'"`, or `merge_on=["id"], newest_by="changed"`.
        """
        place, format = with_home(output), options.pop("parts_format", format)
        suffix = ".delta" if format == "delta" else suffix_of(place, format) or ".parquet"
        for name, table in (tables or {}).items():
            is_only_new = name.lower() == str(options.get("only_new", "")).lower()
            if is_only_new and not isinstance(table, (str, os.PathLike)):
                raise usage(f"only_new takes files, and {name} is none", "name a folder or pattern")
        options = {"output": place, "parts_format": suffix[1:], **options}
        options = merged(secrets_of(tables or {}), options)
        job = run_query(self, query, tables or {}, options, progress)
        if not isinstance(job, dict):
            raise usage("the statement is not a query")
        if format == "delta" or options.get("partition_by"):
            return Table(self, place, job, options)
        saved = Saved(self, place, suffix, Result(written_to(Path(place)), True, job))
        saved._access = to_open(place, options)
        return saved

    def execute(
        self,
        statement: str,
        *,
        tables: Mapping[str, Any] | None = None,
        progress: bool = True,
        **options: Any,
    ) -> dict[str, Any]:
        """Runs one `delete from`, `optimize`, `restore` or `vacuum` on a Delta table, and waits.

        Returns the job as `vivat job show` has it; its `remarks` say what has changed. `tables` and
        `options` are those of `write_sql`, like `yes=True`.
        """
        job = run_query(self, statement, tables or {}, options, progress)
        if not isinstance(job, dict):
            raise usage("the statement runs no job")
        return job

    def _saved(
        self,
        flow: Flow[Any],
        folder: str,
        stack: ExitStack,
        output: str | None,
        columns: Sequence[str] | None = None,
    ) -> Result:
        """Runs a flow for a query that writes `output`. In a cluster, the rows stay there."""
        if flow._cluster is not self or self.live_workers() is None:
            return flow.save(folder, "parquet", columns=columns, final_output=output)
        with Places(self, stack).add("flow").writing() as place:
            return flow.save(place, "parquet", columns=columns, final_output=output)

    def files(
        self,
        inputs: Inputs,
        *,
        python: str | None = None,
        **options: Any,
    ) -> Flow[str]:
        """Returns a flow over the lines of files.

        `python` is the interpreter on the workers: by default the current one if all workers are on
        this machine, else `python3`. `options` are the flags of `vivat run`.
        """
        return self._flow(inputs, options, python, Plan())

    def rows(
        self, inputs: Inputs, *, python: str | None = None, **options: Any
    ) -> Flow[dict[str, str]]:
        """Returns a flow over the rows of tables such as CSV files. Each row is a dict."""
        if isinstance(inputs, Saved) and inputs.is_table:
            options = {"format": inputs.format, **options}
        flow = self._flow(inputs, options, python, Plan(source="rows"))
        if options.keys().isdisjoint(READING):
            refuse_lines(flow._inputs)
        return flow

    def table(
        self, inputs: Any, *, python: str | None = None, **options: Any
    ) -> Flow[dict[str, Any]]:
        """Returns a flow over a table with its types: files, a query's result or a data frame.

        `map_batches` gets Arrow batches, and other functions a dict for each row.

        Dictionaries and large strings are read as `string`, categories as their values, and all
        columns as nullable. A map is a list of pairs in a row. Timestamps and durations with
        nanoseconds need pandas on the workers. A list of a fixed size becomes a plain list if
        pyarrow cannot store a null for it, as in version 14.

        A saved column keeps its type, also if it has only nulls, and within the rows of `group()`.
        A new column gets `uint64`, nanoseconds or the table's type of map if its values need that.
        """
        plan = Plan(source="table")
        if isinstance(inputs, Saved):
            # CSV with one column looks like plain text.
            options = {"format": inputs.format.replace("txt", "text"), **options}
        if isinstance(inputs, (Saved, Table)):
            inputs = place_of(inputs)
        if not isinstance(inputs, Result) and not hasattr(inputs, "columns"):
            return self._flow(inputs, options, python, plan)
        from vivat._records import arrow

        table = arrow.table_of(inputs.arrow() if isinstance(inputs, Result) else inputs)
        return Flow(self, (), {**options, "python": python}, plan, table)

    def blobs(
        self, inputs: Inputs, *, python: str | None = None, **options: Any
    ) -> Flow[tuple[str, bytes]]:
        """Returns a flow with the path and the exact bytes of each file."""
        return self._flow(inputs, options, python, Plan(source="blobs"))

    def items(
        self, values: Iterable[Any], *, python: str | None = None, **options: Any
    ) -> Flow[Any]:
        """Returns a flow over values of this process, spread over all slots and in their order."""
        values = list(values)
        types = tuple(dict.fromkeys(map(type, values)))
        plan = Plan(source="items", item_types=types)
        return Flow(self, (), {**options, "python": python}, plan, values)

    def each(
        self, inputs: Inputs | Flow[Any], function: Callable[..., Any], output: Name, **options: Any
    ) -> Files:
        """Calls `function(path, out)` for each file, and waits for the job.

        `path` is a copy of the file, and `out` an empty folder whose files become results in
        `output`. If `inputs` is a flow, the function gets each record instead of a path. A class is
        made once for each process. `options` are those of flows, like `reuse` and `keep_going`.
        Both arguments are a `Path`, and what the function returns is ignored.
        """
        if not isinstance(inputs, Flow):
            inputs = self._flow(inputs, {}, None, Plan(source="paths"))
        return run_each(inputs, function, with_home(output), options)

    def _flow(
        self, inputs: Inputs, options: Mapping[str, Any], python: str | None, plan: Plan
    ) -> Flow[Any]:
        names = _names(inputs)
        if not names:
            raise UsageError("no input is named", code="usage", exit=2)
        return Flow(self, tuple(names), {**with_access(names, options), "python": python}, plan)

    def table_format(self, name: str) -> str:
        """Detects the format of a local table. Remote tables are assumed to be CSV."""
        is_elsewhere = "://" in name or name == "-"
        # Inspecting a large file takes time, and the extension is usually right.
        if is_elsewhere or name.lower().endswith((".csv", ".tsv")):
            return "csv"
        try:
            found = str(self._command.json("describe", "--", name)[0]["format"])
        except VivatError:
            # The job will say what is wrong with the input.
            return "csv"
        # A table with one column looks the same as plain text.
        return "csv" if found == "text" else found

    def job(self, job_id: str | None = None, *, key: str | None = None) -> Job:
        """Returns a job by its id, or by the key that it was submitted with."""
        if job_id is not None:
            self._command.json("job", "show", job_id)
            return Job(self._command, job_id)
        if key is None:
            raise UsageError("name the job by its id or its key", code="usage", exit=2)
        found = self.find(key)
        if found is None:
            raise NotFound(f"no job has the key {key!r}", code="job-not-found", exit=3)
        return found

    def find(self, key: str) -> Job | None:
        """Returns the job that was submitted with this key, or `None`."""
        found = self._jobs_with(key)
        if len(found) > 1:
            owners = ", ".join(f"{job} of {owner}" for owner, job in sorted(found.items()))
            raise Conflict(
                f"several jobs have the key {key!r}: {owners}",
                code="ambiguous-key",
                hint="name the job by its id",
                exit=4,
            )
        return next((Job(self._command, job_id) for job_id in found.values()), None)

    def _own_job(self, key: str) -> Job | None:
        """Returns the job to which a submission with this key would lead."""
        found = self._jobs_with(key)
        job_id = found and found.get(self.status().get("client_name"))
        return Job(self._command, job_id) if job_id else None

    def _jobs_with(self, key: str) -> dict[str | None, str]:
        """Returns the ids of the visible jobs that have a key, by their owners."""
        found: dict[str | None, str] = {}
        seen = 0
        while page := self.jobs(**{"from": seen, "limit": _JOBS_LISTED}):
            for job in page:
                if job["key"] == key:
                    found.setdefault(job["owner"], job["job_id"])
            seen += len(page)
        return found

    def jobs(self, **options: Any) -> list[dict[str, Any]]:
        """Returns descriptions of jobs, the newest first. `options` are `job list` flags."""
        return self._command.json("job", "list", *words_of(options))  # type: ignore[no-any-return]

    def workers(self) -> list[dict[str, Any]]:
        """Returns descriptions of the workers."""
        return self._command.json("node", "list")  # type: ignore[no-any-return]

    def limits(self) -> dict[str, Any]:
        """Returns the limits on slots and stored bytes, with your use; for an admin, all use."""
        return self._command.json("cluster", "limit")  # type: ignore[no-any-return]

    def demand(self) -> list[dict[str, Any]]:
        """Returns the wanted and the live slots for each kind of needs, first for none."""
        return self._command.json("cluster", "demand")  # type: ignore[no-any-return]

    def status(self) -> dict[str, Any]:
        """Returns the state of the masters and a summary."""
        return self._command.json("cluster", "status")  # type: ignore[no-any-return]

    def put(self, name: str, files: Inputs, **options: Any) -> None:
        """Stores files as a dataset, which jobs read as `vivat://NAME`."""
        self._command.json("data", "put", *words_of(options), "--", name, *_names(files))

    def read(self, name: str, table: bool = False) -> Result:
        """Returns the content of a dataset."""
        command = self._command
        return Result(lambda: command.stream("data", "cat", name), table)

    def fetch(self, place: str, folder: Name, *, secret: Name | Sequence[Name] = ()) -> None:
        """Copies the files of `vivat://NAME`, or of a prefix of a store, to a new directory."""
        if place.startswith("vivat://"):
            self._command.json("data", "get", place.removeprefix("vivat://"), with_home(folder))
        else:
            copy_objects(self._command, place, with_home(folder), {"secret": secret})

    def datasets(self) -> list[dict[str, Any]]:
        """Returns descriptions of the datasets."""
        return self._command.json("data", "ls")  # type: ignore[no-any-return]

    def remove(self, name: str) -> None:
        """Deletes a dataset."""
        self._command.json("data", "rm", name, "--yes")

    def hosts(self) -> set[str] | None:
        """Returns the machines that the workers are on, or `None` if no cluster is configured."""
        workers = self.live_workers()
        return None if workers is None else {worker["host"] for worker in workers}

    def live_workers(self) -> list[dict[str, Any]] | None:
        """Returns descriptions of the connected workers, or `None` if no cluster is configured."""
        return listing.workers_of(self, self._list_live_workers)

    def _list_live_workers(self) -> list[dict[str, Any]] | None:
        try:
            workers = self.workers()
        except UsageError:
            return None
        gone = ("lost", "stopped")
        return [worker for worker in workers if worker["state"] not in gone]


def _format(program: Path) -> str | None:
    """Returns the format that a job file names."""
    return format_in(program.read_text("utf-8")) if program.suffix == ".toml" else None


def _names(inputs: Any) -> list[str]:
    one = isinstance(inputs, (str, os.PathLike, Result))
    return [
        place_of(name) if isinstance(name, Result) else with_home(name)
        for name in ([inputs] if one else inputs)
    ]


def connect(
    address: str | None = None,
    *,
    identity: Name | None = None,
    context: str | None = None,
    requirements: Name | Iterable[Name] | None = None,
) -> Cluster:
    """Returns the cluster at `HOST:PORT[,HOST:PORT...]`, and checks that it answers.

    Without an address, it uses the cluster named by `VIVAT_CLUSTER` or the config file. `identity`
    is the file that identifies you to a secured cluster. `requirements` are the packages of all
    Python jobs that name none: a list, a requirements or lock file, a `pyproject.toml`, or the
    folder of a project.
    """
    cluster = Cluster(address, identity=identity, context=context, requirements=requirements)
    cluster.status()
    return cluster


_default = Cluster()
run = _default.run
submit = _default.submit
files = _default.files
rows = _default.rows
sql = _default.sql
execute = _default.execute
write_sql = _default.write_sql
table = _default.table
blobs = _default.blobs
items = _default.items
each = _default.each
