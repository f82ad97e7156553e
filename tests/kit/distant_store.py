"""A stand-in for S3 on loopback that answers late, sends at a bounded rate, and counts requests.

It has one bucket of any name, in memory, and checks no signature.
"""

from __future__ import annotations

import hashlib
import re
import threading
import time
import uuid
from collections import Counter
from collections.abc import Callable
from contextlib import suppress
from datetime import datetime, timezone
from email.utils import format_datetime
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from urllib.parse import parse_qsl, unquote, urlsplit
from xml.sax.saxutils import escape, unescape

Answer = tuple[int, dict[str, str], bytes]
START = datetime(2026, 1, 1, tzinfo=timezone.utc)
PAGE_KEYS = 1_000
WRITE_BYTES = 256 << 10


def error(status: int, code: str) -> Answer:
    return status, {}, f"<Error><Code>{code}</Code></Error>".encode()


def result(name: str, field: str, value: str) -> Answer:
    text = escape(value, {'"': "&quot;"})
    return 200, {}, f"<{name}Result><{field}>{text}</{field}></{name}Result>".encode()


class DistantStore(ThreadingHTTPServer):
    """It serves while it is the subject of a `with`."""

    request_queue_size = 512
    # Some proxies send each answer to a GET in chunks, without its length.
    sends_chunks = False

    def __init__(self, delay_seconds: float = 0.03, bytes_per_second: float = 80e6) -> None:
        super().__init__(("127.0.0.1", 0), Handler)
        self.delay_seconds = delay_seconds
        self.bytes_per_second = bytes_per_second
        # The bytes and the entity tag of each key.
        self.objects: dict[str, tuple[bytes, str]] = {}
        # Its clock stands still, unless a test moves it. Objects have the time of their last put.
        self.now = START
        self.times: dict[str, datetime] = {}
        self.lock = threading.Lock()
        self.requests: Counter[str] = Counter()
        self.open: Counter[str] = Counter()
        self.most_open: Counter[str] = Counter()
        self.sent_bytes = 0
        self.received_bytes = 0
        # The pieces of each open upload, by their entity tags.
        self.uploads: dict[str, dict[str, bytes]] = {}
        self.copy_bytes_max = 5 << 30
        # Tests may replace an answer. They get the kind of the request, and its key.
        self.tamper: Callable[[str, str, Answer], Answer] = lambda kind, key, answer: answer
        # Or they answer before a request has any effect. They get its key and its headers' names.
        self.refuse: Callable[[str, list[str]], Answer | None] = lambda key, headers: None

    def __enter__(self) -> DistantStore:
        threading.Thread(target=self.serve_forever, args=(0.05,), daemon=True).start()
        return self

    def __exit__(self, *_: object) -> None:
        self.shutdown()
        self.server_close()

    def environment(self) -> dict[str, str]:
        return {
            "AWS_ENDPOINT_URL": f"http://127.0.0.1:{self.server_port}",
            "AWS_ALLOW_HTTP": "true",
            "AWS_ACCESS_KEY_ID": "test",
            "AWS_SECRET_ACCESS_KEY": "test",
            "AWS_REGION": "us-east-1",
        }

    def put(self, key: str, data: bytes) -> str:
        tag = f'"{hashlib.md5(data).hexdigest()}"'
        self.objects[key] = data, tag
        self.times[key] = self.now
        return tag


class Handler(BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"
    disable_nagle_algorithm = True
    server: DistantStore

    def log_message(self, format: str, *args: object) -> None:
        pass

    def handle(self) -> None:
        # A client drops the answers that it no longer needs.
        with suppress(ConnectionError):
            super().handle()

    def serve(self) -> None:
        store, url = self.server, urlsplit(self.path)
        key = unquote(url.path[1:].partition("/")[2])
        body = self.rfile.read(int(self.headers.get("Content-Length", 0)))
        kind = "LIST" if self.command == "GET" and not key else self.command
        if "x-amz-copy-source" in self.headers:
            kind = "COPY"
        with store.lock:
            store.requests[kind] += 1
            store.open[kind] += 1
            store.most_open |= store.open
        time.sleep(store.delay_seconds)
        with store.lock:
            refusal = store.refuse(key, [name.title() for name in self.headers])
            answer = refusal or store.tamper(kind, key, self.answer(kind, key, url.query, body))
            store.open[kind] -= 1
            store.sent_bytes += len(answer[2])
            store.received_bytes += len(body)
        self.send(*answer)

    do_GET = do_HEAD = do_PUT = do_POST = do_DELETE = serve

    def send(self, status: int, headers: dict[str, str], body: bytes) -> None:
        self.send_response(status)
        if self.server.sends_chunks and self.command == "GET":
            headers = {name: value for name, value in headers.items() if name != "Content-Length"}
            headers["Transfer-Encoding"] = "chunked"
            body = b"%x\r\n%b\r\n" % (len(body), body) * bool(body) + b"0\r\n\r\n"
        else:
            headers = {"Content-Length": str(len(body)), **headers}
        for name, value in headers.items():
            self.send_header(name, value)
        self.end_headers()
        if self.command == "HEAD":
            return
        for start in range(0, len(body), WRITE_BYTES):
            piece = body[start : start + WRITE_BYTES]
            time.sleep(len(piece) / self.server.bytes_per_second)
            self.wfile.write(piece)
        self.close_connection |= len(body) < int(headers.get("Content-Length", 0))

    def answer(self, kind: str, key: str, query: str, body: bytes) -> Answer:
        if kind == "LIST":
            return self.list_page(dict(parse_qsl(query)))
        if kind in ("GET", "HEAD"):
            return self.get(key)
        if "upload" in query:
            return self.upload(kind, key, dict(parse_qsl(query)).get("uploadId"), body)
        if kind in ("PUT", "COPY"):
            return self.put(key, body)
        keys = re.findall("<Key>(.*?)</Key>", body.decode()) or [escape(key)]
        for name in keys:
            self.server.objects.pop(unescape(name), None)
        deleted = "".join(f"<Deleted><Key>{name}</Key></Deleted>" for name in keys)
        return 200, {}, f"<DeleteResult>{deleted}</DeleteResult>".encode()

    def get(self, key: str) -> Answer:
        if key not in self.server.objects:
            return error(404, "NoSuchKey")
        data, tag = self.server.objects[key]
        modified = format_datetime(self.server.times.get(key, START), usegmt=True)
        headers = {"ETag": tag, "Last-Modified": modified}
        status, start, end = 200, 0, len(data)
        if "Range" in self.headers:
            first, last = self.headers["Range"].removeprefix("bytes=").split("-")
            start = int(first) if first else max(0, end - int(last))
            end = min(end, int(last) + 1) if first and last else end
            status, headers["Content-Range"] = 206, f"bytes {start}-{end - 1}/{len(data)}"
        headers["Content-Length"] = str(end - start)
        return status, headers, data[start:end] if self.command == "GET" else b""

    def put(self, key: str, body: bytes) -> Answer:
        objects = self.server.objects
        _, tag = objects.get(key, (None, None))
        if self.headers.get("If-Match", tag) != tag or (tag and "If-None-Match" in self.headers):
            return error(412, "PreconditionFailed")
        if "x-amz-copy-source" in self.headers:
            return self.copy("CopyObject", lambda data: self.server.put(key, data))
        return 200, {"ETag": self.server.put(key, body)}, b""

    def copy(self, name: str, keep: Callable[[bytes], str]) -> Answer:
        source = unquote(self.headers["x-amz-copy-source"]).lstrip("/").partition("/")[2]
        if source not in self.server.objects:
            return error(404, "NoSuchKey")
        data, _ = self.server.objects[source]
        if wanted := self.headers.get("x-amz-copy-source-range"):
            first, last = wanted.removeprefix("bytes=").split("-")
            data = data[int(first) : int(last) + 1]
        if len(data) > self.server.copy_bytes_max:
            return error(400, "InvalidRequest")
        return result(name, "ETag", keep(data))

    def upload(self, kind: str, key: str, upload: str | None, body: bytes) -> Answer:
        uploads = self.server.uploads
        if upload is None:
            upload = uuid.uuid4().hex
            uploads[upload] = {}
            return result("InitiateMultipartUpload", "UploadId", upload)
        if upload not in uploads:
            return error(404, "NoSuchUpload")
        pieces = uploads[upload]

        def keep(data: bytes) -> str:
            tag = f'"{len(pieces)}"'
            pieces[tag] = data
            return tag

        if kind == "PUT":
            return 200, {"ETag": keep(body)}, b""
        if kind == "COPY":
            return self.copy("CopyPart", keep)
        del uploads[upload]
        if kind == "DELETE":
            return 204, {}, b""
        tags = re.findall("<ETag>(.*?)</ETag>", body.decode().replace("&quot;", '"'))
        data = b"".join(pieces[tag] for tag in tags)
        return result("CompleteMultipartUpload", "ETag", self.server.put(key, data))

    def list_page(self, query: dict[str, str]) -> Answer:
        prefix = query.get("prefix", "")
        after = query.get("continuation-token", query.get("start-after", ""))
        keys = sorted(key for key in self.server.objects if key.startswith(prefix) and key > after)
        if "delimiter" in query:
            keys = [key for key in keys if "/" not in key.removeprefix(prefix)]
        page = keys[: int(query.get("max-keys", PAGE_KEYS))]

        entries = []
        for key in page:
            data, tag = self.server.objects[key]
            modified = self.server.times.get(key, START)
            entries.append(
                f"<Contents><Key>{escape(key)}</Key><Size>{len(data)}</Size><ETag>{tag}</ETag>"
                f"<LastModified>{modified:%FT%TZ}</LastModified></Contents>"
            )
        if len(page) < len(keys):
            entries.append(f"<NextContinuationToken>{escape(page[-1])}</NextContinuationToken>")
        return 200, {}, f"<ListBucketResult>{''.join(entries)}</ListBucketResult>".encode()
