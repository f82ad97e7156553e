"""Lets the jobs of one call share a list of the workers, because each listing is a process."""

from __future__ import annotations

import time
from collections.abc import Iterator
from contextlib import contextmanager
from contextvars import ContextVar
from typing import Any, Callable, NamedTuple

# Workers come and go during a long job, so the next job of that call asks again.
_AGE_SECONDS_MAX = 30


class _Listing(NamedTuple):
    workers: list[dict[str, Any]] | None
    expires: float


# The listings of the current call, by their clusters.
_listings: ContextVar[dict[object, _Listing]] = ContextVar("listings")
# Those of this thread's call before.
_earlier: ContextVar[dict[object, _Listing]] = ContextVar("earlier")


@contextmanager
def shared(is_next_round: bool = False) -> Iterator[None]:
    """Lets `workers_of` remember its answers, until the outermost of these contexts ends.

    The next round of a loop begins with the answers of the call before. Other calls ask anew,
    because the script may have started workers or named another cluster.
    """
    listings = _listings.get(_earlier.get({}) if is_next_round else {})
    _earlier.set(listings)
    token = _listings.set(listings)
    try:
        yield
    finally:
        _listings.reset(token)


def workers_of(
    cluster: object, ask: Callable[[], list[dict[str, Any]] | None]
) -> list[dict[str, Any]] | None:
    """Returns what `ask` returns, or what it has returned a short time ago in this call."""
    listings = _listings.get({})
    known = listings.get(cluster)
    # A job waits if there are no workers, so after it there are some.
    if known is None or known.workers == [] or known.expires < time.monotonic():
        listings[cluster] = _Listing(ask(), time.monotonic() + _AGE_SECONDS_MAX)
    return listings[cluster].workers
