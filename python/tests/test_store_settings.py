"""Wrong settings of stores are named, and those of AWS mean what they mean to its own tools."""

from __future__ import annotations

import json
import os
import re
import shutil
import ssl
import subprocess
import sys
from collections.abc import Iterator
from importlib.util import find_spec
from pathlib import Path

import pytest
from distant_store import DistantStore, Handler, error
from slow_cases import slow

from vivat._client.command import binary

KEYS = "AWS_ACCESS_KEY_ID=own AWS_SECRET_ACCESS_KEY=hunter2"
AZURE = "AZURE_STORAGE_ACCOUNT_NAME=a"
CONTAINER = "AWS_CONTAINER_CREDENTIALS_FULL_URI={url}/container"
WITH_TOKEN = f"{CONTAINER} AWS_CONTAINER_AUTHORIZATION_TOKEN=given"
NO_ROLE = "AWS_EC2_METADATA_DISABLED=true"
CONFIG = """
[profile work]
aws_access_key_id = work
aws_secret_access_key: hunter2
region = eu-west-2
[profile login]
sso_start_url = https://127.0.0.1:1
region = eu-west-1
endpoint_url = https://127.0.0.1:1
[profile half]
aws_access_key_id = hunter2
region = hunter2 # a comment
[profile regional]
region = eu-west-3
[profile company]
ca_bundle = ca.pem
"""
WITNESS = "import boto3; boto3.client('s3').head_object(Bucket='b', Key='in.csv')"


class Cloud(DistantStore):
    """A store, the services that have roles, and a proxy that refuses all other hosts."""

    def __init__(self, home: Path) -> None:
        super().__init__(delay_seconds=0)
        self.RequestHandlerClass = CloudHandler
        self.home = home
        self.url = f"http://127.0.0.1:{self.server_port}"
        self.paths: list[str] = []
        self.signers: set[str] = set()
        self.put("in.csv", b"n\n1\n")
        (home / "config").write_text(CONFIG)
        (home / "token").write_text("filed")

    def run(self, variables: str, *command: str) -> subprocess.CompletedProcess[str]:
        self.signers.clear()
        usual = (
            "AWS_ENDPOINT_URL={url} AWS_ALLOW_HTTP=1 AWS_CONFIG_FILE=~/config"
            " AWS_EC2_METADATA_SERVICE_ENDPOINT={url}/ IDENTITY_ENDPOINT={url}/b/identity"
            " HTTP_PROXY={url} HTTPS_PROXY={url} NO_PROXY=127.0.0.1,localhost"
        )
        pairs = f"{usual} {variables}".format(url=self.url).split(" ")
        kept = {name: os.environ[name] for name in ("PATH", "TMPDIR") if name in os.environ}
        env = kept | {"HOME": str(self.home)} | dict(pair.split("=", 1) for pair in pairs if pair)
        ended = subprocess.run(
            command, env=env, cwd=self.home, capture_output=True, text=True, check=False
        )
        assert "hunter2" not in ended.stderr
        return ended

    def read(
        self, variables: str, *flags: str, url: str = "s3://b/in.csv", fails: bool = False
    ) -> str:
        query = f"from '{url}'"
        ended = self.run(variables, str(binary()), "sql", query, "--max-attempts=1", *flags)
        assert bool(ended.returncode) == fails, ended.stderr
        return ended.stderr


class CloudHandler(Handler):
    server: Cloud

    def serve(self) -> None:
        self.server.paths.append(self.path)
        authorization = self.headers.get("Authorization", "none")
        if self.path == "/container" or self.path.endswith("/security-credentials/role"):
            keys = {
                "AccessKeyId": authorization if self.path == "/container" else "machine",
                "SecretAccessKey": "hunter2",
                "Token": "hunter2",
                "Expiration": "2999-01-01T00:00:00Z",
            }
            self.send(200, {}, json.dumps(keys).encode())
        elif self.path.startswith("/latest/"):
            self.send(200, {}, b"role")
        elif self.command == "CONNECT":
            # The client's TLS then meets plain text, and gives up at once.
            self.send(200, {}, b"")
            self.connection.recv(1 << 16)
            self.send(400, {"Connection": "close"}, b"")
        else:
            signers = re.findall(r"Credential=(\w+)/\d+/([\w-]+)", authorization)
            self.server.signers.update(map(" ".join, signers))
            super().serve()

    do_GET = do_HEAD = do_PUT = do_POST = do_CONNECT = serve


@pytest.fixture
def cloud(tmp_path: Path) -> Iterator[Cloud]:
    running = Cloud(tmp_path)
    with running:
        yield running


@pytest.mark.parametrize(
    ("scheme", "variables"),
    [
        ("s3", f"{KEYS} AWS_SESSION_TOKEN=hunter2\nx"),
        slow("s3", f"{KEYS} AWS_ENDPOINT_URL=hunter2:9000"),
        slow("s3", f"{KEYS} AWS_CHECKSUM_ALGORITHM=hunter2"),
        slow("s3", "AWS_SECRET_ACCESS_KEY=hunter2"),
        slow("s3", "AWS_WEB_IDENTITY_TOKEN_FILE=token"),
        slow("s3", "AWS_PROFILE=typo"),
        slow("s3", NO_ROLE),
        ("az", f"{AZURE} AZURE_STORAGE_ACCOUNT_KEY=hunter2!"),
        ("gs", "GOOGLE_APPLICATION_CREDENTIALS=hunter2"),
    ],
)
def test_wrong_setting_is_named_before_any_request(
    cloud: Cloud, scheme: str, variables: str
) -> None:
    name = variables.split(" ")[-1].partition("=")[0]
    said = cloud.read(variables, url=f"{scheme}://b/in.csv", fails=True)
    assert f"{name} in the environment" in said
    assert not cloud.paths


@pytest.mark.parametrize(
    ("variables", "expected"),
    [
        slow("AWS_PROFILE=login", "aws configure export-credentials"),
        slow("AWS_PROFILE=half", "needs `aws_secret_access_key`"),
        (f"{KEYS} AWS_PROFILE=half", "`region` in the AWS profile `half`"),
    ],
)
def test_wrong_profile_is_named_before_any_request(
    cloud: Cloud, variables: str, expected: str
) -> None:
    assert expected in cloud.read(variables, fails=True)
    assert not cloud.paths


@pytest.mark.parametrize(
    ("variables", "code"),
    [
        slow(f"{KEYS} AWS_CHECKSUM_ALGORITHM=x", 1),
        (NO_ROLE, 1),
        slow(f"{KEYS} AWS_ENDPOINT_URL=https://store.invalid", 1),
        (f"{KEYS} AWS_ALLOW_HTTP=false", 6),
        slow(f"{NO_ROLE} AWS_PROFILE=login", 6),
    ],
)
def test_wrong_setup_fails_at_once_with_the_exit_code_of_release_0_5(
    cloud: Cloud, variables: str, code: int
) -> None:
    ended = cloud.run(variables, str(binary()), "sql", "from 's3://b/in.csv'")
    assert ended.returncode == code, ended.stderr
    assert not re.search(r"\d (attempts|times)", ended.stderr)
    assert "docs/store-settings.md" in ended.stderr


def test_wrong_bucket_is_a_mistake_in_the_url(cloud: Cloud) -> None:
    said = cloud.read(KEYS, url="s3://b`b/in.csv", fails=True)
    assert "the name of a bucket" in said and "check the URL" in said
    assert "setting" not in said


def test_line_ends_and_mistakes_in_unused_settings_do_no_harm(cloud: Cloud) -> None:
    unused = "AWS_WEB_IDENTITY_TOKEN_FILE=gone AWS_TIMEOUT=x"
    cloud.read(f"{KEYS} AWS_ACCESS_KEY_ID=own\n AWS_REGION= {unused}")
    assert cloud.signers == {"own us-east-1"}


@pytest.mark.parametrize(
    ("variables", "signer"),
    [
        slow(f"{KEYS} AWS_PROFILE=login", "own eu-west-1"),
        ("AWS_PROFILE=work", "work eu-west-2"),
        slow(f"{CONTAINER} AWS_DEFAULT_PROFILE=work", "work eu-west-2"),
        slow("AWS_PROFILE=regional", "machine eu-west-3"),
        slow("AWS_ACCESS_KEY_ID= AWS_SECRET_ACCESS_KEY=", "machine us-east-1"),
        slow(CONTAINER, "none us-east-1"),
        slow(WITH_TOKEN, "given us-east-1"),
        (f"{WITH_TOKEN} AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE=token", "filed us-east-1"),
    ],
)
def test_key_and_region_are_those_that_boto3_chooses(
    cloud: Cloud, variables: str, signer: str
) -> None:
    """If boto3 is installed, it confirms the expectations."""
    cloud.read(variables)
    assert cloud.signers == {signer}
    if find_spec("boto3"):
        ended = cloud.run(variables, sys.executable, "-c", WITNESS)
        assert cloud.signers == {signer}, ended.stderr


def test_endpoint_of_a_profile_counts_beside_other_keys(cloud: Cloud) -> None:
    (cloud.home / "config").write_text(f"[default]\nendpoint_url = {cloud.url}")
    cloud.read(f"{KEYS} AWS_ENDPOINT_URL= AWS_ALLOW_HTTP=")
    assert cloud.signers == {"own us-east-1"}


def test_default_profile_that_cannot_be_used_does_not_lead_to_the_role(cloud: Cloud) -> None:
    (cloud.home / "config").write_text("[default]\nsso_session = firm")
    assert "has `sso_session`" in cloud.read("", fails=True)
    assert not cloud.paths


def test_refused_credentials_are_told_with_their_origin(cloud: Cloud) -> None:
    cloud.refuse = lambda key, headers: error(400, "ExpiredToken")
    assert "expired (400 ExpiredToken), with AWS_ACCESS_KEY_ID in" in cloud.read(KEYS, fails=True)
    cloud.refuse = lambda key, headers: error(403, "SignatureDoesNotMatch")
    said = cloud.read(f"{NO_ROLE} AWS_PROFILE=work", fails=True)
    assert re.search("the secret key is wrong .* profile `work`", said)
    assert "FULL_URI in the environment failed (403" in cloud.read(f"{CONTAINER}/x", fails=True)


@pytest.mark.skipif(sys.platform != "linux" or not shutil.which("openssl"), reason="needs OpenSSL")
def test_own_authority_is_trusted_once_it_is_named(tmp_path: Path) -> None:
    new = "openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:prime256v1 -nodes"
    for words in (
        "-keyout ca.key -out ca.pem -subj /CN=company",
        "-keyout s.key -out s.pem -subj /CN=store -CA ca.pem -CAkey ca.key"
        " -addext subjectAltName=IP:127.0.0.1 -addext basicConstraints=CA:FALSE",
    ):
        subprocess.run(f"{new} {words}".split(), cwd=tmp_path, check=True, capture_output=True)
    tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    tls.load_cert_chain(tmp_path / "s.pem", tmp_path / "s.key")
    cloud = Cloud(tmp_path)
    cloud.socket = tls.wrap_socket(cloud.socket, server_side=True)
    cloud.url = cloud.url.replace("http", "https")
    trusting = f"{KEYS} AWS_CA_BUNDLE=ca.pem AWS_ENDPOINT_URL={cloud.url}"
    secret = re.sub(r"=(\S+) ?", r"='\1'\n", trusting)
    (tmp_path / "lake.toml").write_text(f"urls = ['s3://b']\n[env]\n{secret}")

    with cloud:
        for url in ("s3://b/in.csv", f"{cloud.url}/b/in.csv"):
            assert "unknown authority" in cloud.read(KEYS, url=url, fails=True)
        assert "another host" in cloud.read(trusting.replace("127.0.0.1", "localhost"), fails=True)
        assert "PEM form" in cloud.read(f"{KEYS} AWS_CA_BUNDLE=ca.key", fails=True)
        cloud.read(f"{KEYS} AWS_PROFILE=company")
        cloud.read("", "--secret=lake")
