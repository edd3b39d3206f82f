"""The operations that are timed. Each returns its latency in seconds."""

from __future__ import annotations

import hashlib
import random
import socket
import time
from collections.abc import Callable
from contextlib import ExitStack, closing
from functools import partial
from http.client import HTTPResponse
from itertools import count

from atoll.world import real_world
from benchmarks import nbd_client
from benchmarks.cloud import Cloud
from benchmarks.load import HOST, KIB, MIB, RefusedRequestError
from benchmarks.peers.stores import once_ready
from benchmarks.s3.wire import DEADLINE_S
from benchmarks.signing import Signer
from benchmarks.volume import Rig
from storage.volume.client import VolumeClient
from storage.volume.nbd.wire import Command

Operations = dict[str, Callable[[], float]]
BUCKETS = [f"/bucket{number}" for number in range(8)]
"""Several, so that the impaired node has some of their listings."""
SMALL_BYTES, LARGE_BYTES, VOLUME_BYTES = 4 * KIB, 2 * MIB, 128 * MIB
STORED = {SMALL_BYTES: 20, LARGE_BYTES: 4}
"""How many objects of each size a bucket has for reading."""


def object_operations(signer: Signer) -> dict[str, Operations]:
    """Fill a store, and return its operations by load."""
    send, serials = partial(_send, signer), count()
    for bucket in BUCKETS:
        once_ready(partial(send, "PUT", bucket))
        for size_bytes, objects in STORED.items():
            for number in range(objects):
                once_ready(partial(send, "PUT", f"{bucket}/old-{size_bytes}-{number}", size_bytes))

    def get(size_bytes: int) -> float:
        number = random.randrange(STORED[size_bytes])
        return send("GET", f"{random.choice(BUCKETS)}/old-{size_bytes}-{number}")

    def put(size_bytes: int) -> float:
        return send("PUT", f"{random.choice(BUCKETS)}/put-{next(serials)}", size_bytes)

    return {
        "small": {
            "GET 4 KiB": partial(get, SMALL_BYTES),
            "PUT 4 KiB": partial(put, SMALL_BYTES),
            "LIST": lambda: send("GET", f"{random.choice(BUCKETS)}?list-type=2&prefix=old"),
        },
        "large": {"GET 2 MiB": partial(get, LARGE_BYTES), "PUT 2 MiB": partial(put, LARGE_BYTES)},
    }


def _send(signer: Signer, method: str, path: str, size_bytes: int = 0) -> float:
    body = random.randbytes(size_bytes)  # Garage stores equal blocks only once
    sha256 = hashlib.sha256(body).hexdigest()
    request = signer.head(method, path, size_bytes=size_bytes, sha256=sha256) + body
    with socket.create_connection((HOST, signer.port), DEADLINE_S) as sock:
        began_s = time.monotonic()
        sock.sendall(request)
        with closing(HTTPResponse(sock)) as response:
            response.begin()
            # Otherwise Garage's body could wait 40 ms for the acknowledgement of its headers.
            sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_QUICKACK, 1)
            content = response.read()
        if response.status != 200:
            raise RefusedRequestError(f"{method} {path}: {response.status} {content[:300]!r}")
        return time.monotonic() - began_s


def volume_operations(cloud: Cloud, stack: ExitStack) -> Operations:
    """Fill a volume, and return its operations. Its data is in objects, and so on all nodes."""
    rig = Rig(cloud, VolumeClient(real_world().network, cloud.data))
    with nbd_client.connected(rig.attach("bench", VOLUME_BYTES)) as sock:
        data = random.randbytes(MIB)
        for offset in range(0, VOLUME_BYTES, MIB):
            nbd_client.timed(sock, Command.WRITE, offset, data)
    sock = stack.enter_context(nbd_client.connected(rig.close_segments("bench")))

    def read() -> float:
        return nbd_client.timed(sock, Command.READ, random.randrange(0, VOLUME_BYTES, SMALL_BYTES))

    def flush() -> float:
        write_s = nbd_client.timed(sock, Command.WRITE, 0, nbd_client.BLOCK)
        return write_s + nbd_client.timed(sock, Command.FLUSH)

    return {"volume read": read, "volume flush": flush}
