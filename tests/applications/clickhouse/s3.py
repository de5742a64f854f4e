"""A read-only S3 bucket on loopback: ListObjectsV2, HEAD and GET with path-style URLs and no authentication."""

import hashlib
import re
import threading
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from urllib.parse import parse_qsl, unquote, urlsplit
from xml.sax.saxutils import escape

from harness.launcher import Scope
from harness.ports import HOST


def etag(data: bytes) -> str:
    return f'"{hashlib.sha256(data).hexdigest()[:32]}"'


class Bucket(ThreadingHTTPServer):
    """Serves `objects` under `url` until the scope ends."""

    def __init__(self, scope: Scope) -> None:
        super().__init__((HOST, 0), Handler)
        self.objects: dict[str, bytes] = {}
        self.url = f"http://{HOST}:{self.server_port}/bucket"
        threading.Thread(target=self.serve_forever, daemon=True).start()
        scope.callback(self.server_close)
        scope.callback(self.shutdown)

    def listing(self, prefix: str, after: str) -> bytes:
        """Always a single page."""
        entries = [
            f"<Contents><Key>{escape(key)}</Key><Size>{len(data)}</Size><ETag>{etag(data)}</ETag>"
            "<LastModified>2020-01-01T00:00:00.000Z</LastModified></Contents>"
            for key, data in sorted(self.objects.copy().items())
            if key.startswith(prefix) and key > after
        ]
        return f"<ListBucketResult><IsTruncated>false</IsTruncated>{''.join(entries)}</ListBucketResult>".encode()


class Handler(BaseHTTPRequestHandler):
    server: Bucket

    def do_GET(self) -> None:
        url = urlsplit(self.path)
        query, data = dict(parse_qsl(url.query)), self.server.objects.get(unquote(url.path).removeprefix("/bucket/"))
        if "list-type" in query:
            self.respond(200, self.server.listing(query.get("prefix", ""), query.get("start-after", "")), {})
        elif data is None:
            self.respond(404, b"<Error><Code>NoSuchKey</Code></Error>", {})
        elif span := re.fullmatch(r"bytes=(\d+)-(\d*)", self.headers.get("Range", "")):
            first, last = int(span[1]), min(int(span[2] or len(data)), len(data) - 1)
            headers = {"ETag": etag(data), "Content-Range": f"bytes {first}-{last}/{len(data)}"}
            self.respond(206, data[first : last + 1], headers)
        else:
            self.respond(200, data, {"ETag": etag(data)})

    do_HEAD = do_GET

    def respond(self, status: int, body: bytes, headers: dict[str, str]) -> None:
        self.send_response(status)
        for name, value in {"Content-Length": str(len(body)), **headers}.items():
            self.send_header(name, value)
        self.end_headers()
        if self.command == "GET":
            self.wfile.write(body)

    def log_message(self, format: str, *args: object) -> None:
        """Keeps requests out of the test output."""
