"""A job in a cluster. It keeps running even if this process exits."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping
from contextlib import contextmanager
from functools import partial
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Any

from vivat._client.command import Command, words_of
from vivat._client.progress import Progress
from vivat._client.secret_names import to_open
from vivat.errors import Conflict, NotFound
from vivat.result import Result, Source, format_in, writes_table, written_to

# The parameter that holds the job's fingerprint, for comparison with later submissions. Workers of
# every release accept it, because it only sets an environment variable.
FINGERPRINT = "env.VIVAT_FINGERPRINT"
# The input of a command that only waits for its key's job. No dataset has this name, so nothing
# runs if the masters have just dropped the key.
NO_INPUT = "vivat://job-0"


def has_failed_inputs(job: Mapping[str, Any]) -> bool:
    """Returns true if a job has left out inputs."""
    return bool((job.get("input_counts") or {}).get("failed"))


def copy_objects(command: Command, place: str, folder: str, access: Mapping[str, Any]) -> None:
    """Copies the files below a prefix of a store with a job, because workers have the keys."""
    words = words_of({"output": folder, "stdout": "{name}", **access})
    command.json("each", place, *words, "--", "cat")


class Job:
    """A submitted job."""

    def __init__(self, command: Command, job_id: str, forgotten: dict[str, Any] | None = None):
        self._command = command
        self.id = job_id
        # What its key tells of a job that has succeeded, and that the masters have forgotten.
        self._forgotten = forgotten

    def __repr__(self) -> str:
        return f"<vivat.Job {self.id}>"

    def describe(self) -> dict[str, Any]:
        """Returns the job's full description, as `vivat job show -o json` prints it."""
        if self._forgotten:
            return self._forgotten
        return self._command.json("job", "show", self.id)  # type: ignore[no-any-return]

    def fingerprint(self) -> str | None:
        """Returns the hash of the job's functions, inputs and options, if it has a key."""
        steps = self.describe().get("steps") or [{"parameters": {}}]
        found = steps[0]["parameters"].get(FINGERPRINT)
        return None if found is None else str(found)

    @property
    def state(self) -> str:
        """`queued`, `running`, `succeeded`, `failed` or `cancelled`."""
        return str(self.describe()["state"])

    def wait(self, timeout: float | None = None, progress: bool = True) -> Job:
        """Waits up to `timeout` seconds for the job to end. Raises an exception if it failed.

        An interrupt stops the wait, but not the job.
        """
        if self._forgotten:
            return self
        limit = words_of({"timeout": timeout and f"{int(timeout * 1000)}ms"})
        with Progress(progress) as changes:
            self._command.json("job", "wait", self.id, *limit, changes=changes)
        return self

    def result(self, timeout: float | None = None) -> Result:
        """Waits for the job and returns its output."""
        if self._forgotten:
            raise NotFound(
                f"{self.id} has succeeded, but is forgotten, and so is the place of its result",
                code="result-gone",
                hint=f"read its output, which is vivat://{self.id} unless you have named one",
                exit=3,
            )
        job = self.wait(timeout).describe()
        source = self._source(job["output"], {"secret": job.get("secrets")})
        result = Result(source, writes_table(job, self._format), job)
        if has_failed_inputs(job):
            result.failures = self.failures()
        return result

    def failures(self) -> list[dict[str, str]]:
        """Returns the inputs that `keep_going` has left out."""
        return list(self._command.json("job", "failures", self.id))

    def _format(self) -> str | None:
        try:
            return format_in(self._command.text("job", "show", self.id, form="toml"))
        except Conflict:
            # Masters of release 0.1.0 do not report the format.
            return None

    def values(self, timeout: float | None = None) -> Any:
        """Waits for the job and returns the records that its functions returned."""
        return self.result(timeout).values()

    def cancel(self) -> None:
        """Cancels the job."""
        self._command.json("job", "cancel", self.id)

    def why(self) -> str:
        """Explains why the job is waiting."""
        return "\n".join(self._command.json("job", "why", self.id)["lines"])

    def counters(self) -> Mapping[str, int]:
        """Returns the job's counters, summed over its tasks."""
        return self._command.json("job", "counters", self.id)  # type: ignore[no-any-return]

    def logs(self, task: str | None = None) -> str:
        """Returns the standard error of all tasks, or of one `task` such as `map-3`."""
        return self._command.text("job", "logs", self.id, *words_of({"task": task}))

    def _source(self, place: str, options: Mapping[str, Any]) -> Source:
        access = to_open(place, options)
        return partial(self._copied_parts, place, access) if access else self._parts

    @contextmanager
    def _copied_parts(self, place: str, access: Mapping[str, Any]) -> Iterator[Iterable[bytes]]:
        with TemporaryDirectory(prefix="vivat-result-") as spare:
            copy_objects(self._command, f"{place.rstrip('/')}/part-*", f"{spare}/result", access)
            with written_to(Path(spare, "result"))() as parts:
                yield parts

    @contextmanager
    def _parts(self) -> Iterator[Iterable[bytes]]:
        with self._command.stream("job", "output", self.id) as parts:
            yield parts
