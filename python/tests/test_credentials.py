"""Without a cluster, stores get a secret, the environment, the machine's role or a profile."""

from __future__ import annotations

import json
import os
import re
import subprocess
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import pytest
from conftest import started
from distant_store import Answer, DistantStore, Handler, error
from slow_cases import slow

from vivat._client.command import binary

ROLE = {
    "AccessKeyId": "role",
    "SecretAccessKey": "x",
    "Token": "x",
    "Expiration": "2999-01-01T00:00:00Z",
}
QUERY = "from 's3://b/team/in.csv'"


class Cloud(DistantStore):
    """A store that notes who signs. It also stands in for the service that tells the role."""

    def __init__(self, home: Path) -> None:
        super().__init__(delay_seconds=0)
        self.RequestHandlerClass = CloudHandler
        self.home = home
        self.url = f"http://127.0.0.1:{self.server_port}"
        self.has_role = False
        self.asked_for_role = False
        # What the service of a container answers, before it gives credentials.
        self.refusals: list[tuple[int, str]] = []
        # The keys and regions of the last job.
        self.signers: set[tuple[str, str]] = set()

    def write_secret(self, key: str) -> None:
        (self.home / "team.toml").write_text(
            f"urls = ['s3://b/team/']\n[env]\nAWS_ENDPOINT_URL = '{self.url}'\n"
            f"AWS_ALLOW_HTTP = true\nAWS_ACCESS_KEY_ID = '{key}'\nAWS_SECRET_ACCESS_KEY = 'hunter2'"
        )

    def sql(self, *words: str, **variables: str) -> str:
        return self.run("sql", *words, **variables)

    def run(self, *words: str, **variables: str) -> str:
        """Returns the error, or an empty string."""
        self.signers.clear()
        kept = {name: value for name, value in os.environ.items() if not name.startswith("AWS_")}
        own = {"HOME": str(self.home), "AWS_METADATA_ENDPOINT": self.url}
        ended = subprocess.run(
            [binary(), *words],
            env=kept | own | variables,
            cwd=self.home,
            capture_output=True,
            text=True,
            check=False,
        )
        return f"{ended.returncode}: {ended.stderr}" if ended.returncode else ""


class CloudHandler(Handler):
    server: Cloud

    def serve(self) -> None:
        if self.path.startswith("/latest/"):
            self.server.asked_for_role = True
            body = json.dumps(ROLE) if self.path.endswith("/name") else "name"
            self.send(200 if self.server.has_role else 404, {}, body.encode())
            return
        if self.path == "/container":
            refusals = self.server.refusals
            status, body = refusals.pop() if refusals else (200, json.dumps(ROLE))
            self.send(status, {}, body.encode())
            return
        signature = self.headers.get("Authorization", "")
        self.server.signers.update(re.findall(r"Credential=(\w+)/\d+/([\w-]+)", signature))
        super().serve()

    do_GET = do_HEAD = do_PUT = do_POST = do_DELETE = serve


@pytest.fixture
def cloud(tmp_path: Path) -> Iterator[Cloud]:
    running = Cloud(tmp_path)
    running.put("team/in.csv", b"n\n1\n")
    running.put("other.csv", b"n\n2\n")
    with running:
        yield running


def test_profile_comes_after_variables_and_before_the_role(cloud: Cloud) -> None:
    folder = cloud.home / ".aws"
    folder.mkdir()
    (folder / "credentials").write_text(
        "[default]\naws_access_key_id = usual\naws_secret_access_key = x\n"
        "[work]\n  aws_access_key_id=work\n  # aws_access_key_id=old\n  aws_secret_access_key=x\n"
    )
    (folder / "config").write_text(
        f"[default]\nregion = eu-north-1\nendpoint_url = {cloud.url}\n"
        "[profile work]\nservices = own\nregion = unused\n[profile login]\nsso_session = firm\n"
        f"[services own]\ns3 =\n  endpoint_url = {cloud.url}\nsts =\n  endpoint_url = unused\n"
    )
    server = {"AWS_ENDPOINT_URL": cloud.url, "AWS_ALLOW_HTTP": "true"}
    assert not cloud.sql(QUERY, **cloud.environment())
    assert cloud.signers == {("test", "us-east-1")}
    assert not cloud.sql(QUERY)
    assert cloud.signers == {("usual", "eu-north-1")}
    assert not cloud.sql(QUERY, AWS_PROFILE="work", AWS_REGION="eu-west-3")
    assert cloud.signers == {("work", "eu-west-3")}
    assert "export-credentials" in cloud.sql(QUERY, AWS_PROFILE="login", **server)
    assert "does not exist" in cloud.sql(QUERY, AWS_PROFILE="typo", **server)

    cloud.has_role = True
    assert not cloud.sql(QUERY, **server)
    assert cloud.signers == {("usual", "eu-north-1")} and not cloud.asked_for_role


@pytest.mark.parametrize("is_named", [True, False])
def test_worker_ignores_a_profile_unless_it_is_named(
    cloud: Cloud, monkeypatch: pytest.MonkeyPatch, is_named: bool
) -> None:
    (cloud.home / ".aws").mkdir()
    (cloud.home / ".aws/config").write_text(
        "[default]\naws_access_key_id = usual\naws_secret_access_key = x\n"
        f"region = eu-north-1\nendpoint_url = {cloud.url}"
    )
    cloud.has_role = True
    for name in [name for name in os.environ if name.startswith("AWS_")]:
        monkeypatch.delenv(name)
    variables = [f"HOME={cloud.home}", f"AWS_METADATA_ENDPOINT={cloud.url}"]
    server = [f"AWS_ENDPOINT_URL={cloud.url}", "AWS_ALLOW_HTTP=true"]
    variables += ["AWS_PROFILE=default"] if is_named else server

    with contextmanager(started)(cloud.home / "dev", "env", *variables) as cluster:
        error = cloud.sql(QUERY, f"--cluster={cluster.address}", f"--identity={cluster.identity}")
    assert not error and cloud.asked_for_role != is_named
    assert cloud.signers == {("usual", "eu-north-1") if is_named else ("role", "us-east-1")}


@pytest.mark.parametrize(
    ("status", "body"),
    [
        (400, "<Error><Code>Throttling</Code></Error>"),
        slow(400, '{"error": "temporarily_unavailable"}'),
        slow(429, ""),
    ],
)
def test_token_service_that_throttles_is_an_outage(cloud: Cloud, status: int, body: str) -> None:
    variables = {"AWS_ENDPOINT_URL": cloud.url, "AWS_ALLOW_HTTP": "true"}
    variables["AWS_CONTAINER_CREDENTIALS_FULL_URI"] = f"{cloud.url}/container"
    # An attempt has six tries, so only a job that waits gets past these.
    cloud.refusals = [(status, body)] * 8
    assert not cloud.sql(QUERY, "--max-attempts=1", **variables)
    cloud.refusals = [(400, "<Error><Code>InvalidIdentityToken</Code></Error>")] * 8
    assert "may be wrong, or have expired" in cloud.sql(QUERY, **variables)


def test_secret_takes_nothing_from_the_environment_or_the_machine(cloud: Cloud) -> None:
    cloud.has_role = True
    cloud.write_secret("team")
    own = cloud.environment() | {"AWS_REGION": "eu-west-3"}
    # The plan looks for tables above its input and its output.
    load = ("from 's3://b/team/*.csv'", "--output=s3://b/team/t", "--parts-format=delta")
    assert not cloud.sql(*load, "--secret=team", **own)
    assert cloud.signers == {("team", "us-east-1")}

    outside = ("from 's3://b/other.csv'", "--secret=team")
    assert "opens only" in cloud.sql(*outside, **own)
    server = {"AWS_ENDPOINT_URL": cloud.url, "AWS_ALLOW_HTTP": "true"}
    assert "opens only" in cloud.sql(*outside, **server)
    assert not cloud.signers

    commit = f"team/t/_delta_log/{0:020}.json"
    log = cloud.objects[commit][0].decode()
    [name] = re.findall(r'"path":"([^"]+)"', log)
    cloud.put(name, cloud.objects[f"team/t/{name}"][0])
    for above, refusal in [("s3://b/team/%2e%2e/", "opens only"), ("../../", "`..`")]:
        cloud.put(commit, log.replace(name, above + name).encode())
        assert refusal in cloud.sql("from 's3://b/team/t'", "--secret=team", **server)
    assert not cloud.asked_for_role


def test_prefix_without_its_slash_is_a_folder_whose_refusal_is_told(cloud: Cloud) -> None:
    cloud.write_secret("old")
    job = ("each", "s3://b/team", "--secret=team", "--", "cat")
    assert not cloud.run(*job)
    cloud.refuse = lambda key, headers: error(403, "InvalidAccessKeyId")
    assert "InvalidAccessKeyId), with the secret `team`" in cloud.run(*job)


@pytest.mark.parametrize("copies_pieces", [True, False])
def test_copy_of_a_large_result_goes_on_with_a_new_key(cloud: Cloud, copies_pieces: bool) -> None:
    def refuse(key: str, headers: list[str]) -> Answer | None:
        is_piece = "X-Amz-Copy-Source-Range" in headers
        if "X-Amz-Copy-Source" in headers and not (is_piece and copies_pieces):
            return error(400, "InvalidRequest")
        if key == "team/out/in.out" and ("new", "us-east-1") not in cloud.signers:
            cloud.write_secret("new")
            return error(400, "ExpiredToken")
        return None

    cloud.refuse = refuse
    cloud.write_secret("old")
    data = os.urandom(9 << 20)
    (cloud.home / "in").write_bytes(data)
    command = ("cp", "{}", "{out}/in.out")
    assert not cloud.run("each", "in", "--output=s3://b/team/out", "--secret=team", "--", *command)
    assert cloud.objects["team/out/in.out"][0] == data
    assert (cloud.sent_bytes < len(data)) == copies_pieces
