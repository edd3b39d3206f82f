"""Uploads to a real node, alone and in crowds, in each size that has its own way of hashing."""

import hashlib
import random
import socket
from contextlib import ExitStack
from http.client import HTTPResponse

import pytest

from benchmarks.signing import Signer
from tests.native_reads.store import running_store

SIZES = (16_384, 40_001, 65_536, 300_000, 600_001, 2**20, 5 * 2**20 + 7)


@pytest.mark.slow
def test_each_upload_gets_its_own_hashes_and_bytes(tmp_path):
    rng, bodies = random.Random(1), {}
    with running_store(tmp_path, "one node") as store, ExitStack() as stack:
        store.s3.create_bucket(Bucket="bucket")
        signer = Signer(store.key.access_key, store.key.secret_key, store.cloud.port)
        address = store.cloud.host, store.cloud.port
        clients = [stack.enter_context(socket.create_connection(address, 60)) for _ in range(12)]

        def upload(sizes):
            """Send all requests before reading a response. Every fifth has a wrong signed hash."""
            sent = []
            for client, size in zip(clients, sizes, strict=False):
                name, body, is_wrong = str(len(bodies)), rng.randbytes(size), len(bodies) % 5 == 4
                sha256 = hashlib.sha256(body[is_wrong:]).hexdigest()
                head = signer.head("PUT", f"/bucket/{name}", size_bytes=size, sha256=sha256)
                bodies[name] = None if is_wrong else body
                sent.append((client, head + body, bodies[name]))
            for client, request, _ in sent:
                client.sendall(request)
            for client, _, body in sent:
                with HTTPResponse(client) as response:
                    response.begin()
                    text = response.read()
                if body is None:
                    assert b"XAmzContentSHA256Mismatch" in text
                else:
                    md5 = hashlib.md5(body, usedforsecurity=False).hexdigest()
                    assert response.headers["ETag"] == f'"{md5}"', text

        for size in SIZES * 3:
            upload([size])
        for sizes in (SIZES[:3], SIZES[:3], SIZES[3:6], SIZES):
            upload(rng.choices(sizes, k=len(clients)))
        names = [one["Key"] for one in store.s3.list_objects_v2(Bucket="bucket")["Contents"]]
        assert names == sorted(name for name, body in bodies.items() if body)
        for name in names:
            assert store.s3.get_object(Bucket="bucket", Key=name)["Body"].read() == bodies[name]
