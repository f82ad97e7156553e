"""Two users share a cluster. Each has a bucket of MinIO, and a secret with its account.

All tests use one cluster, so that the last one can search what the others have left.
"""

from __future__ import annotations

import json
import os
import secrets
import shlex
import subprocess
import sys
from collections.abc import Iterator
from contextlib import ExitStack
from pathlib import Path

import leaks
import mounts
import pytest
from cluster import ROOT, Cluster
from jobs import BINARY, is_marker, wait_until
from places import Prefix
from real_store import Admin

USERS = ("ann", "bob")
EXIT_SOME_FAILED = 8

# Each of these jobs carries the words of its source to its output.
COMMANDS = {
    "program": "run word-count {source}",
    "table-program": "run group-by {source} -p key=word -p aggregate=count",
    "exec": "run exec {source} -p mapper=cat -p reducer=cat",
    "no-shuffle": "run exec {source} -p mapper=cat --reducers 0",
    "side-file": "run exec line.txt --side-file side={source} -p 'mapper=cat - side'",
    "each": "each {source} --stdout copy -- cat",
    "query": "sql 'from t' --table t={source} --parts-format csv",
    "partitions": "sql 'select *, 1 as p from t' --table t={source} --partition-by p",
    "load": "sql 'from t' --table t={source} --parts-format delta --append --only-new t",
    "job-file": "run two-steps.toml --input {source}",
    "mrjob": "mrjob --python {python} {root}/data/examples/mrjob/word_freq.py {source}",
}
SCRIPTS = {
    "flow": "vivat.files(source, secret=secret).counts().save(output, 'jsonl')",
    "batches": "vivat.table(source, secret=secret).map_batches(lambda b: b).save(output, 'delta')",
    "function": "vivat.each(source, shutil.copy, output, secret=secret)",
    "write-sql": "vivat.write_sql('from t', output, 'csv', tables={'t': source}, secret=secret)",
}


class Team(Cluster):
    def __init__(self, stack: ExitStack, top: Path, place: Prefix) -> None:
        super().__init__(stack, top)
        self.store = Admin(place.store, top)
        # What must not leak, also after it was replaced.
        self.values = {place.store.password}
        flags = ["--secrets=secrets", "--own-credentials=keep", f"--command-reads={top}/signals"]
        # A job that got a worker's own credentials would open all buckets, or ask the decoy.
        self.workers = [
            self.add_worker("with-keys", BINARY, *flags, **place.environment()),
            self.add_worker("with-role", BINARY, *flags),
        ]
        for user in USERS:
            self.issue(f"client/submit/{user}", f"{user}.pem")
            self.write_secret(user, user, self.store.add_account(f"{user}/"), f"s3://{user}/")
            self.store.put(f"{user}/in.csv", f"word,n\nwordof{user},1\n".encode())
        (top / "home/line.txt").write_text("line\n")
        steps = [f'[[step]]\nprogram = "{program}"\n' for program in ("distinct", "word-count")]
        (top / "home/two-steps.toml").write_text("".join(steps))

    def write_secret(self, name: str, owner: str, variables: dict[str, str], *urls: str) -> None:
        lines = [f'owners = ["{owner}"]', f"urls = {json.dumps(urls)}" if urls else "", "[env]"]
        lines += [f'{key} = "{value}"' for key, value in variables.items()]
        (self.top / "draft").write_text("\n".join(lines))
        (self.top / "draft").rename(self.top / f"secrets/{name}.toml")
        self.values |= {value for key, value in variables.items() if "KEY" in key}

    def write_api_key(self, name: str) -> bytes:
        value = secrets.token_hex(16)
        self.write_secret(name, "ann", {"API_KEY": value})
        return value.encode()

    def await_secrets(self) -> None:
        """Waits until all workers have read the folder as it is now."""
        name = f"marker-{secrets.token_hex(4)}"
        self.write_api_key(name)
        wait_until(
            lambda: all(name in str(self.view("node", "show", node)) for node in self.workers),
            "the workers announce a new secret",
        )

    def hold(self, signal: str) -> str:
        """Returns a line for the shell that waits for `release`."""
        return f"echo held >&2; until [ -e {self.top}/signals/{signal} ]; do sleep 0.1; done"

    def await_held(self, job: str) -> None:
        def is_held() -> bool:
            view = self.view("job", "show", job)
            assert view["state"] in ("queued", "running"), view
            return "held" in self.run("ann", "job", "logs", job)

        wait_until(is_held, f"a command of {job} waits")

    def release(self, signal: str) -> None:
        (self.top / "signals" / signal).touch()


@pytest.fixture(scope="module")
def team(top: Prefix, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Team]:
    mounts.need_tools("mc")
    with ExitStack() as stack:
        yield Team(stack, tmp_path_factory.mktemp("team"), top)


@pytest.fixture(autouse=True)
def no_stray_requests(team: Team) -> Iterator[None]:
    team.stray_requests.clear()
    yield
    assert not team.stray_requests


def job_of(kind: str, source: str, output: str, secret: str) -> list[str]:
    if kind in SCRIPTS:
        head = "import shutil, sys, vivat; source, output, secret = sys.argv[1:]"
        return [sys.executable, "-c", f"{head}; {SCRIPTS[kind]}", source, output, secret]
    fields = {"source": source, "python": sys.executable, "root": ROOT}
    command, *words = (word.format(**fields) for word in shlex.split(COMMANDS[kind]))
    return [BINARY, command, f"--output={output}", f"--secret={secret}", *words]


def results(store: Admin, folder: str) -> dict[str, bytes]:
    return {name: content for name, content in store.files(folder).items() if not is_marker(name)}


@pytest.mark.parametrize("kind", [*COMMANDS, *SCRIPTS])
def test_users_read_and_write_their_own_bucket_but_not_the_others(team: Team, kind: str) -> None:
    if kind == "mrjob" and sys.version_info >= (3, 13):
        pytest.skip("mrjob needs Python 3.12 or older")
    for user, other in (USERS, USERS[::-1]):
        own, foreign = f"s3://{user}", f"s3://{other}"
        done = team.call(user, job_of(kind, f"{own}/in.csv", f"{own}/{kind}", user))
        assert done.returncode == 0, done.stderr
        # Parquet has the word uncompressed in its statistics.
        assert f"wordof{user}".encode() in b"".join(results(team.store, f"{user}/{kind}").values())

        before = team.store.files(other)
        for source, output in [(foreign, own), (own, foreign)]:
            done = team.call(user, job_of(kind, f"{source}/in.csv", f"{output}/no-{kind}", user))
            assert done.returncode != 0
            assert foreign in done.stderr and "--secret" in done.stderr, done.stderr
        assert team.store.files(other) == before
        assert f"wordof{other}".encode() not in b"".join(team.store.files(user).values())


def test_only_its_owner_reads_and_changes_a_delta_table(team: Team) -> None:
    table = "s3://ann/upkeep"
    for rows in ("(1), (2)", "(3)"):
        append = [f"--output={table}", "--parts-format=delta", "--append", "--secret=ann"]
        team.run("ann", "sql", f"select * from (values {rows}) t(n)", *append)
    for statement in (
        f"explain select * from '{table}'",
        f"delete from '{table}' where n = 2",
        f"optimize '{table}'",
        f"vacuum '{table}' retain 0 hours",
        f"describe history '{table}'",
        f"select sum(n) as total from '{table}'",
    ):
        answer = team.run("ann", "sql", statement, "--yes", "--secret=ann")
        # The workers' caches now have what ann's job has read.
        done = team.call("bob", [BINARY, "sql", statement, "--yes", "--secret=bob"])
        assert done.returncode != 0 and "--secret" in done.stderr, done.stderr
    assert answer == "total\n4"
    assert sum(name.endswith(".parquet") for name in team.store.files("ann/upkeep")) == 1


def test_job_that_names_the_secret_of_another_user_never_starts(team: Team) -> None:
    words = ["word-count", "s3://ann/in.csv", "--secret=ann"]
    job = team.run("bob", "submit", *words)
    assert "wordofann" in team.run("ann", "run", *words)
    assert "the secret ann for bob (--secrets): 0" in team.run("bob", "job", "why", job)
    assert team.view("job", "show", job)["attempts"]["started"] == 0
    team.run("bob", "job", "cancel", job, "--yes")


def test_refusal_by_the_server_names_the_secret(team: Team) -> None:
    account = team.store.add_account("ann/")
    team.write_secret("too-wide", "ann", account, "s3://ann/", "s3://bob/")
    mistyped = {**account, "AWS_SECRET_ACCESS_KEY": secrets.token_hex(16)}
    team.write_secret("mistyped", "ann", mistyped, "s3://ann/")
    team.await_secrets()
    for source, output, secret in [
        ("s3://bob/in.csv", "s3://ann/refused", "too-wide"),
        ("s3://ann/in.csv", "s3://bob/refused", "too-wide"),
        ("s3://ann/in.csv", "s3://ann/refused", "mistyped"),
    ]:
        done = team.call("ann", job_of("query", source, output, secret))
        assert done.returncode != 0 and secret in done.stderr, done.stderr


def test_account_for_one_prefix_of_a_bucket_is_enough(team: Team) -> None:
    prefix = "s3://common/teams/ann/"
    team.write_secret("narrow", "ann", team.store.add_account("common/teams/ann/"), prefix)
    team.store.put("common/teams/ann/in.csv", b"word,n\nnarrow,1\n")
    for kind in ("program", "each", "partitions", "load"):
        done = team.call("ann", job_of(kind, f"{prefix}*.csv", prefix + kind, "narrow"))
        assert done.returncode == 0, done.stderr
        assert b"narrow" in b"".join(results(team.store, f"common/teams/ann/{kind}").values())


def test_job_copies_between_two_servers_whose_buckets_have_one_name(
    team: Team, tmp_path: Path
) -> None:
    # This size needs an upload in several pieces.
    content = os.urandom(17 << 20)
    with ExitStack() as stack:
        far = Admin(mounts.minio(stack, tmp_path).store, tmp_path)
        team.write_secret("near", "ann", team.store.add_account("twin/"), "s3://twin/")
        team.write_secret("far", "ann", far.add_account("twin/"), "s3://twin/far/")
        team.store.put("twin/large", content)
        words = ["s3://twin/large", "--output=s3://twin/far/out", "--secret=near", "--secret=far"]
        team.run("ann", "each", *words, "--stdout=copy", "--", "cat")
        assert results(far, "twin/far/out") == {"copy": content}
    assert list(team.store.files("twin")) == ["large"]


def test_keys_that_change_amid_a_job_fail_no_attempt_and_spoil_no_result(team: Team) -> None:
    old_account = team.store.add_account("rotated/")
    team.write_secret("store", "ann", old_account, "s3://rotated/")
    old_key = team.write_api_key("api")
    for name in "abc":
        team.store.put(f"rotated/in/{name}", b"line\n")
    # A secret with prefixes gives commands no variables.
    script = f'{team.hold("rotated")}; printf %s "$API_KEY$AWS_SECRET_ACCESS_KEY"'
    words = ["s3://rotated/in/*", "--output=s3://rotated/out", "--secret=store", "--secret=api"]
    words += ["--max-running=1", "--reuse", "--stdout={name}", "--", "sh", "-c", script]
    job = team.run("ann", "each", "--detach", *words)
    team.await_held(job)

    team.write_secret("store", "ann", team.store.add_account("rotated/"), "s3://rotated/")
    new_key = team.write_api_key("api")
    team.await_secrets()
    team.store.remove_account(old_account)
    team.release("rotated")
    team.run("ann", "job", "wait", job)
    assert team.view("job", "show", job)["attempts"]["failed"] == 0
    written = results(team.store, "rotated/out")
    assert sorted(written.values()) == sorted([old_key, new_key, new_key])

    # The command names this file, so it must be as before. An input that ran again would now hang.
    (team.top / "signals/rotated").unlink()
    team.run("ann", "each", "--job-timeout=60s", *words)
    assert results(team.store, "rotated/out") == written


def test_worker_of_an_earlier_release_gets_no_job_that_names_a_secret(team: Team) -> None:
    released = os.environ.get("VIVAT_RELEASED")
    if not released:
        pytest.skip("VIVAT_RELEASED names no binary of a former release")
    version = subprocess.check_output([os.path.abspath(released), "--version"], text=True)
    if tuple(map(int, version.split()[1].split("."))) >= (0, 5, 0):
        pytest.skip("the release in VIVAT_RELEASED knows secrets")
    older = team.add_worker("older", os.path.abspath(released))
    for worker in team.workers:
        team.run("admin", "node", "drain", worker)
    try:
        job = team.run("ann", "submit", "word-count", "s3://ann/in.csv", "--secret=ann")
        # Only the older worker takes work now, and it runs a later job.
        assert team.run("ann", "run", "word-count", "line.txt") == "line\t1"
        assert team.view("job", "show", job)["attempts"]["started"] == 0
    finally:
        for worker in team.workers:
            team.run("admin", "node", "resume", worker)
    team.run("ann", "job", "wait", job)
    timeline = team.run("ann", "job", "timeline", job, "-o", "json")
    assert any(worker in timeline for worker in team.workers) and older not in timeline


def test_values_are_in_nothing_that_the_cluster_stores_or_shows(team: Team) -> None:
    team.write_api_key("printed")
    # This is no secret, and is printed beside one. Where it is not found, the search is blind:
    # perhaps that place is compressed.
    control = secrets.token_hex(16)
    flags = ["s3://ann/in.csv", "--secret=ann", "--secret=printed", "--max-attempts=1"]
    lines = ["reporter:counter:keys,$API_KEY,1", "reporter:status:$API_KEY", f"{control} $API_KEY"]
    script = "env >&2; " + "".join(f'echo "{line}" >&2; ' for line in lines)

    # The last line that a command prints becomes a part of its error.
    mapper = shlex.join(["sh", "-c", f"{script}{team.hold('printed')}; {script}exit 3"])
    job = team.run("ann", "submit", "exec", *flags, "-p", f"mapper={mapper}")
    team.await_held(job)
    places = {
        "arguments of processes": team.arguments(),
        "directories of running attempts": leaks.read_folder(team.top / "workers"),
    }
    team.view("job", "show", job)
    team.release("printed")
    team.run("ann", "job", "wait", job, code=1)
    assert f"{control} ***" in team.run("ann", "job", "logs", job)

    team.store.put("ann/good.csv", b"good\n")
    words = ["s3://ann/good.csv", *flags, "--keep-going", "--output=s3://ann/some"]
    words += ["--stdout={name}", "--", "sh", "-c", f"{script}grep good"]
    job = team.run("ann", "each", "--detach", *words)
    team.run("ann", "job", "wait", job, code=EXIT_SOME_FAILED)
    places["failed inputs"] = str(team.view("job", "failures", job)).encode()

    flow = "vivat.items([1]).map(lambda _: {}[os.environ['API_KEY']]).collect(secret='printed')"
    done = team.call("ann", [sys.executable, "-c", f"import os, vivat; {flow}"])
    assert "KeyError: '***'" in done.stderr, done.stderr

    places.update(leaks.collect(team))
    assert not [name for name, content in places.items() if control.encode() not in content]
    places["the users' buckets"] = str([team.store.files(user) for user in USERS]).encode()
    for name, content in places.items():
        for value in team.values:
            at = content.find(value.encode())
            assert at < 0, f"a value is in {name}: {content[max(at - 200, 0) : at + 100]!r}"
