"""Shows what the functions of a job without a cluster print."""

from __future__ import annotations

import sys
from collections.abc import Mapping

from vivat.errors import TRACEBACK_MARK


class Echo:
    """Prints the lines of one job to standard error, each with its input."""

    def __init__(self) -> None:
        self._failed_inputs: set[str] = set()

    def show(self, line: Mapping[str, str]) -> None:
        """Prints a line. Tracebacks are left to the exception, or to `Result.failures`."""
        if line["text"] == TRACEBACK_MARK:
            self._failed_inputs.add(line["input"])
        if line["input"] in self._failed_inputs or sys.stderr is None:
            return
        # The next update draws the progress bar again.
        erase = "\r\x1b[K" if sys.stderr.isatty() else ""
        print(f"{erase}{line['input']}: {line['text']}", file=sys.stderr, flush=True)
