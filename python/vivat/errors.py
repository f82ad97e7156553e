"""Exceptions with the codes, exit codes and hints of the command line."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any


class VivatError(Exception):
    """Anything that vivat refuses or cannot do.

    `code` is a machine-readable name, like `input-not-found`; `hint` says what to do about it;
    `exit` is the exit code of the command line.
    """

    def __init__(self, message: str, *, code: str = "failed", hint: str = "", exit: int = 1):
        super().__init__(message)
        self.message = message
        self.code = code
        self.hint = hint
        self.exit = exit

    def __str__(self) -> str:
        return f"{self.message}\nhint: {self.hint}" if self.hint else self.message


class JobFailed(VivatError):
    """The job failed. `job` is the job's description, as `vivat job show -o json` prints it."""

    job: Mapping[str, Any] = {}


class FunctionFailed(JobFailed):
    """A function of a job raised an exception. `traceback` is its traceback on the worker."""

    # Most hints are for the command line, and the traceback says more.
    _shows_hint = False

    def __init__(self, message: str, *, traceback: str, **rest: Any):
        super().__init__(message, **rest)
        self.traceback = traceback

    def __str__(self) -> str:
        hint = f"\nhint: {self.hint}" if self._shows_hint else ""
        return f"{self.message}\n\n{self.traceback}{hint}"


class UsageError(VivatError):
    """An argument is wrong."""


class NotFound(VivatError):
    """The input, program, job or dataset does not exist."""


class Conflict(VivatError):
    """The output exists, the key is taken, or it is too late."""


class Unavailable(VivatError):
    """The cluster does not answer now. Trying again may help."""


class NotAllowed(VivatError):
    """The file cannot be read, or the cluster refuses this client."""


class Cancelled(VivatError):
    """The job was cancelled."""


class TimedOut(VivatError, TimeoutError):
    """The wait timed out. The job keeps running."""


class InputsFailed(UserWarning):
    """A job with `keep_going` has left out inputs. `Result.failures` lists them."""


class Remark(UserWarning):
    """A job has guessed, skipped or dropped something. `kind` is a word like `empty-input`."""

    def __init__(self, text: str, kind: str = ""):
        super().__init__(text)
        self.kind = kind


def usage(message: str, hint: str = "") -> UsageError:
    """Returns the error for a wrong argument."""
    return UsageError(message, code="usage", hint=hint, exit=2)


_CLASSES: dict[int, type[VivatError]] = {
    2: UsageError,
    3: NotFound,
    4: Conflict,
    5: Unavailable,
    6: NotAllowed,
    7: Cancelled,
    124: TimedOut,
}

# The marker that a task prints before the traceback of a function.
TRACEBACK_MARK = "vivat: a function failed"


def error_of(fields: Mapping[str, Any], job: Mapping[str, Any] | None = None) -> VivatError:
    """Builds the exception for a command-line error. `job` is the failed job, if any."""
    about = {"code": fields["code"], "hint": fields.get("hint", ""), "exit": fields["exit"]}
    failure = (job or {}).get("failure") or {}
    message = failure.get("message") or fields["message"]
    _, mark, said = failure.get("output_tail", "").rpartition(TRACEBACK_MARK)
    error: VivatError
    if mark:
        error = FunctionFailed(message, traceback=said.strip(), **about)
    else:
        # The command's error message says more than the job's description.
        default = JobFailed if job else VivatError
        error = _CLASSES.get(fields["exit"], default)(fields["message"], **about)
    if isinstance(error, JobFailed) and job:
        error.job = job
    return error
