"""Starts a real MinIO on loopback, with one bucket. It needs `minio` and `curl` in PATH.

with real_store.started(folder) as store:
    store.put("in/a.txt", b"one")
    subprocess.run([...], env={**os.environ, **store.environment()})

`Admin` adds private buckets and accounts. It needs MinIO's client `mc`.
"""

from __future__ import annotations

import json
import os
import secrets
import socket
import subprocess
import tempfile
from collections.abc import Iterator
from contextlib import closing, contextmanager
from dataclasses import dataclass
from http.client import HTTPConnection
from pathlib import Path
from urllib.parse import quote
from xml.etree import ElementTree

BUCKET = "lake"
USER = "tester"
REGION = "us-east-1"
# Lets the tests look at the bucket without signatures. Those that Vivat sends are still checked.
OPEN_POLICY = {
    "Version": "2012-10-17",
    "Statement": [
        {
            "Effect": "Allow",
            "Principal": "*",
            "Action": ["s3:ListBucket", "s3:GetObject", "s3:PutObject"],
            "Resource": [f"arn:aws:s3:::{BUCKET}", f"arn:aws:s3:::{BUCKET}/*"],
        }
    ],
}


@dataclass(frozen=True)
class Store:
    port: int
    password: str

    @property
    def endpoint(self) -> str:
        return f"http://127.0.0.1:{self.port}"

    def environment(self) -> dict[str, str]:
        """Returns the variables that point a client at this store."""
        return {
            "AWS_ACCESS_KEY_ID": USER,
            "AWS_SECRET_ACCESS_KEY": self.password,
            "AWS_REGION": REGION,
            "AWS_ENDPOINT_URL": self.endpoint,
            "AWS_ALLOW_HTTP": "true",
            "AWS_EC2_METADATA_DISABLED": "true",
            "NO_PROXY": "127.0.0.1",
        }

    def get(self, key: str) -> bytes:
        return self._request("GET", f"/{quote(key)}")

    def put(self, key: str, content: bytes) -> None:
        self._request("PUT", f"/{quote(key)}", content)

    def keys(self, prefix: str) -> list[str]:
        page = ElementTree.fromstring(self._request("GET", f"?list-type=2&prefix={quote(prefix)}"))
        assert page.findtext("{*}IsTruncated") == "false", f"{prefix} has too many keys"
        return [key.text or "" for key in page.iterfind("{*}Contents/{*}Key")]

    def _request(self, method: str, path: str, body: bytes | None = None) -> bytes:
        with closing(HTTPConnection("127.0.0.1", self.port, timeout=60)) as connection:
            connection.request(method, f"/{BUCKET}{path}", body)
            answer = connection.getresponse()
            content = answer.read()
        assert answer.status == 200, f"{method} {path}: {content!r}"
        return content


@dataclass(frozen=True)
class Admin:
    """The server's root user. Paths begin with a bucket."""

    store: Store
    home: Path

    def add_account(self, prefix: str) -> dict[str, str]:
        """Returns the variables of a new account for only a prefix, like `ann/` or `ann/in/`."""
        bucket, _, keys = prefix.partition("/")
        name, password = secrets.token_hex(10), secrets.token_hex(16)
        listing = {"Action": "s3:ListBucket", "Resource": f"arn:aws:s3:::{bucket}"}
        limit = {"Condition": {"StringLike": {"s3:prefix": f"{keys}*"}}} if keys else {}
        objects = {
            "Action": ["s3:GetObject", "s3:PutObject", "s3:DeleteObject"],
            "Resource": f"arn:aws:s3:::{prefix}*",
        }
        rules = [{"Effect": "Allow", **rule} for rule in ({**listing, **limit}, objects)]
        policy = json.dumps({"Version": "2012-10-17", "Statement": rules}).encode()

        self._mc("mb", "--ignore-existing", f"store/{bucket}")
        self._mc("admin", "user", "add", "store", name, password)
        self._mc("admin", "policy", "create", "store", name, "/dev/stdin", stdin=policy)
        self._mc("admin", "policy", "attach", "store", name, "--user", name)
        return {
            "AWS_ACCESS_KEY_ID": name,
            "AWS_SECRET_ACCESS_KEY": password,
            "AWS_ENDPOINT_URL": self.store.endpoint,
            "AWS_ALLOW_HTTP": "true",
        }

    def remove_account(self, variables: dict[str, str]) -> None:
        self._mc("admin", "user", "remove", "store", variables["AWS_ACCESS_KEY_ID"])

    def put(self, path: str, content: bytes) -> None:
        with tempfile.NamedTemporaryFile(buffering=0) as file:
            file.write(content)
            self._mc("cp", file.name, f"store/{path}")

    def files(self, folder: str) -> dict[str, bytes]:
        with tempfile.TemporaryDirectory() as copy:
            self._mc("mirror", f"store/{folder}/", copy)
            paths = filter(Path.is_file, Path(copy).rglob("*"))
            return {str(path.relative_to(copy)): path.read_bytes() for path in paths}

    def _mc(self, *words: str, stdin: bytes = b"") -> None:
        host = f"http://{USER}:{self.store.password}@127.0.0.1:{self.store.port}"
        environment = {"PATH": os.environ["PATH"], "HOME": str(self.home), "MC_HOST_store": host}
        done = subprocess.run(
            ["mc", *words], input=stdin, env=environment, capture_output=True, timeout=120
        )
        assert done.returncode == 0, done


@contextmanager
def started(folder: Path) -> Iterator[Store]:
    """Runs the server with its data and its log in `folder`."""
    with socket.create_server(("127.0.0.1", 0)) as listener:
        store = Store(listener.getsockname()[1], secrets.token_hex(16))
    environment = {
        "PATH": os.environ["PATH"],
        "HOME": str(folder),
        "MINIO_ROOT_USER": USER,
        "MINIO_ROOT_PASSWORD": store.password,
        "MINIO_BROWSER": "off",
        "MINIO_UPDATE": "off",
    }
    command = ["minio", "server", "--quiet", f"--address=127.0.0.1:{store.port}", f"{folder}/data"]
    with (folder / "minio.log").open("w") as log:
        server = subprocess.Popen(command, env=environment, stdout=log, stderr=log)
    try:
        _put_signed(store, BUCKET, "")
        _put_signed(store, f"{BUCKET}?policy=", json.dumps(OPEN_POLICY))
        yield store
    finally:
        server.kill()
        server.wait()


def _put_signed(store: Store, path: str, body: str) -> None:
    """Repeats the request until the server is up."""
    command = ["curl", "--silent", "--show-error", "--fail", "--noproxy", "*"]
    command += ["--retry", "60", "--retry-delay", "1", "--retry-connrefused"]
    command += ["--aws-sigv4", f"aws:amz:{REGION}:s3", "--user", f"{USER}:{store.password}"]
    command += ["--header", "x-amz-content-sha256: UNSIGNED-PAYLOAD"]
    command += ["--request", "PUT", "--data", body, f"{store.endpoint}/{path}"]
    subprocess.run(command, check=True, timeout=120)
