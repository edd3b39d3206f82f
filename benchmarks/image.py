"""Image transfers against the Swift API, token latency during uploads, and time to clone."""

from __future__ import annotations

import http.client
import json
import os
import statistics
import tempfile
import time
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, contextmanager
from functools import partial
from pathlib import Path
from typing import Any

from benchmarks.cloud import Cloud
from benchmarks.load import HOST, RefusedRequestError, free_port
from benchmarks.report import Row, compare, ratio_row, row, value_row

MIB = 2**20
UPLOADS = 10
DEADLINE_S = 600


class User:
    """The administrator of a cloud.

    Args:
        cloud: a running one.
        noise: a file of 16 MiB, which is sent again and again.
    """

    def __init__(self, cloud: Cloud, port: int, noise: Path) -> None:
        self._told, self._port, self._noise, self._token = cloud.credentials, port, noise, ""
        self._token = self.log_in("password")

    def log_in(self, method: str) -> str:
        """Return a new token, for the password or for a token."""
        told, domain = self._told, {"id": "default"}
        user = {"name": told["OS_USERNAME"], "password": told["OS_PASSWORD"], "domain": domain}
        proof = {"user": user} if method == "password" else {"id": self._token}
        scope = {"project": {"name": told["OS_PROJECT_NAME"], "domain": domain}}
        auth = {"identity": {"methods": [method], method: proof}, "scope": scope}
        answer = self.ask("POST", "/v3/auth/tokens", {"auth": auth})
        self._volumes = f"/volume/v3/{answer['token']['project']['id']}/volumes"
        return str(answer["x-subject-token"])

    def ask(self, method: str, path: str, body: object = None) -> Any:
        """Return the headers and the JSON of an answer, in one."""
        with closing(http.client.HTTPConnection(HOST, self._port, DEADLINE_S)) as connection:
            data = body and json.dumps(body).encode()
            connection.request(method, path, data, {"X-Auth-Token": self._token})
            answer = _answer(connection)
            return dict(answer.headers) | json.loads(answer.read() or "{}")

    def transfer(self, method: str, size_mib: int, path: str, swift: Cloud | None = None) -> float:
        """Upload or download; return MiB a second."""
        headers = dict(swift.worker.headers) if swift else {"X-Auth-Token": self._token}
        size_bytes = size_mib * MIB if method == "PUT" else 0
        headers |= {"Content-Type": "application/octet-stream", "Content-Length": str(size_bytes)}
        connection = http.client.HTTPConnection(
            HOST, swift.port if swift else self._port, DEADLINE_S
        )
        with closing(connection), self._noise.open("rb") as file:
            begin_s = time.monotonic()
            connection.request(method, path, headers=headers)
            while size_bytes:
                file.seek(0)
                size_bytes -= connection.sock.sendfile(file)
            answer, buffer = _answer(connection), bytearray(MIB)
            while answer.readinto(buffer):
                pass
            return size_mib / (time.monotonic() - begin_s)

    def new_image(self) -> str:
        """Return the path of a new image's bytes."""
        return "/image" + self.ask("POST", "/image/v2/images", {"name": "bench"})["file"]

    def delete(self, *images: str) -> None:
        """Free the room of some images."""
        for image in images:
            self.ask("DELETE", image.removesuffix("/file"))

    def clone(self, image: str) -> None:
        """Make a volume of an image, and wait until it can be used."""
        told = {"volume": {"size": 2, "imageRef": image.split("/")[-2]}}
        volume = self.ask("POST", self._volumes, told)["volume"]
        begin_s = time.monotonic()
        while volume["status"] != "available":
            waited_s = time.monotonic() - begin_s
            if volume["status"] == "error" or waited_s > DEADLINE_S:
                raise RefusedRequestError(f"the volume is {volume['status']}")
            time.sleep(max(0.005, waited_s / 50))
            volume = self.ask("GET", f"{self._volumes}/{volume['id']}")["volume"]


def run(quick: bool) -> list[Row]:
    """Measure everything; if quick, with an eighth of the bytes."""
    size_mib = 128 if quick else 1024
    with _cloud("--set", "image.hash_algorithm=sha256") as (user, cloud):
        rows = _transfers(user, cloud, size_mib, PUT="upload, with SHA-256 for SHA-512,")
    with _cloud() as (user, cloud):
        rows = [*_transfers(user, cloud, size_mib, PUT="upload", GET="download"), *rows]
        return [*rows, *_tokens(user, size_mib), *_clones(user, 2 * size_mib)]


@contextmanager
def _cloud(*flags: str) -> Iterator[tuple[User, Cloud]]:
    port = free_port()
    flags += ("--services", "identity,image,volume", "--set", f"control.listen={HOST}:{port}")
    with tempfile.TemporaryDirectory() as scratch:
        cloud = Cloud(Path(scratch, "data"), ("--workers", "1", "--devices", "1", *flags))
        (noise := Path(scratch, "noise")).write_bytes(os.urandom(16 * MIB))
        try:
            cloud.start()
            yield User(cloud, port, noise), cloud
        finally:
            cloud.stop()


def _transfers(user: User, cloud: Cloud, size_mib: int, **names: str) -> list[Row]:
    container, images = cloud.create("bench"), [user.new_image() for _ in range(2)]

    def measure(name: str, method: str) -> Row:
        transfer, paths = partial(user.transfer, method, size_mib), iter(images)
        objects = (f"{container}{number}" for number in range(len(images) + 1))  # each read once
        turns = compare(
            len(images), lambda: transfer(next(paths)), lambda: transfer(next(objects), cloud)
        )
        return ratio_row(f"{name} of {size_mib} MiB, MiB/s, against Swift", turns, at_least=0.8)

    rows = [measure(name, method) for method, name in names.items()]
    user.delete(*images)
    return rows


def _clones(user: User, size_mib: int) -> list[Row]:
    user.transfer("PUT", size_mib, image := user.new_image())
    first_ms, *later_ms = (_time_ms(user.clone, image) for _ in range(10))
    return [
        value_row(f"first clone of a raw image of {size_mib} MiB, ms", first_ms, at_most=1000),
        value_row("a later clone, ms", statistics.median(later_ms), at_most=50),
    ]


def _tokens(user: User, size_mib: int) -> list[Row]:
    times_ms: dict[str, list[float]] = {"password": [], "token": []}
    idle_ms = {method: _time_ms(user.log_in, method) for method in times_ms}
    with ThreadPoolExecutor(UPLOADS) as pool:
        upload = partial(pool.submit, user.transfer, "PUT", size_mib)
        uploads = [upload(user.new_image()) for _ in range(UPLOADS)]
        while not all(one.done() for one in uploads):
            for method, times in times_ms.items():
                times.append(_time_ms(user.log_in, method))
            time.sleep(0.25)
        for one in uploads:
            one.result()
    rows = []
    for method, times in times_ms.items():
        name = f"token for a {method} beside {UPLOADS} uploads, ms, 95th percentile, against idle"
        slow_ms = sorted(times)[len(times) * 95 // 100]
        rows.append(row(name, slow_ms, idle_ms[method], target="<= 100", ok=slow_ms <= 100))
    return rows


def _time_ms(work: Callable[[str], object], argument: str) -> float:
    begin_s = time.monotonic()
    work(argument)
    return 1000 * (time.monotonic() - begin_s)


def _answer(connection: http.client.HTTPConnection) -> http.client.HTTPResponse:
    answer = connection.getresponse()
    if answer.status >= 300:
        raise RefusedRequestError(f"{answer.status}: {answer.read()[:200]!r}")
    return answer
