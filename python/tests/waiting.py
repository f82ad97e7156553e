"""Waits for what another process does. Functions on workers use it, too."""

from __future__ import annotations

import time
from typing import Callable


def wait_until(condition: Callable[[], object], what: str, seconds: float = 60) -> None:
    """Returns when the condition holds. Fails if `what` has not happened in time."""
    deadline = time.monotonic() + seconds
    while not condition():
        assert time.monotonic() < deadline, f"waited {seconds} s for {what}"
        time.sleep(0.01)
