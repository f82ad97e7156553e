"""Shows a job's progress as one updating line, in a terminal or a notebook."""

from __future__ import annotations

import os
import sys
from collections.abc import Mapping
from time import monotonic
from types import TracebackType
from typing import Any, Callable

# Short jobs show nothing.
_PATIENCE_SECONDS = 0.5
_WIDTH = 30


class Progress:
    """A context manager that yields a callback for job updates."""

    def __init__(self, is_wanted: bool):
        self._draw = _drawing() if is_wanted else None
        self._began = monotonic()
        self._drawn = False

    def __enter__(self) -> Callable[[Mapping[str, Any]], None]:
        return self._change

    def __exit__(
        self, kind: type[BaseException] | None, error: Any, trace: TracebackType | None
    ) -> None:
        if self._draw and self._drawn:
            self._draw("")

    def _change(self, job: Mapping[str, Any]) -> None:
        if self._draw and monotonic() - self._began >= _PATIENCE_SECONDS:
            self._drawn = True
            self._draw(line_of(job))


def line_of(job: Mapping[str, Any]) -> str:
    """Returns a line with a bar. The maps fill the first two thirds of the bar."""
    maps, reduces = job["map"], job["reduce"]
    shares = [tasks["completed"] / max(1, tasks["total"]) for tasks in (maps, reduces)]
    full = round(_WIDTH * (shares[0] * 2 + shares[1]) / 3)
    # The bar begins again with each step.
    step = f"step {job['step'] + 1}, " if job["step"] else ""
    tasks = f"{step}map {maps['completed']}/{maps['total']}"
    if reduces["total"]:
        tasks += f", reduce {reduces['completed']}/{reduces['total']}"
    # Once the job has ended, its result or exception says more than the reason.
    is_waiting = job["reason"] and job["state"] in ("queued", "running")
    reason = f", {job['reason']}" if is_waiting else ""
    return f"{job['job_id']} [{'=' * full}{' ' * (_WIDTH - full)}] {tasks}{reason}"


def _drawing() -> Callable[[str], None] | None:
    """Returns a function that draws the line, or `None` outside terminals and notebooks."""
    interactive = sys.modules.get("IPython")
    if interactive and type(interactive.get_ipython()).__name__ == "ZMQInteractiveShell":
        return _in_notebook()
    if sys.stderr is not None and sys.stderr.isatty():
        return _in_terminal
    return None


def _in_terminal(line: str) -> None:
    # A wrapped line cannot be overwritten. Some terminals do not report their width.
    columns = os.get_terminal_size(sys.stderr.fileno()).columns or len(line) + 1
    print(f"\r\x1b[K{line[: columns - 1]}", end="", file=sys.stderr, flush=True)


def _in_notebook() -> Callable[[str], None]:
    from IPython.display import display

    # The first call creates the display handle.
    places: list[Any] = []

    def draw(line: str) -> None:
        text = {"text/plain": line}
        if places:
            places[0].update(text, raw=True)
        else:
            places.append(display(text, raw=True, display_id=True))

    return draw
