"""A real cloud with identity and images, and a user who reaches it through sockets."""

import json
import os
import re
import socket
import subprocess
import threading
from collections import Counter
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from functools import cached_property
from pathlib import Path
from socketserver import BaseRequestHandler, ThreadingTCPServer
from typing import Any
from urllib.parse import urlsplit

import requests

from benchmarks.load import free_port
from tests.cloud.running_cloud import RunningCloud

CLIENTS = Path(__file__).parents[2] / ".venv-clients"
PATIENCE_S = 600


class ImageCloud(RunningCloud):
    """The cloud, as its administrator uses it."""

    authority: str | None = None

    @property
    def api(self) -> str:
        return urlsplit(self.credentials()["OS_AUTH_URL"])._replace(path="/image").geturl()

    @cached_property
    def token(self) -> str:
        told, domain = self.credentials(), {"id": "default"}
        user = {"name": told["OS_USERNAME"], "password": told["OS_PASSWORD"], "domain": domain}
        auth = {
            "identity": {"methods": ["password"], "password": {"user": user}},
            "scope": {"project": {"name": told["OS_PROJECT_NAME"], "domain": domain}},
        }
        url = f"{told['OS_AUTH_URL']}/auth/tokens"
        answer = requests.post(url, json={"auth": auth}, verify=self.authority, timeout=PATIENCE_S)
        return answer.headers["x-subject-token"]

    def ask(self, method: str, path: str, **more: Any) -> requests.Response:
        headers = {"X-Auth-Token": self.token, "Content-Type": "application/octet-stream"}
        more |= {"headers": headers | more.get("headers", {}), "verify": self.authority}
        return requests.request(method, self.api + path, timeout=PATIENCE_S, **more)

    def create(self, **attributes: object) -> Any:
        return self.ask("POST", "/v2/images", json=attributes).json()

    def show(self, image: Any) -> Any:
        return self.ask("GET", image["self"]).json()

    def run(self, *words: object, status: int = 0, **variables: str) -> str:
        """Return what a program prints that has the cloud's credentials."""
        ends = os.openpty()  # `openstack` takes any input but a terminal for an image
        done = subprocess.run(
            list(map(str, words)),
            env={**os.environ, **self.credentials(), **variables},
            stdin=ends[1],
            capture_output=True,
            text=True,
            timeout=PATIENCE_S,
            check=False,
        )
        for end in ends:
            os.close(end)
        assert done.returncode == status, (words, done.stdout[-20_000:], done.stderr)
        return (done.stderr if status else done.stdout).strip()

    def image(self, *words: object, **more: Any) -> str:
        return self.run(*self.program, "image", *words, **more)


@contextmanager
def image_cloud(
    data: Path, *settings: str, services: str = "image", **of_images: object
) -> Iterator[ImageCloud]:
    settings += (f"control.listen=127.0.0.1:{free_port()}", "identity.password_cost_log2=4")
    settings += tuple(f"image.{name}={json.dumps(value)}" for name, value in of_images.items())
    cloud = ImageCloud(data)
    try:
        flags = (word for setting in settings for word in ("--set", setting))
        cloud.start("--services", f"identity,{services}", "--workers", "1", *flags)
        yield cloud
    finally:
        cloud.end()
    assert cloud.surprises() == []


@contextmanager
def bad_line(cloud: ImageCloud, cut: set[int]) -> Iterator[tuple[str, Counter[int]]]:
    """Yield the API's URL through a line that is cut once in some parts, and the parts sent."""
    sent: Counter[int] = Counter()
    address = ("127.0.0.1", urlsplit(cloud.api).port)

    def pour(source: socket.socket, target: socket.socket, size_bytes: int = 2**62) -> None:
        with suppress(OSError):
            while size_bytes > 0 and (data := source.recv(2**20)):
                target.sendall(data)
                size_bytes -= len(data)
        with suppress(OSError):
            target.shutdown(socket.SHUT_RDWR)

    class Line(BaseRequestHandler):
        def handle(self) -> None:
            match = re.search(rb"/parts/(\d+)", self.request.recv(200, socket.MSG_PEEK))
            sent.update(numbers := [int(match[1])] if match else [])
            is_cut = any(number in cut and sent[number] == 1 for number in numbers)
            with socket.create_connection(address) as server:
                back = threading.Thread(target=pour, args=(server, self.request))
                back.start()
                pour(self.request, server, 2**21 if is_cut else 2**62)
                back.join()

    with ThreadingTCPServer(("127.0.0.1", 0), Line) as line:
        threading.Thread(target=line.serve_forever, args=(0.05,)).start()
        try:
            yield f"http://127.0.0.1:{line.server_address[1]}/image", sent
        finally:
            line.shutdown()
