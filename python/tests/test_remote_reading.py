"""A job reads the bytes of one whole answer, whatever a server says about them elsewhere."""

from __future__ import annotations

import gzip
import itertools
import json
import subprocess
import threading
from collections import Counter
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from typing import NamedTuple

import masters
import pytest
from conftest import started
from distant_store import Answer, DistantStore, Handler
from slow_cases import slow
from waiting import wait_until

from vivat._client.command import binary

EMAILS = b"email\na@example.org\nb@example.org\n"
LOGIN_PAGE = b"\n<!-- v2 -->\n<!DOCTYPE html>\n<html><body>Please log in</body></html>\n"


class Habits(NamedTuple):
    """How the server treats one URL. `HEAD` always has the length 0."""

    ranges: str = "ignored"
    framing: str = "length"
    version: str = "none"
    encoding: str = "identity"
    change: str = "never"


ALL_HABITS = [
    Habits(*habits)
    for habits in itertools.product(
        ["served", "ignored"],
        ["length", "chunks", "close"],
        ["none", "tag", "weak", "time"],
        ["identity", "gzip"],
        ["never", "grows", "rewritten"],
    )
]


class Web(ThreadingHTTPServer):
    def __init__(self) -> None:
        super().__init__(("127.0.0.1", 0), Page)
        self.requests: Counter[Habits] = Counter()
        self.file: bytes | None = None
        self.answers_to_cut = 0

    def url(self, habits: Habits, name: str = "t.csv") -> str:
        return f"http://127.0.0.1:{self.server_port}/{'-'.join(habits)}/{name}"


class Page(BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"
    disable_nagle_algorithm = True
    server: Web

    def log_message(self, format: str, *args: object) -> None:
        pass

    def handle(self) -> None:
        with suppress(ConnectionError):
            super().handle()

    def do_HEAD(self) -> None:
        self.send(200, {}, b"", "length")

    def do_GET(self) -> None:
        name = self.path.split("/")[1]
        habits = Habits(*name.split("-"))
        self.server.requests[habits] += 1
        request = self.server.requests[habits]
        edition = 10 + {"never": 0, "late": request // 3}.get(habits.change, request)
        total = edition if habits.change == "grows" else 10
        rows = "".join(f"{name},{total},{edition}\n" for _ in range(total))
        body = self.server.file or f"page,total,edition\n{rows}".encode()

        headers = {
            "tag": {"ETag": f'"{edition}"'},
            "weak": {"ETag": 'W/"same"'},
            "time": {"Last-Modified": f"Wed, 01 Jan 2020 00:00:{edition} GMT"},
        }.get(habits.version, {})
        if habits.encoding != "identity":
            body, headers["Content-Encoding"] = gzip.compress(body, mtime=0), habits.encoding
        status = 200
        if "Range" in self.headers and habits.ranges == "refused":
            status, body = 416, b""
        elif "Range" in self.headers and habits.ranges == "served":
            first, last = map(int, self.headers["Range"].removeprefix("bytes=").split("-"))
            headers["Content-Range"] = f"bytes {first}-{min(last, len(body) - 1)}/{len(body)}"
            status, body = 206, body[first : last + 1]
        self.send(status, headers, body, habits.framing)

    def send(self, status: int, headers: dict[str, str], body: bytes, framing: str) -> None:
        self.send_response(status)
        if framing == "length":
            headers["Content-Length"] = str(len(body))
        elif framing == "chunks":
            headers["Transfer-Encoding"] = "chunked"
            body = b"%x\r\n%s\r\n0\r\n\r\n" % (len(body), body)
        for name, value in {**headers, "Connection": "close"}.items():
            self.send_header(name, value)
        self.end_headers()
        if self.server.answers_to_cut:
            self.server.answers_to_cut -= 1
            body = body[: len(body) // 2]
        self.wfile.write(body)


class Clouds(Handler):
    """Adds the listings of Azure, and Google's way with `Content-Encoding: gzip`."""

    def get(self, key: str) -> Answer:
        status, headers, body = super().get(key)
        if status < 300 and key.startswith("encoded/"):
            if "gzip" not in self.headers.get("Accept-Encoding", ""):
                plain = gzip.decompress(self.server.objects[key][0])
                return 200, {"Last-Modified": headers["Last-Modified"]}, plain
            headers["Content-Encoding"] = "gzip"
        if key == "marked":
            headers["x-ms-meta-hdi_isfolder"] = "true"
        return status, headers, body

    def list_page(self, query: dict[str, str]) -> Answer:
        if "restype" not in query:
            return super().list_page(query)
        blobs = "".join(
            f"<Blob><Name>{key}</Name><Properties><Etag>{tag}</Etag>"
            "<Last-Modified>Thu, 01 Jan 2026 00:00:00 GMT</Last-Modified>"
            f"<Content-Length>{len(data)}</Content-Length><Content-Type>a/b</Content-Type>"
            "</Properties></Blob>"
            for key, (data, tag) in sorted(self.server.objects.items())
            if key.startswith(query.get("prefix", ""))
        )
        return 200, {}, f"<EnumerationResults><Blobs>{blobs}</Blobs></EnumerationResults>".encode()


@pytest.fixture
def web(monkeypatch: pytest.MonkeyPatch) -> Iterator[Web]:
    monkeypatch.setenv("NO_PROXY", "127.0.0.1")
    with Web() as server:
        threading.Thread(target=server.serve_forever, args=(0.02,), daemon=True).start()
        yield server
        server.shutdown()


@pytest.fixture
def store(monkeypatch: pytest.MonkeyPatch) -> Iterator[DistantStore]:
    with DistantStore(delay_seconds=0) as running:
        running.RequestHandlerClass = Clouds
        url = f"http://127.0.0.1:{running.server_port}"
        account = dict.fromkeys(["client_email", "private_key", "private_key_id"], "")
        for name, value in {
            **running.environment(),
            "NO_PROXY": "127.0.0.1",
            "AWS_EC2_METADATA_DISABLED": "true",
            "AZURE_STORAGE_ACCOUNT_NAME": "account",
            "AZURE_STORAGE_ACCOUNT_KEY": "dGVzdA==",
            "AZURE_STORAGE_ENDPOINT": url,
            "AZURE_ALLOW_HTTP": "true",
            "GOOGLE_BASE_URL": url,
            "GOOGLE_ALLOW_HTTP": "true",
            "GOOGLE_SERVICE_ACCOUNT_KEY": json.dumps(
                {**account, "gcs_base_url": url, "disable_oauth": True}
            ),
        }.items():
            monkeypatch.setenv(name, value)
        yield running


def run(*words: str, fails: bool = False) -> str:
    ended = subprocess.run([binary(), *words], capture_output=True, text=True, check=False)
    assert bool(ended.returncode) == fails, ended.stderr
    return ended.stderr if fails else ended.stdout


def count(url: str) -> int:
    return int(run("sql", f"select count(*) from '{url}'").split()[-1])


def test_every_kind_of_server_gives_the_rows_of_one_whole_answer(web: Web) -> None:
    urls = [web.url(habits) for habits in ALL_HABITS]
    query = f"select page, total, edition, count(*) from read_csv({urls}) group by all"
    groups = [line.split(",") for line in run("sql", query).split()[1:]]

    assert sorted(page for page, *_ in groups) == sorted(map("-".join, ALL_HABITS))
    assert [page for page, total, _, rows in groups if rows != total] == []
    assert {web.requests[habits] for habits in ALL_HABITS if habits.ranges == "ignored"} == {1}


@pytest.mark.parametrize(
    ("habits", "cause"),
    [
        (Habits(ranges="served", version="tag", change="late"), "input changed"),
        slow(Habits(ranges="served", version="time", change="late"), "input changed"),
        (Habits(encoding="br"), "Content-Encoding: br"),
    ],
)
def test_job_without_a_whole_answer_names_the_cause(web: Web, habits: Habits, cause: str) -> None:
    assert cause in run("sql", f"from '{web.url(habits)}'", fails=True)


@pytest.mark.parametrize("framing", ["length", slow("chunks")])
def test_broken_download_begins_again(web: Web, framing: str) -> None:
    web.answers_to_cut = 1
    assert count(web.url(Habits(framing=framing, change="grows"))) == 12


def test_reuse_and_loads_notice_new_bytes_under_the_same_version(web: Web, tmp_path: Path) -> None:
    url = web.url(Habits(version="weak"))
    each = ["each", url, f"--output={tmp_path}/out", "--reuse", "--", "cp", "{}", "{out}"]
    load = ["sql", "from t", f"--table=t={url}", "--only-new=t", f"--output={tmp_path}/lake"]
    load += ["--parts-format=delta", "--append"]
    web.file = b"n\n1\n"
    run(*each)
    run(*load)
    run(*load)

    web.file = b"n\n2\n"
    run(*each)
    assert (tmp_path / "out/t.csv").read_bytes() == web.file
    assert "it has changed" in run(*load, fails=True)


def test_parquet_needs_no_ranges(web: Web, tmp_path: Path) -> None:
    file = tmp_path / "t.parquet"
    run("sql", "select 7 as k", f"--output={file}", "--output-format=parquet")
    web.file = file.read_bytes()
    urls = [web.url(Habits(ranges), file.name) for ranges in ("ignored", "refused")]
    assert run("sql", f"select k from read_parquet({urls})").split() == ["k", "7", "7"]


def test_compressed_parquet_is_named(web: Web, tmp_path: Path) -> None:
    file = tmp_path / "t.parquet"
    run("sql", "select 7 as k", f"--output={file}", "--output-format=parquet")
    web.file = file.read_bytes()
    url = web.url(Habits(encoding="gzip"), file.name)
    for words in [
        ("sql", f"from '{url}'"),
        ("sql", f"from read_parquet('{url}')"),
        ("run", "group-by", url, "--format=parquet", "-pkey=k"),
        ("describe", url),
    ]:
        assert "curl --compressed" in run(*words, fails=True), words


@pytest.mark.parametrize(
    "name", ["t.csv", slow("t.jsonl"), slow("t.parquet"), slow("export?format=csv")]
)
def test_login_page_is_no_table(web: Web, name: str) -> None:
    web.file = LOGIN_PAGE
    assert "HTML page" in run("sql", f"from '{web.url(Habits(), name)}'", fails=True)


def test_login_page_is_read_only_as_text(web: Web) -> None:
    web.file = LOGIN_PAGE
    page = web.url(Habits(), "page")
    assert "HTML page" in run("sql", f"from read_csv('{page}')", fails=True)
    assert "Please log in" in run("sql", f"from '{page}'")
    assert "Please log in" in run("sql", f"from '{web.url(Habits())}'", "--format=text")


def test_page_needs_no_doctype_and_a_header_may_look_like_tags(web: Web) -> None:
    web.file = b"<title>Login</title>\n<p>log in</p>"
    assert "HTML page" in run("sql", f"from '{web.url(Habits())}'", fails=True)

    web.file = b"<FORM>,<DATE>\n1,2\n"
    assert count(web.url(Habits())) == 1


def run_on_two_workers(web: Web, access: list[str], jobs: Iterator[int], *words: str) -> str:
    # On a busy machine, one worker may take all tasks of a job.
    for job in itertools.islice(jobs, 10):
        web.requests.clear()
        printed = run(*access, *words)
        attempts = json.loads(run(*access, "job", "timeline", f"job-{job}", "-ojson"))
        if len({row["worker"] for row in attempts if row["kind"] not in ("plan", "commit")}) == 2:
            return printed
    pytest.fail("no job has run tasks on both workers")


@pytest.mark.parametrize(
    ("name", "verb", "rest"),
    [
        (
            "named",
            ["each"],
            ["--output=named", "--overwrite", "--stdout={name}", "--", "cat", "{}", "side"],
        ),
        slow("unnamed", ["each"], ["--", "cat", "{}", "side"]),
        slow("shuffle", ["run", "exec"], ["-pmapper=cat - side", "-preducer=cat"]),
    ],
)
def test_all_workers_read_the_answer_that_the_plan_has_got(
    web: Web,
    tmp_path: Path,
    monkeypatch: pytest.MonkeyPatch,
    name: str,
    verb: list[str],
    rest: list[str],
) -> None:
    feed, side = Habits(change="grows"), Habits(change="rewritten")
    common = [web.url(feed, f"{number}.txt") for number in range(4)]
    common += [f"--side-file=side={web.url(side)}", "--split-size=1"]
    common += ["--policy=round-robin", "--timeout=2m"]
    jobs = itertools.count(1)
    monkeypatch.chdir(tmp_path)
    with contextmanager(started)(tmp_path / "dir", workers=2) as cluster:
        access = [f"--cluster={cluster.address}", f"--identity={cluster.identity}"]
        text = run_on_two_workers(web, access, jobs, *verb, *common, *rest)
        text += "".join(path.read_text() for path in tmp_path.glob(f"{name}/*.txt"))

        assert web.requests == {feed: 4, side: 1}, name
        assert [text.count(f"grows,{rows},") for rows in range(11, 15)] == [11, 12, 13, 14]
        assert text.count("rewritten") == text.count("rewritten,10,11") == 40


def test_side_file_has_the_version_of_the_plan_or_the_job_fails(web: Web) -> None:
    def each(habits: Habits, fails: bool) -> str:
        side = f"--side-file=side={web.url(habits)}"
        return run("each", __file__, side, "--", "cat", "side", fails=fails)

    assert "never,10,10" in each(Habits("served", version="tag"), fails=False)
    # The plan's two requests get one version, and the next three get another.
    assert "changed" in each(Habits("served", version="tag", change="late"), fails=True)
    # A plan without a version would leave each worker to fetch its own.
    assert "cannot decompress" in each(Habits(encoding="br"), fails=True)
    assert web.requests[Habits(encoding="br")] == 1


@pytest.mark.slow
def test_lost_side_file_is_not_replaced_by_another_until_a_retry(web: Web, tmp_path: Path) -> None:
    side = f"--side-file=side={web.url(Habits(change='rewritten'))}"
    # The first answer holds the task until its worker is killed.
    mapper = "-pmapper=sh -c 'grep -q ,11 side && sleep 60; cat - side'"
    with masters.started(tmp_path) as cluster:
        output = f"--output={tmp_path}/out"
        cluster.run("submit", "exec", __file__, side, mapper, "-preducer=cat", output)
        wait_until(lambda: "map" in cluster.run("job", "timeline", "job-1").stdout, "a map")
        cluster.kill("worker")
        cluster.spawn("worker", "worker", f"--cluster={cluster.address}", "--listen=127.0.0.1:0")

        assert "changed" in cluster.run("job", "wait", "job-1", exit=1).stderr
        cluster.run("job", "retry", "job-1")
        cluster.run("job", "wait", "job-1")


def test_object_that_google_would_decompress_is_read(store: DistantStore) -> None:
    store.put("encoded/a.csv", gzip.compress(EMAILS))
    assert count("gs://b/encoded/a.csv") == count("gs://b/encoded/") == 2


@pytest.mark.parametrize("url", ["az://b/marked", slow("az://b/plain"), "s3://b/plain"])
def test_empty_object_does_not_hide_the_folder_of_its_name(store: DistantStore, url: str) -> None:
    for folder in ("marked", "plain"):
        store.put(folder, b"")
        store.put(f"{folder}/a.csv", EMAILS)
    assert count(url) == 2


def test_object_is_not_empty_because_its_head_is(store: DistantStore) -> None:
    store.put("a.csv", EMAILS)
    store.tamper = lambda kind, _, answer: (
        (answer[0], {**answer[1], "Content-Length": "0"}, b"") if kind == "HEAD" else answer
    )
    assert count("s3://b/a.csv") == 2


@pytest.mark.parametrize("key", ["list #1.csv", slow("who?/a.csv")])
def test_key_keeps_its_suffix_and_takes_no_more_requests(store: DistantStore, key: str) -> None:
    store.put(key, EMAILS)
    assert count(f"s3://b/{key}") == 2
    assert store.requests["HEAD"] == 1
    assert store.requests["GET"] <= 2
