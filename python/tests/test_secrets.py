"""Jobs name secrets. The values reach functions and stores, and stay out of the jobs."""

from __future__ import annotations

import importlib
import json
import os
import subprocess
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from os import environ
from pathlib import Path

import pytest
from conftest import started
from distant_store import DistantStore
from test_surroundings import landlock_version

import vivat
from vivat._client.command import binary
from vivat._client.secret_values import own_values
from vivat._packing.packing import pack


@pytest.fixture(autouse=True)
def token(monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> str:
    """Returns the caller's secret. A constant would travel with this module, and be refused."""
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("TOKEN", os.urandom(8).hex())
    Path("a.txt").write_text("a\n")
    return os.environ["TOKEN"]


@pytest.fixture
def store(monkeypatch: pytest.MonkeyPatch) -> Iterator[DistantStore]:
    """Only `keys/lake.toml` knows this store. A request without that secret fails the test."""
    for name in [name for name in os.environ if name.startswith("AWS_")]:
        monkeypatch.delenv(name)
    with DistantStore(delay_seconds=0) as running, DistantStore(delay_seconds=0) as other:
        for name in ("AWS_ENDPOINT_URL", "AWS_METADATA_ENDPOINT"):
            monkeypatch.setenv(name, other.environment()["AWS_ENDPOINT_URL"])
        monkeypatch.setenv("AWS_ALLOW_HTTP", "true")
        lines = ['owners = "all"', 'urls = ["s3://b/"]', "[env]"]
        lines += [f'{name} = "{value}"' for name, value in running.environment().items()]
        Path("keys").mkdir()
        Path("keys/lake.toml").write_text("\n".join(lines))
        running.put("in.csv", b"n\n1\n")
        yield running
        assert not other.requests


def run(*words: str, code: int = 0) -> str:
    ended = subprocess.run([binary(), *words], capture_output=True, text=True, timeout=60)
    assert ended.returncode == code, ended.stderr
    return ended.stdout + ended.stderr


def test_value_in_place_of_a_name_is_refused_and_not_repeated(token: str) -> None:
    count = ("run", "word-count", "a.txt")
    for typed in (f"TOKEN={token}", f"TOKEN=a/{token}", f"{token}!", token):
        assert token not in run(*count, "--secret", typed, code=2)
    Path("job.toml").write_text(f'secret = {{ TOKEN = "{token}" }}\n[[step]]\nprogram = "sort"')
    assert token not in run("run", "job.toml", "a.txt", code=2)
    assert "absent.toml" in run(*count, "--secret=absent", code=3)
    assert "[env]" in run(*count, "--secret=keys/.env", code=2)
    assert "--secret NAME" in run(*count, "--env", "TOKEN", code=2)
    for given in ({"TOKEN": token}, f"TOKEN={token}"):
        with pytest.raises(vivat.UsageError, match="secret takes a name or a list") as refused:
            vivat.execute("vacuum 't'", secret=given)
        assert token not in str(refused.value)


def test_sequential_job_gets_a_variable_and_a_plain_file(token: str) -> None:
    Path("WORD").write_text("from-a-file\n")
    words = ["-pmapper=printenv TOKEN WORD", "--secret=TOKEN", "--secret=WORD", "--sequential"]
    assert set(run("run", "exec", "a.txt", "-q", *words).split()) == {"from-a-file", token}


def test_job_that_holds_the_value_is_refused(token: str, monkeypatch: pytest.MonkeyPatch) -> None:
    header = f"Bearer {token}"
    holding = vivat.items([1]).map(lambda _: header)
    for flow in (holding, vivat.items([header])):
        with pytest.raises(vivat.UsageError, match="hold the value of TOKEN"):
            flow.collect(secret="TOKEN")
    url = f"postgres://ann:{token[::-1]}@db/shop"
    Path("db.toml").write_text(f'[env]\nDB_HOST = "the-database"\nDATABASE_URL = "{url}"')
    with pytest.raises(vivat.UsageError, match="hold the value of DATABASE_URL"):
        vivat.items(["the-database", url]).collect(secret="db")

    monkeypatch.setenv("OTHER", "x")
    monkeypatch.setenv("DATABASE_URL", url)
    with pytest.warns(match="value of TOKEN"), pytest.warns(match="value of DATABASE_URL"):
        assert vivat.items([header, url]).count(secret="OTHER") == 2


@pytest.mark.parametrize(
    ("written", "value"),
    [(r'"a\"b\\{}"', 'a"b\\{}'), ('"""\nfirst\n{}\n"""', "first\n{}"), ("'\"{}'", '"{}')],
)
def test_value_is_found_in_every_spelling_of_toml(token: str, written: str, value: str) -> None:
    Path("db.toml").write_text(f'[env]\n"PHRASE" = {written.format(token)}')
    for held in (value.format(token), repr(value.format(token))):
        with pytest.raises(vivat.UsageError, match="hold the value of PHRASE"):
            vivat.items([held]).collect(secret="db")


def test_file_that_python_cannot_parse_gets_a_warning() -> None:
    Path("db.toml").write_text("[env")
    with pytest.warns(match="not searched for the values of db.toml"):
        assert own_values({"secret": "db"}) == {}


def test_variable_of_a_module_stays_behind_and_a_new_value_spoils_no_reuse(
    token: str, monkeypatch: pytest.MonkeyPatch, tmp_path: Path
) -> None:
    Path("keyed.py").write_text('import os\nKEY = os.environ["TOKEN"]\ndef read(_): return KEY')
    monkeypatch.syspath_prepend(tmp_path)
    for value in (token, "a-rotated-value"):
        monkeypatch.setenv("TOKEN", value)
        flow = vivat.files("a.txt", secret="TOKEN").map(importlib.import_module("keyed").read)
        assert value.encode() in pack(flow._plan)
        assert list(flow.save("out", reuse=True)) == [token]
        del sys.modules["keyed"]


@pytest.mark.skipif(not landlock_version(), reason="the kernel has no Landlock")
@pytest.mark.usefixtures("store")
def test_command_lists_and_reads_the_directory_but_not_the_keys_in_it() -> None:
    Path("keys/lake.toml").rename("lake.toml")
    script = 'ls "$0"; cat "$0/a.txt"; cat "$0/lake.toml" || echo closed'
    said = run("each", "a.txt", "--secret=lake", "--", "sh", "-c", script, os.getcwd())
    assert said.startswith("a.txt\n") and "\na\nclosed\n" in said
    assert "owners" not in said


@pytest.mark.slow
def test_helper_jobs_and_own_looks_use_the_callers_secret(token: str, store: DistantStore) -> None:
    lake = "keys/lake.toml"
    assert "csv" in run("describe", "s3://b/in.csv", "--secret", lake)
    assert "1 file" in run("job", "plan", "sort", "s3://b/in.csv", "--secret", lake)

    store.put("in.csv", b"n\n1\n2\n")
    flow = vivat.rows("s3://b/in.csv", secret=lake, divide=True)
    # The two pieces get different columns, so further jobs unite them.
    flow = flow.map(lambda row: {f"c{row['n']}": os.environ["TOKEN"]})
    saved = flow.save("s3://b/out", "csv", secret="TOKEN")
    assert list(saved) == ["c1,c2", f"{token},", f",{token}"]
    table = vivat.rows(saved).save("s3://b/delta", "delta")
    assert len(table.records()) == 2


@pytest.mark.skipif(sys.platform != "linux", reason="other systems ignore SSL_CERT_FILE")
def test_machine_without_ca_certificates_blames_neither_secret_nor_server(
    store: DistantStore, monkeypatch: pytest.MonkeyPatch
) -> None:
    for name, value in {**store.environment(), "SSL_CERT_FILE": os.devnull}.items():
        monkeypatch.setenv(name, value)
    monkeypatch.delenv("SSL_CERT_DIR", raising=False)
    page = f"{environ['AWS_ENDPOINT_URL']}/b/in.csv"
    for words in ([page], ["s3://b/in.csv"], ["s3://b/in.csv", "--secret=keys/lake.toml"]):
        assert "no CA certificates" in run("run", "sort", "--max-attempts=1", *words, code=1)


def test_cluster_has_the_values_and_its_client_only_names(
    store: DistantStore, monkeypatch: pytest.MonkeyPatch, tmp_path: Path
) -> None:
    Path("keys/TOKEN.toml").write_text('owners = "all"\nenv.TOKEN = "of-the-workers"')
    with contextmanager(started)(tmp_path / "dev", "env", "VIVAT_DEV_SECRETS=keys") as cluster:
        monkeypatch.setenv("VIVAT_CLUSTER", str(cluster.address))
        monkeypatch.setenv("VIVAT_IDENTITY", str(cluster.identity))
        typed = ("job", "plan", "group-by", "s3://b/in.csv", "-pkey=n", "--output=s3://b/out")
        plan = json.loads(run(*typed, "--secret=lake", "-ojson"))
        assert plan["inputs"][0]["unlisted"] and plan["output_fate"] == "unknown"
        assert "--secret NAME" in run(*typed, "--secret=keys/lake.toml", code=2)

        left = cluster.rows("s3://b/in.csv", secret="lake").key_by("n")
        joined = left.join(cluster.items(["1"], secret="TOKEN").key_by(str))
        assert joined.map(lambda _: environ["TOKEN"]).collect() == ["of-the-workers"]
        assert cluster.sql("from 's3://b/in.csv'", secret="lake").records() == [{"n": 1}]
        assert cluster.sql("from secret", secret="a.txt").job["state"] == "succeeded"

        job = cluster.submit("sort", "s3://b/in.csv", output="s3://b/out", secret="lake")
        assert list(job.result()) == ["1", "n"] and job.describe()["secrets"] == ["lake"]
        with pytest.raises(vivat.VivatError, match="s3://b/out --secret lake"):
            cluster._command.text("job", "output", job.id)

        with pytest.raises(vivat.VivatError, match=r"sets API_KEY, and .* use --secret"):
            cluster.items([1]).map(str).collect(param=["env.API_KEY=abc", "env.MAX_TOKENS=9"])


def test_flow_and_its_error_show_no_password_or_query() -> None:
    flow = vivat.files("https://ada:hunter2@host.invalid/a.csv?sig=hunter2")
    assert "over https://***@host.invalid/a.csv?***;" in repr(flow)
    with pytest.raises(vivat.UsageError, match=r"postgres://\*\*\*@db"):
        vivat.files("postgres://ada:hunter2@db/shop").collect()


def test_flow_masks_the_urls_that_the_command_masks() -> None:
    """These are the single URLs among the cases in `shared/src/masking/mod.rs`."""
    for url, expected in [
        ("postgres://ada:pw@db:5432/x", "postgres://***@db:5432/x"),
        ("redis://:pw@db", "redis://***@db"),
        ("smtp://ada@lab.org:pw@host", "smtp://***@host"),
        ("db://ada:1234@host", "db://***@host"),
        ("s3://id:se/cr@e/t@bucket/out", "s3://***@bucket/out"),
        ("db://ada:p#'?\"w@host", "db://***@host"),
        ("db://ada:/pw@host", "db://***@host"),
        ("git+https://token@host/x", "git+https://***@host/x"),
        ("HTTPS://h/a?sig=1", "HTTPS://h/a?***"),
        ("https://h?token", "https://h?***"),
        ("https://a:b@h/?to=a@b&sig=1#x", "https://***@h/?***"),
        ("https://h/?next=https://a:b@c&sig=1", "https://h/?***"),
        ("https://h/#access_token=1", "https://h/#***"),
        ("jdbc:db://h:1;password=pw", "jdbc:db://h:1;***"),
        ("az://c/out?user=a@b&sig=1", "az://c/out?***"),
    ]:
        assert f"over {expected};" in repr(vivat.files(url))
    for url in [
        "s3://b/year=202?/month=0?/a?.csv",
        "s3://bucket/ann@lab/out",
        "https://host:8443/@scope/a:b@c",
        "http://[::1]:80/a@b",
        "mongodb://a:1,b:2/x@y",
        "ssh://git@host/x",
        "file:///a:b@c?d=e",
        "https://host/page#heading",
    ]:
        assert f"over {url};" in repr(vivat.files(url))
