"""Results are written and replaced, and what the user has put beside them stays."""

from __future__ import annotations

import os
import random
import stat
from contextlib import ExitStack, suppress
from pathlib import Path
from urllib.parse import unquote

import mounts
import pytest
from jobs import EXIT_CONFLICT, Vivat, copy, count, finish, result
from places import Folder, Place

TEAM = 777


def parts(files: dict[str, bytes]) -> list[bytes]:
    return [content for name, content in files.items() if name.startswith("part-")]


def partition(output: str, *values: str) -> list[str]:
    rows = ", ".join(f"('{value}', 'of {value}')" for value in values)
    flags = ["--parts-format=csv", "--partition-by=d", "--overwrite"]
    return ["sql", f"select * from (values {rows}) t(d, v)", "--output", output, *flags]


def last_lines(files: dict[str, bytes]) -> list[tuple[str, bytes]]:
    """Returns the folder and the last line of each file."""
    return sorted((os.path.dirname(name), text.splitlines()[-1]) for name, text in files.items())


def mode(path: Path) -> int:
    return stat.S_IMODE(path.stat().st_mode)


def test_only_overwrite_replaces_a_result_and_own_files_stay_once(
    place: Place, vivat: Vivat
) -> None:
    out = place.url("out")
    vivat.run(count(vivat.inputs({"a": b"old old"}), out))
    assert list(result(place).values()) == [b"old\t2\n"]
    own = {"notes.md": b"mine", ".hidden": b"also", "deep/er/Grüße 1.txt": b"too"}
    place.write({f"out/{name}": content for name, content in own.items()})
    before = place.files("out")

    vivat.run(count(vivat.inputs({"a": b"refused"}), out), EXIT_CONFLICT)
    assert place.files("out") == before

    for word in (b"new", b"newer"):
        vivat.run(count(vivat.inputs({"a": word}), out, "--overwrite"))
        files = result(place)
        assert parts(files) == [word + b"\t1\n"]
        assert {name: files[name] for name in files if not name.startswith("part-")} == own
        assert place.top_names() == {"out"}


def test_folder_that_no_job_wrote_is_refused(place: Place, vivat: Vivat) -> None:
    place.write({"out/a": b"mine"})
    vivat.run(copy(vivat.inputs({"a": b"new"}), place.url("out"), "--overwrite"), EXIT_CONFLICT)
    assert place.files("out") == {"a": b"mine"}
    assert place.top_names() == {"out"}


def test_single_file_is_written_and_replaced(folder: Folder, vivat: Vivat) -> None:
    flags = ["--output", folder.url("one.csv"), "--output-format=csv"]
    vivat.run(["sql", "select 1 as n", *flags])
    vivat.run(["sql", "select 2 as n", *flags], EXIT_CONFLICT)
    assert folder.files(".") == {"one.csv": b"n\n1\n"}
    vivat.run(["sql", "select 3 as n", *flags, "--overwrite"])
    assert folder.files(".") == {"one.csv": b"n\n3\n"}


def test_file_of_several_upload_pieces_arrives_whole(bucket: Place, vivat: Vivat) -> None:
    files = {"large": random.Random(1).randbytes(21 << 20), "empty": b"", "ä +%20#?": b"signs"}
    vivat.run(copy(vivat.inputs(files), bucket.url("out")))
    is_equal = result(bucket) == files
    assert is_equal


def test_own_copy_of_a_partition_survives_an_overwrite(place: Place, vivat: Vivat) -> None:
    vivat.run(partition(place.url("out"), "mon"))
    [(name, content)] = result(place).items()
    place.write({f"out/{name.replace('d=mon', 'd=mon.bak')}": content})

    vivat.run(partition(place.url("out"), "tue"))
    assert last_lines(result(place)) == [("d=mon.bak", b"of mon"), ("d=tue", b"of tue")]
    assert place.top_names() == {"out"}


def test_partitions_that_differ_in_case_stay_apart(place: Place, vivat: Vivat) -> None:
    for _ in range(2):
        vivat.run(partition(place.url("out"), "us", "US"))
        files = {unquote(name): content for name, content in result(place).items()}
        assert last_lines(files) == [("d=US", b"of US"), ("d=us", b"of us")]


def test_result_never_replaces_an_own_file_in_another_case(place: Place, vivat: Vivat) -> None:
    job = copy(vivat.inputs({"a": b"one"}), place.url("out"), "--overwrite")
    vivat.run(job)
    place.write({"out/NOTES": b"mine"})
    vivat.inputs({"notes": b"new"})
    if place.ignores_case():
        vivat.run(job, EXIT_CONFLICT)
        assert result(place) == {"a": b"one", "NOTES": b"mine"}
    else:
        vivat.run(job)
        assert result(place) == {"a": b"one", "NOTES": b"mine", "notes": b"new"}


def test_open_part_blocks_jobs_only_where_it_blocks_renames(folder: Folder, vivat: Vivat) -> None:
    job = count(vivat.inputs({"a": b"old"}), folder.url("out"), "--overwrite")
    vivat.run(job)
    is_blocked = not folder.renames_folders_in_use()
    with (folder.path / "out/part-00000").open("rb"):
        for word in (b"new", b"newer"):
            vivat.inputs({"a": word})
            if is_blocked:
                assert "open" in vivat.run(job, 1)
                assert result(folder) == {"part-00000": b"old\t1\n"}
            else:
                vivat.run(job)
                assert result(folder) == {"part-00000": word + b"\t1\n"}

    vivat.run(job)
    assert result(folder) == {"part-00000": b"newer\t1\n"}
    assert folder.top_names() == {"out"}


def test_results_have_their_mode_and_the_group_of_the_folder(folder: Folder, vivat: Vivat) -> None:
    out = folder.path / "out"
    out.mkdir()
    with suppress(OSError):
        os.chown(out, -1, TEAM)
        out.chmod(0o2770)
    # Some places ignore these calls. A file that the test makes shows what to expect there.
    sample = out / "sample"
    sample.write_bytes(b"sample")
    with suppress(OSError):
        sample.chmod(0o750)
    expected = [(mode(path), path.stat().st_gid) for path in (out, sample)]
    sample.unlink()

    for content in (b"old", b"newer"):
        job = ["each", vivat.inputs({"a": content}), "--output", str(out), "--overwrite"]
        vivat.run([*job, "--", "install", "-m750", "{}", "{out}"])
        assert [(mode(path), path.stat().st_gid) for path in (out, out / "a")] == expected


@pytest.mark.usefixtures("failpoints")
def test_pending_results_of_a_private_folder_are_private(folder: Folder, vivat: Vivat) -> None:
    out = folder.path / "out"
    out.mkdir(0o700)
    vivat.failpoints.write_text("commit-begin kill\n")
    vivat.run(copy(vivat.inputs({"a": b"secret"}), str(out)), -9)

    pending = [Path(name) for name, content in folder.files(".").items() if content == b"secret"]
    assert pending
    for path in pending:
        assert mode(folder.path / path.parts[0]) & 0o077 == mode(out) & 0o077, path


def test_result_in_the_image_of_a_container_is_replaced(local_folder: Folder, vivat: Vivat) -> None:
    vivat.run(copy(vivat.inputs({"a": b"old", "b": b"old"}), local_folder.url("lower/out")))
    local_folder.write({"lower/out/own/notes": b"mine"})
    with ExitStack() as stack:
        container = mounts.overlay(stack, local_folder.path)
        for content in (b"new", b"newer"):
            source = vivat.inputs({"a": content}, "other")
            vivat.run(copy(source, container.url("out"), "--overwrite"))
            assert result(container) == {"a": content, "own/notes": b"mine"}
            assert container.top_names() == {"out"}


def test_mount_inside_a_result_stops_the_job(local_folder: Folder, vivat: Vivat) -> None:
    job = copy(vivat.inputs({"a": b"old"}), local_folder.url("out"), "--overwrite")
    vivat.run(job)
    local_folder.write({"own/notes": b"mine"})
    vivat.inputs({"a": b"new"})
    with ExitStack() as stack:
        mounts.mount(stack, local_folder.path / "out/bound", "--bind", local_folder.url("own"))
        code, said = finish(vivat.start(job))
        assert code != 0 and "bound" in said
        assert result(local_folder) == {"a": b"old", "bound/notes": b"mine"}
