"""A commit is killed or meets a rival. Nothing is lost, and the next job leaves nothing behind."""

from __future__ import annotations

import select
import signal
import socket
import socketserver
import threading
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress

import pytest
from jobs import EXIT_CONFLICT, TIMEOUT_S, Vivat, copy, finish, result
from mounts import need_tools
from places import Folder, Place, Prefix

KILLED = -signal.SIGKILL
KILLS_MAX = 30


def first_result(place: Place, vivat: Vivat) -> list[str]:
    """Writes a result, puts a file of the user into it, and returns the job."""
    job = copy(vivat.inputs({"a": b"old", "b": b"same"}), place.url("out"), "--reuse")
    vivat.run(job)
    place.write({"out/own/notes": b"mine"})
    return job


def check_result(place: Place, content: bytes) -> None:
    assert result(place) == {"a": content, "b": b"same", "own/notes": b"mine"}
    assert place.top_names() == {"out"}


@pytest.mark.usefixtures("failpoints")
def test_next_job_finishes_a_killed_commit(folder: Folder, vivat: Vivat) -> None:
    job = first_result(folder, vivat)
    for point in ("output-show", "output-sync"):
        vivat.inputs({"a": point.encode()})
        vivat.failpoints.write_text(f"{point} kill\n")
        vivat.run(job, KILLED)
        vivat.failpoints.unlink()
        vivat.run(job)
        check_result(folder, point.encode())


def test_kill_at_each_rename_of_the_output_loses_nothing(folder: Folder, vivat: Vivat) -> None:
    need_tools("strace")
    job = first_result(folder, vivat)
    for number in range(1, KILLS_MAX):
        content = b"x" * number
        vivat.inputs({"a": content})
        strace = ["strace", "-f", "-o/dev/null", "-P", folder.url("out"), "--trace=/^rename"]
        strace.append(f"--inject=/^rename:signal=KILL:when={number}")
        code, _ = finish(vivat.start(job, under=strace))
        if code != KILLED:
            break
        vivat.run(job)
        check_result(folder, content)
    assert code == 0 and number > 1
    check_result(folder, content)


@contextmanager
def relay(port: int, watch: Callable[[bytes], bool]) -> Iterator[str]:
    """Forwards connections to a local port, while `watch` agrees to what the client sends."""

    class Handler(socketserver.BaseRequestHandler):
        def handle(self) -> None:
            client = self.request
            with suppress(ConnectionError), socket.create_connection(("127.0.0.1", port)) as store:
                while ready := select.select([client, store], [], [], TIMEOUT_S)[0]:
                    is_request = ready[0] is client
                    data = ready[0].recv(1 << 16)
                    if not data or (is_request and not watch(data)):
                        return
                    (store if is_request else client).sendall(data)

    with socketserver.ThreadingTCPServer(("127.0.0.1", 0), Handler) as server:
        threading.Thread(target=server.serve_forever).start()
        try:
            yield f"http://127.0.0.1:{server.server_address[1]}"
        finally:
            server.shutdown()


def test_kill_at_each_change_of_a_bucket_loses_nothing(bucket: Prefix, vivat: Vivat) -> None:
    job = first_result(bucket, vivat)
    changes_left = 0

    def kill_in_time(request: bytes) -> bool:
        nonlocal changes_left
        changes_left -= request.startswith((b"PUT ", b"POST ", b"DELETE "))
        if changes_left <= 0:
            vivat.end_all()
        return changes_left > 0

    for number in range(1, KILLS_MAX):
        content = b"x" * number
        vivat.inputs({"a": content})
        changes_left = number
        with relay(bucket.store.port, kill_in_time) as endpoint:
            code, _ = finish(vivat.start(job, under=["env", f"AWS_ENDPOINT_URL={endpoint}"]))
        if code != KILLED:
            break
        vivat.run(job)
        check_result(bucket, content)
    assert code == 0 and number > 1
    check_result(bucket, content)


def check_rivals(here: Place, there: Place, vivat: Vivat) -> None:
    job = first_result(here, vivat)
    rivals = [
        copy(vivat.inputs({name: b"won"}, name), place.url("out"), "--overwrite")
        for name, place in (("left", here), ("right", there))
    ]
    codes = vivat.race(*rivals)
    assert sorted(codes) == [0, EXIT_CONFLICT]
    name, winner = ("left", here) if codes[0] == 0 else ("right", there)
    assert result(winner) == {name: b"won", "own/notes": b"mine"}

    vivat.run(job)
    check_result(here, b"old")


@pytest.mark.usefixtures("failpoints")
def test_one_of_two_rivals_wins(place: Place, vivat: Vivat) -> None:
    check_rivals(place, place, vivat)


@pytest.mark.usefixtures("failpoints")
def test_one_of_two_rivals_on_two_mounts_wins(
    twice_mounted: tuple[Folder, Folder], vivat: Vivat
) -> None:
    here, there = twice_mounted
    if not here.shares_locks_with(there):
        pytest.skip("rivals on two mounts that share no locks, which the manual rules out")
    check_rivals(here, there, vivat)
