"""Imitates Vault's transit engine and token calls, with the answers of Vault 2.0.1."""

import json
import threading
from contextlib import contextmanager
from http.server import BaseHTTPRequestHandler, HTTPServer

DAY_S = 86_400
PERIODIC = {"orphan": True, "period": 30 * DAY_S, "explicit_max_ttl": 0, "ttl": 30 * DAY_S}


class Handler(BaseHTTPRequestHandler):
    def do_POST(self):
        fields = json.loads(self.rfile.read(int(self.headers["Content-Length"] or 0)) or "{}")
        token = self.server.tokens.get(self.headers["X-Vault-Token"])
        action = self.path.removesuffix("/atoll").rpartition("/")[2]
        status, answer = 200, {"data": token}
        if token is None or action in self.server.refused:
            status, answer = 403, {"errors": ["permission denied"]}
        elif action == "renew-self":
            answer = {"auth": {"lease_duration": token["ttl"]}, "data": None}
        elif action == "decrypt":
            answer = {"data": {"plaintext": fields["ciphertext"].removeprefix("vault:v1:")}}
        body = json.dumps(answer).encode()
        self.send_response(status)
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)

    do_GET = do_POST  # noqa: N815

    def log_message(self, *_):
        pass


@contextmanager
def transit_server():
    """Yield a server. Tests change its `tokens`, and the actions that are `refused`."""
    with HTTPServer(("127.0.0.1", 0), Handler) as server:
        server.url = f"http://127.0.0.1:{server.server_port}"
        server.tokens, server.refused = {"good": PERIODIC}, set()
        thread = threading.Thread(target=server.serve_forever, args=(0.01,))
        thread.start()
        try:
            yield server
        finally:
            server.shutdown()
            thread.join()
