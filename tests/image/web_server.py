"""A web server of the test's own, on loopback, with the faults of real ones."""

import threading
import zlib
from contextlib import suppress
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from typing import Self


class WebServer(ThreadingHTTPServer):
    """Serves `files`; one that is text is a redirect.

    Attributes:
        tokens: path → the token that it was last asked with.
        cuts: how many answers end after half their body.
        has_ranges: whether it obeys Range.
        is_open: while it is not set, bodies wait.
        rules: the settings that allow this server, and no other.
    """

    def __init__(self) -> None:
        super().__init__(("127.0.0.1", 0), _Handler)
        self.files: dict[str, bytes | str] = {}
        self.asked: list[str] = []
        self.tokens: dict[str, str | None] = {}
        self.cuts = 0
        self.has_ranges = True
        self.is_open = threading.Event()
        self.is_open.set()
        self.url = f"http://127.0.0.1:{self.server_port}"
        self.rules = {
            "web_hosts_allowed": ["127.0.0.1"],
            "web_networks_allowed": ["127.0.0.1/32"],
            "web_ports_allowed": [self.server_port],
        }

    def put(self, name: str, content: bytes | str) -> str:
        self.files[f"/{name}"] = content
        return f"{self.url}/{name}"

    def __enter__(self) -> Self:
        threading.Thread(target=self.serve_forever, args=(0.05,), daemon=True).start()
        return self

    def __exit__(self, *_: object) -> None:
        self.is_open.set()
        self.shutdown()
        self.server_close()


class _Handler(BaseHTTPRequestHandler):
    server: WebServer

    def do_GET(self) -> None:
        server, body, status, headers = self.server, b"", 404, {}
        server.asked.append(self.path)
        server.tokens[self.path] = self.headers["X-Auth-Token"]
        found = server.files.get(self.path)
        if isinstance(found, str):
            status, headers = 302, {"Location": found}
        elif found is not None:
            status, body, headers = 200, found, {"ETag": str(zlib.crc32(found))}
            if server.has_ranges and "Range" in self.headers:
                first, last = self.headers["Range"].removeprefix("bytes=").split("-")
                last = last or str(len(found) - 1)
                status, body = 206, found[int(first) : int(last) + 1]
                headers["Content-Range"] = f"bytes {first}-{last}/{len(found)}"
        self.send_response(status)
        for name, value in {**headers, "Content-Length": str(len(body))}.items():
            self.send_header(name, value)
        if body and server.cuts:
            server.cuts, body = server.cuts - 1, body[: len(body) // 2]
        with suppress(OSError):
            self.end_headers()
            server.is_open.wait()
            self.wfile.write(body)

    def log_message(self, *_: object) -> None:
        pass
