"""A server that answers in random ways that RFC 9110 allows, and sometimes breaks off.

A seed chooses a few habits. It writes its answers by hand, because libraries allow only some ways.
"""

from __future__ import annotations

import gzip
import re
import socket
import struct
import threading
import time
from collections import Counter
from contextlib import suppress
from email.utils import formatdate
from random import Random
from socketserver import StreamRequestHandler, ThreadingTCPServer

MODIFIED = 1_767_254_400
NAME = "Umsätze.csv"
# The headers that a habit adds to each answer with a file.
HEADERS = {
    "UTF-8 name": [f'Content-Disposition: attachment; filename="{NAME}"'.encode()],
    "Latin-1 type": [f'Content-Type: text/csv; name="{NAME}"'.encode("latin-1")],
    "bytes in metadata": [b"x-amz-meta-owner: J\xfcrgen", b"Content-Language: \xff"],
    "bytes in Cache-Control": [b'Cache-Control: no-cache="\xe4"'],
    "empty headers": [b"Content-Language:", b"Content-Encoding: ", b"X-Empty: \t"],
    "long header": [b"Set-Cookie: a=" + b"b" * 30_000],
    "many headers": [b"Link: </%d>; rel=related" % number for number in range(150)],
    "control bytes": [b"X-Note: a\x01b\x7f"],
    "folded header": [b"X-Note: one,\r\n two"],
}
# A store may have these, too.
OF_ALL = [
    *HEADERS,
    *("bytes in tag", "no tag", "old date", "no valid date"),
    *("shorter ranges", "wider ranges", "some whole answers", "capital unit", "unknown size"),
    *("chunks", "two lengths", "early hints", "closes"),
    *("breaks off", "resets", "errors", "retry after", "changes", "always breaks"),
]
OF_THE_WEB = [
    *("weak tag", "new tags", "no date", "no ranges", "refuses ranges", "status 203"),
    *("no length", "compresses", "compresses ranges", "redirects", "bytes in redirect"),
]
# The habits that strike only so often in one job. More would be an outage.
STRIKES_MAX = 3
SECONDS_TO_WAIT = 1


def draw_habits(random: Random, *, is_store: bool) -> set[str]:
    habits = OF_ALL if is_store else OF_ALL + OF_THE_WEB
    return set(random.sample(habits, random.randint(1, 5)))


class Server(ThreadingTCPServer):
    """Serves one file at every path. With the habit "changes", it turns to the second one."""

    daemon_threads = True

    def __init__(self, seed: int, habits: set[str], files: list[bytes]) -> None:
        super().__init__(("127.0.0.1", 0), Connection)
        self.random, self.habits, self.files = Random(seed), habits, files
        self.lock = threading.Lock()
        self.unit = self.random.choice([700, 4_096, 20_000])
        self.encoding = self.random.choice(["utf-8", "latin-1"])
        self.changes_at = self.random.randint(2, 8)
        self.requests = self.strikes = 0
        self.log: list[str] = []
        self.met: Counter[str] = Counter()
        # A client must not send a request again while it is in here.
        # The request that was last put off on a connection, and until when. Each has a thread.
        self.connection = threading.local()
        # The requests that were repeated before their times.
        self.too_early: dict[bytes, float] = {}

    def has(self, habit: str, chance: float = 1) -> bool:
        is_met = habit in self.habits and self.random.random() < chance
        self.met[habit] += is_met
        return is_met

    def strikes_with(self, habit: str) -> bool:
        is_met = self.strikes < STRIKES_MAX and self.has(habit, 0.3)
        self.strikes += is_met
        return is_met


class Answer:
    """The answer to one request."""

    def __init__(self, server: Server, request: bytes) -> None:
        self.server, self.request = server, request
        self.method, self.path = request.split()[:2]
        self.status, self.body = 200, b""
        self.headers = [b"Date: " + formatdate(usegmt=True).encode()]
        self.closes = server.has("closes")
        self.has_file = False
        server.requests += 1
        if not self.is_put_off() and not self.is_redirected():
            self.add_file()

    def add(self, header: str) -> None:
        self.headers.append(header.encode("latin-1"))

    def is_put_off(self) -> bool:
        server = self.server
        # A store's requests differ in the times of their signatures.
        key = b" ".join([self.method, *re.findall(rb"bytes=\S+", self.request)])
        earlier, until = vars(server.connection).pop("put_off", (b"", 0))
        if key == earlier and time.time() < until:
            server.too_early[key] = until
        elif time.time() >= server.too_early.get(key, 0):
            # This is the repeat. The early request was that of a second reader.
            server.too_early.pop(key, None)
        if server.strikes_with("errors"):
            self.status = server.random.choice([408, 429, 500, 502, 503, 504])
        elif server.strikes_with("retry after"):
            self.status = server.random.choice([429, 503])
            now = time.time()
            date = formatdate(now + SECONDS_TO_WAIT, usegmt=True)
            self.headers = [b"Date: " + formatdate(now, usegmt=True).encode()]
            self.add(f"Retry-After: {server.random.choice([SECONDS_TO_WAIT, date])}")
            server.connection.put_off = key, now + SECONDS_TO_WAIT
        return self.status != 200

    def is_redirected(self) -> bool:
        server = self.server
        if self.path.startswith(b"/moved"):
            return False
        if server.has("bytes in redirect"):
            self.headers.append("Location: /moved/für".encode(server.encoding) + self.path)
        elif server.has("redirects"):
            self.headers.append(b"Location: ../../moved" + self.path + b"?signed=%2F#part")
        else:
            return False
        self.status = server.random.choice([301, 302, 303, 307, 308])
        return True

    def add_file(self) -> None:
        server = self.server
        version = int(server.requests > server.changes_at and server.has("changes"))
        self.body, self.has_file = server.files[version], True
        if server.has("compresses"):
            self.body = gzip.compress(self.body, mtime=0)
            self.add("Content-Encoding: gzip")
        self.add_version(version)
        for habit, headers in HEADERS.items():
            self.headers += headers * server.has(habit)

        asked = re.search(rb"(?im)^range: bytes=(\d+)-(\d*)", self.request)
        if not asked or server.has("no ranges") or server.has("some whole answers", 0.3):
            self.status = 203 if server.has("status 203") else 200
        elif server.has("refuses ranges") or int(asked[1]) >= len(self.body):
            self.add(f"Content-Range: bytes */{len(self.body)}")
            self.status, self.body, self.has_file = 416, b"", False
        else:
            self.cut(int(asked[1]), int(asked[2] or len(self.body)) + 1)

    def add_version(self, version: int) -> None:
        server = self.server
        tag = f"{version}-{server.requests if server.has('new tags') else 0}"
        tag += "ä" * server.has("bytes in tag")
        if not server.has("no tag"):
            self.add(f'ETag: {"W/" * server.has("weak tag")}"{tag}"')
        modified = time.gmtime(MODIFIED + version)
        if server.has("old date"):
            form = "%A, %d-%b-%y %T GMT" if server.unit > 1_000 else "%a %b %e %T %Y"
            self.add(f"Last-Modified: {time.strftime(form, modified)}")
        elif server.has("no valid date"):
            self.add("Last-Modified: gestern früh")
        elif not server.has("no date"):
            self.add(f"Last-Modified: {formatdate(MODIFIED + version, usegmt=True)}")

    def cut(self, start: int, end: int) -> None:
        server, size = self.server, len(self.body)
        if server.has("wider ranges", 0.7):
            start, end = start - start % server.unit, end + -end % server.unit
        elif server.has("shorter ranges"):
            end = min(end, start + server.unit)
        end = min(end, size)
        unit = "Bytes" if server.has("capital unit") else "bytes"
        total = "*" if server.has("unknown size", 0.4) else size
        self.add(f"Content-Range: {unit} {start}-{end - 1}/{total}")
        self.status, self.body = 206, self.body[start:end]
        # HTTP forbids this, but proxies do it.
        if (
            end - start > 100
            and "compresses" not in server.habits
            and server.has("compresses ranges")
        ):
            self.body = gzip.compress(self.body)
            self.add("Content-Encoding: gzip")

    def encode(self) -> bytes:
        server, body = self.server, self.body
        # Nobody can tell that such an answer has broken off.
        may_lack_length = not server.habits & {"breaks off", "always breaks"}
        if self.method == b"HEAD":
            self.add(f"Content-Length: {len(body)}")
            body = b""
        elif server.has("chunks", 0.7):
            self.add("Transfer-Encoding: chunked")
            chunks = [body[at : at + server.unit] for at in range(0, len(body), server.unit)]
            body = b"".join(b"%X;n=1\r\n%b\r\n" % (len(chunk), chunk) for chunk in chunks)
            body += b"0\r\nServer-Timing: a\r\n\r\n"
        elif may_lack_length and server.has("no length", 0.7):
            self.closes = True
        else:
            self.add(f"Content-Length: {len(body)}" + f", {len(body)}" * server.has("two lengths"))
        if self.closes:
            self.add("Connection: close")

        if self.has_file and len(self.body) > 1 and body and self.breaks_off():
            body, self.closes = body[: server.random.randrange(len(self.body) // 2)], True
        hints = b"HTTP/1.1 103 Early Hints\r\nLink: </a>\r\n\r\n" * server.has("early hints")
        return b"\r\n".join([hints + b"HTTP/1.1 %d " % self.status, *self.headers, b"", body])

    def breaks_off(self) -> bool:
        return self.server.has("always breaks") or self.server.strikes_with("breaks off")


class Connection(StreamRequestHandler):
    server: Server

    def handle(self) -> None:
        with suppress(ConnectionError):
            while self.serve_request():
                pass

    def serve_request(self) -> bool:
        request = b""
        while (line := self.rfile.readline()).strip():
            request += line
        if not request:
            return False
        with self.server.lock:
            if self.server.strikes_with("resets"):
                self.request.setsockopt(
                    socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0)
                )
                return False
            answer = Answer(self.server, request)
            encoded = answer.encode()
            asked = re.findall(rb"bytes=\S+", request)
            self.server.log.append(f"{answer.method!r} {asked}: {encoded[:400]!r}")
        self.wfile.write(encoded)
        return not answer.closes
