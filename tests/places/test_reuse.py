"""`each --reuse` runs what has changed and nothing else, with inputs and results in the place."""

from __future__ import annotations

import pytest
from jobs import Vivat, copy, count, result
from places import Folder, Place


def stamp(source: str, output: str, *flags: str) -> list[str]:
    """Returns a job that adds the time to each file, which shows whether it ran again."""
    command = ["sh", "-c", "cat; date +' %s%N'"]
    return [
        "each",
        source,
        "--output",
        output,
        "--reuse",
        *flags,
        "--stdout={name}",
        "--",
        *command,
    ]


def test_only_changed_inputs_and_edited_results_run_again(place: Place, vivat: Vivat) -> None:
    place.write({"in/same": b"one", "in/changed": b"two", "in/edited": b"three"})
    job = stamp(place.url("in"), place.url("out"))
    vivat.run(job)
    first = result(place)
    vivat.run(job)
    assert result(place) == first

    place.write({"in/changed": b"TWO", "out/edited": b"spoiled"})
    vivat.run(job)
    second = result(place)
    words = {name: content.split()[0] for name, content in second.items()}
    assert words == {"same": b"one", "changed": b"TWO", "edited": b"three"}
    assert second["same"] == first["same"]
    assert place.top_names() == {"in", "out"}


def test_results_of_other_inputs_stay(place: Place, vivat: Vivat) -> None:
    place.write({"in/a": b"one", "in/b": b"two"})
    vivat.run(stamp(place.url("in"), place.url("out")))
    first = result(place)

    place.write({"in/a": b"changed"})
    vivat.run(stamp(place.url("in/a"), place.url("out"), "--keep-others"))
    second = result(place)
    assert second["a"].startswith(b"changed ") and second["b"] == first["b"]

    vivat.run(stamp(place.url("in/a"), place.url("out")))
    assert result(place) == second


def test_job_does_not_read_its_own_result_below_its_input(place: Place, vivat: Vivat) -> None:
    place.write({"in/a": b"word word"})
    for _ in range(2):
        vivat.run(count(place.url("in"), place.url("in/out"), "--overwrite"))
        assert list(result(place, "in/out").values()) == [b"word\t2\n"]


def test_input_changed_through_a_second_mount_runs_again(
    twice_mounted: tuple[Folder, Folder], vivat: Vivat
) -> None:
    here, there = twice_mounted
    there.write({"in/a": b"old"})
    if not here.reads_changes_of(there):
        pytest.skip("changes through a second mount, where even a plain read is stale")
    job = copy(here.url("in"), here.url("out"), "--reuse")
    vivat.run(job)

    for content in (b"new", b"much longer"):
        # This fills the mount's cache of attributes.
        (here.path / "in/a").stat()
        there.write({"in/a": content})
        vivat.run(job)
        assert result(here) == {"a": content}
