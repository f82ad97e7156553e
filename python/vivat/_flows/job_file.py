"""Turns a plan into a job file.

A shuffle is a step of `exec`. The operations around it run in its mapper and reducer, unless they
need whole files, typed batches or a warm process. Then they are served by a step of `each`.
"""

from __future__ import annotations

import json
import os
import re
import secrets
import shutil
import sys
from collections.abc import Iterable, Iterator, Mapping, Sequence
from contextlib import contextmanager, nullcontext, suppress
from dataclasses import dataclass, field, replace
from functools import cached_property
from glob import glob
from pathlib import Path
from tempfile import mkdtemp
from typing import TYPE_CHECKING, Any

from vivat import shuffles, sinks
from vivat._client import scratch
from vivat._client.command import cleaning_up, this_host, word_of
from vivat._client.result_inputs import has_copies
from vivat._client.secret_values import check_contents, own_values
from vivat._packing import side_files
from vivat._task import key_counts
from vivat.errors import usage
from vivat.groups import GroupMapping
from vivat.job import FINGERPRINT
from vivat.joining import Lookup
from vivat.plan import Plan
from vivat.randomness import Capture

if TYPE_CHECKING:
    from vivat.cluster import Cluster

# Up to this input size, one reducer merges all counts. A second would not repay its startup time.
_SMALL_BYTES = 4 << 20
# The reducers of a small job with caches or sides, like the round of a loop. Each starts an
# interpreter, and its part starts another in the next round.
_LOOP_REDUCERS = 2
# With a cache, a job counts as small up to the size of one split.
_LOOP_BYTES = 32 << 20
# Lets a task read several small files. It is an environment variable, because workers of earlier
# releases refuse parameters that they do not know.
_READS_FRAMES = "env.VIVAT_READS_FRAMES"
# Lets the worker find the bad rows, before a function gets any.
_READS_ROWS = "env.VIVAT_READS_ROWS"
# Matches the environment variables that describe a task's input file. A function may read such a
# variable only once, so a job that mentions one gets one file per task.
_OF_FILE = re.compile(rb"map[._]input")
# What `each` sends for the sources that `exec` cannot read.
_SERVED = {"table": "batches", **dict.fromkeys(("blobs", "paths", "items", "step"), "bytes")}
# The options that go into the job file instead of becoming flags.
_OWN_OPTIONS = ("divide", "models", "param", "python", "requirements", "side_file")
# Names what else the commands of a job without a cluster may read.
_READS = "VIVAT_COMMAND_READS"


@dataclass
class JobFile:
    """All that a job is made from."""

    cluster: Cluster
    plan: Plan
    inputs: Sequence[str]
    # The contents of input files that exist only in this process, by their names.
    data: Mapping[str, bytes]
    options: Mapping[str, Any]
    # What the tasks of each segment need.
    needs: Mapping[int, Mapping[str, Any]]
    capture: Capture
    # Whether the inputs are what `divide=True` has made.
    has_pieces: bool = False
    # Whether the job reads or writes the records of `cache()`.
    uses_cache: bool = False
    # The size of the inputs, if earlier jobs have staged them.
    staged_bytes: int | None = None
    _side_files: side_files.SideFiles = field(default_factory=side_files.SideFiles)

    def __post_init__(self) -> None:
        if self.options.get("requirements") is None and self.cluster.requirements:
            self.options = {**self.options, "requirements": self.cluster.requirements}
        if self.options.get("skip_bad_records") and self.plan.source != "rows":
            raise usage(
                "skip_bad_records skips only rows that cannot be read, and no exceptions",
                "catch them in the function, or leave out whole files with keep_going=True",
            )
        has_files = isinstance(self.plan.sink, sinks.File) and not self.plan.steps
        is_frame = self.data and self.plan.source == "table"
        if self.options.get("reuse") and (is_frame or not has_files):
            raise usage("reuse=True is for save() of a flow over files or items, without a shuffle")

    @cached_property
    def workers(self) -> list[dict[str, Any]] | None:
        """The live workers, or `None` without a cluster."""
        return self.cluster.live_workers()

    @cached_property
    def withheld(self) -> dict[str, str] | None:
        """The script's values of the job's secrets, or `None` if the job names none."""
        return own_values(self.options)

    def usable_slots(self) -> int:
        """Returns how many tasks of this job can run at once."""
        slots, limit = slots_of(self.workers), self.options.get("max_running")
        return min(slots, limit) if isinstance(limit, int) else slots

    def reads_whole_files(self) -> bool:
        """Returns true if `divide=True` would let more tasks share the input."""
        is_indivisible = self.plan.source in ("blobs", "paths", "texts", "step")
        is_fixed = self.data or self.has_pieces or is_indivisible
        return self._is_served(0) and not is_fixed and not (self.needs or "needs" in self.options)

    def variables(self) -> dict[str, str]:
        """Returns the environment of the command line."""
        folders = [os.environ.get(_READS), *map(str, self._cached_models())]
        return {_READS: os.pathsep.join(filter(None, folders))}

    def _cached_models(self) -> list[Path]:
        return side_files.cached_folders() if self.workers is None else []

    def flags(self) -> dict[str, Any]:
        """Returns the options for the command line."""
        flags = {name: value for name, value in self.options.items() if name not in _OWN_OPTIONS}
        return {**flags, "side_file": self._side_files.typed}

    @contextmanager
    def written(
        self, keep: bool = False, key: str | None = None, fingerprint: str | None = None
    ) -> Iterator[str]:
        """Yields its path. `keep` leaves it on disk for a background job."""
        with cleaning_up():
            directory = Path(mkdtemp(prefix="vivat-job-"))
            try:
                # A cluster's job outlives the script, and still needs its files.
                with scratch.guarded(directory) if self.workers is None else nullcontext():
                    yield self._write(directory, key, fingerprint)
            except BaseException:
                keep = False
                raise
            finally:
                if not keep:
                    shutil.rmtree(directory, ignore_errors=True)

    def _write(self, directory: Path, key: str | None, fingerprint: str | None) -> str:
        from vivat._packing.packing import pack, user_contents

        workers = self.workers
        near = [it for it in workers or () if it["host"] == this_host()]
        is_near = len(near) == len(workers or ())
        python = self.options.get("python") or (sys.executable if is_near else "python3")
        shared = directory
        if workers == [] or not all(map(_reads_own_files, near)):
            # Another user must read the files. Only the cluster learns this name.
            directory.chmod(0o711)
            shared = directory / secrets.token_hex(16)
            shared.mkdir(0o711)
        parameters = self._parameters(fingerprint)
        settings = self._task_settings(key, shared, is_near, parameters.get("network") == "true")
        installer = shared / "requirements.zip"
        settings.update(self._pack_packages(installer, is_near and python == sys.executable))
        hash_seed = parameters["env.PYTHONHASHSEED"]
        is_for_cluster = workers is not None
        packed = pack(self.plan, self.capture, settings, hash_seed, self.withheld, is_for_cluster)
        if self.withheld is not None:
            check_contents([*user_contents(packed), *self.data.values()], self.withheld)
        files = [shared / "job.zip"]
        files[0].touch(0o600 if shared == directory else 0o644)
        files[0].write_bytes(packed)
        if self.options.get("requirements"):
            if "setup" in parameters and self.options["requirements"] is self.cluster.requirements:
                raise usage("param='setup=...' would drop the requirements", "add requirements=[]")
            files.append(installer)
            parameters.setdefault("setup", json.dumps([python, installer.name]))
            parameters["env.VIVAT_REQUIREMENTS"] = "1"
        text = ['name = "python"', f"input = {_toml(self._inputs(shared))}"]
        text += [*self._settings(workers is None), "[side-files]"]
        text += [f"{_toml(file.name)} = {_toml(str(file))}" for file in files]
        joins_files = not any(map(_OF_FILE.search, user_contents(packed)))
        for program, own in self._steps(python, joins_files):
            text += ["[[step]]", f'program = "{program}"', "[step.params]"]
            text += [f"{_toml(name)} = {_toml(it)}" for name, it in {**own, **parameters}.items()]
        file = directory / "job.toml"
        file.touch(0o600)
        file.write_text("\n".join(text) + "\n", encoding="utf-8")
        return str(file)

    def _pack_packages(self, installer: Path, is_own_python: bool) -> dict[str, Any]:
        """Writes the installer if there are requirements. Returns what tasks compare with."""
        named, names = self.options.get("requirements"), []
        if is_own_python and not named:
            return {}
        from vivat._requirements.package_versions import own_versions

        if named:
            from vivat._flows.job_packages import pack

            base = self.cluster._requirements_base if named is self.cluster.requirements else Path()
            names = pack(
                named,
                base,
                self.plan,
                installer,
                is_own_python=is_own_python,
                withheld=self.withheld,
            )
        return {"versions": (own_versions(), names)}

    def _parameters(self, fingerprint: str | None) -> dict[str, Any]:
        parameters: dict[str, Any] = {"env.PYTHONHASHSEED": "0"}
        if fingerprint is not None:
            parameters[FINGERPRINT] = fingerprint
        for pair in _several(self.options.get("param")):
            name, sign, parameters[name] = pair.partition("=")
            if not sign:
                raise usage(f"param takes texts like 'timeout=1h', not {pair!r}")
        return parameters

    def _task_settings(
        self, key: str | None, spare: Path, is_near: bool, has_network: bool
    ) -> dict[str, Any]:
        """Collects the side files, and returns what a task needs to know beside the plan."""
        for typed in _several(self.options.get("side_file")):
            self._side_files.add(typed, spare, is_near)
        for name in _several(self.options.get("models")):
            self._side_files.add_model(name)
        cached = list(map(str, self._cached_models()))
        return {
            "seeds": self.capture.seeds(key),
            "is_local": bool(self.data),
            "links": self._side_files.links,
            "models": (cached, has_network) if cached or self.options.get("models") else None,
        }

    def _inputs(self, directory: Path) -> Sequence[str]:
        if not self.data:
            return self.inputs
        folder = directory / self.plan.source
        # The items of each branch have a folder, which is among the inputs.
        folders = {os.path.dirname(name) for name in self.data}
        for name in folders:
            (folder / name).mkdir(parents=True)
        for name, data in self.data.items():
            (folder / name).write_bytes(data)
        return [str(folder / name) if name in folders else name for name in self.inputs or [""]]

    def _settings(self, is_embedded: bool) -> Iterator[str]:
        """Yields the defaults of this job. The user's options override them."""
        if self.plan.source == "rows":
            # The other options imply CSV.
            known = {"format", "delimiter", "quote", "skip_lines", "no_header"}
            is_told = not known.isdisjoint(self.options)
            format = "csv" if is_told else self.cluster.table_format(self.inputs[0])
            yield f"format = {_toml(format)}"
        elif self.plan.source == "lines":
            yield 'format = "text"'
        elif self.plan.source == "table" and not self.has_pieces:
            # Small files share a task.
            yield 'split-size = "256MiB"'
        if is_embedded:
            # There is only one worker, so a retry would not help.
            yield "max-attempts = 1"
        is_round = self.uses_cache or self.staged_bytes is not None
        if self._only_counts() and not self.data and _are_small(self.inputs, _SMALL_BYTES):
            yield "reducers = 1"
        elif is_round and self.plan.steps and not self._is_saved() and self._is_small():
            yield f"reducers = {_LOOP_REDUCERS}"

    def _is_saved(self) -> bool:
        """Returns true if the user sees the files that the last tasks write."""
        return isinstance(self.plan.sink, (sinks.File, sinks.Text))

    def _is_small(self) -> bool:
        bytes_max = _LOOP_BYTES if self.uses_cache else _SMALL_BYTES
        if self.staged_bytes is not None:
            return self.staged_bytes <= bytes_max
        if self.data:
            return sum(map(len, self.data.values())) <= bytes_max
        return _are_small(self.inputs, bytes_max)

    def _only_counts(self) -> bool:
        """Returns true if the reduces only count. User functions there might need all cores."""
        steps = self.plan.steps
        counting = (isinstance(step.shuffle, shuffles.Counting) for step in steps)
        return bool(steps) and all(counting) and not any(step.operations for step in steps)

    def _is_served(self, segment: int) -> bool:
        plan = self.plan
        if segment == 0 and (plan.source in _SERVED or self.options.get("keep_going")):
            return True
        writes_files = segment == len(plan.steps) and isinstance(plan.sink, sinks.File)
        return writes_files or plan.is_warm(segment) or segment in self.needs

    def _steps(self, python: str, joins_files: bool) -> Iterator[tuple[str, dict[str, Any]]]:
        def command(role: str, number: int) -> list[str]:
            return [python, "job.zip", role, str(number)]

        mapper: dict[str, Any] = {}
        for segment in range(len(self.plan.steps) + 1):
            is_served = self._is_served(segment)
            if segment:
                reducer = command("merge" if is_served else "reduce", segment - 1)
                yield "exec", {**mapper, "reducer": reducer}
                mapper = {}
            if is_served:
                yield "each", {"command": command("serve", segment), **self._serving(segment)}
            elif not segment:
                mapper = {"mapper": command("map", 0)}
                if joins_files and self.plan.source != "texts":
                    mapper[_READS_FRAMES] = "1"
                if self.options.get("skip_bad_records"):
                    mapper[_READS_ROWS] = "1"
                if self.plan.steps and isinstance(self.plan.steps[0].shuffle, shuffles.Counting):
                    mapper[key_counts.WANTED] = "1"
        if mapper:
            yield "exec", mapper

    def _is_warm(self, segment: int) -> bool:
        """Returns true if a slot keeps its process for all tasks of a served segment."""
        plan = self.plan
        # Importing pyarrow takes as long as converting a million rows.
        if plan.is_warm(segment) or (not segment and plan.source == "table"):
            return True
        # Importing pandas takes even longer.
        if any(isinstance(operation, GroupMapping) for operation in plan.segment(segment)):
            return isinstance(plan.sink, sinks.File)
        # A warm step has more tasks, so it would save more parts.
        if segment == len(plan.steps) and self._is_saved():
            return False
        if not segment and plan.branching() and not isinstance(plan.sink, sinks.Between):
            return True
        # Each process of a lookup loads the whole right side.
        return self.uses_cache or any(isinstance(it, Lookup) for it in plan.segment(segment))

    def _serving(self, segment: int) -> dict[str, Any]:
        from vivat._packing.fingerprint import fingerprint

        plan = self.plan
        serves = "bytes" if segment or self.has_pieces else _SERVED.get(plan.source, "records")
        # No record moves while a function converts a film.
        timeout = "24h" if plan.names_files(segment) else "10m"
        own = {"serves": serves, "warm": self._is_warm(segment), "timeout": timeout}
        if segment in self.needs:
            own["task.needs"] = word_of(self.needs[segment])
        # Such files are in another place each time.
        is_temporary = bool(self.data) or has_copies(self.inputs)
        if not segment and (self.has_pieces or (is_temporary and self.options.get("reuse"))):
            own["task.known-by"] = "name" if self.data else "bytes"
        if segment == len(plan.steps) and isinstance(plan.sink, sinks.File):
            # New items of another type do not change the results of the others.
            known = replace(plan, item_types=tuple(filter(_is_own_type, plan.item_types)))
            version = fingerprint(known, (), {}, None, self.withheld)
            return {**own, "suffix": plan.sink.suffix, "version": version}
        return {**own, "task.results": "parts"}


def slots_of(workers: Sequence[Mapping[str, Any]] | None) -> int:
    """Returns how many tasks can run at once. Without a cluster, that is one for each core."""
    if workers is not None:
        return sum(worker["slots"] for worker in workers)
    return len(os.sched_getaffinity(0)) if sys.platform == "linux" else os.cpu_count() or 1


def _several(value: Any) -> Sequence[Any]:
    return value if isinstance(value, (list, tuple)) else [value] if value else []


def _is_own_type(kind: type) -> bool:
    from vivat._packing.packing import is_own

    return kind.__module__ == "__main__" or is_own(kind.__module__)


def _reads_own_files(worker: Mapping[str, Any]) -> bool:
    """Returns true if a worker of this machine runs commands as this user."""
    # Root's workers must give commands other users if they require the whole sandbox.
    if os.getuid() == 0 and worker["labels"].get("sandbox") == "require":
        return False
    with suppress(OSError):
        return os.stat(f"/proc/{worker['pid']}").st_uid == os.getuid()
    return False


def _are_small(inputs: Iterable[str], bytes_max: int) -> bool:
    """Returns true if all inputs are local files and their total size is small."""
    total = 0
    for name in inputs:
        files = glob(name, recursive=True)
        if not files or not all(map(os.path.isfile, files)):
            return False
        total += sum(map(os.path.getsize, files))
    return total <= bytes_max


def _toml(value: Any) -> str:
    """Formats a string or a list of strings as TOML. That equals JSON, except for DEL."""
    return json.dumps(value, ensure_ascii=False).replace("\x7f", "\\u007F")
