"""Calls of MinIO's admin API, to a store in memory."""

import json
from contextlib import asynccontextmanager
from functools import partial
from random import Random

from storage.minio import encryption
from storage.minio.app import MinioApp
from tests.storage.s3.iam.iam_harness import policy
from tests.storage.s3.s3_harness import Client, s3_api

encrypt = partial(encryption.encrypt, suite=encryption.PBKDF2_AES)  # the fast one
ENCRYPTED = ("add-user", "add-service-account", "update-service-account", "idp/")
SECRET = "a long secret"
READ = json.loads(policy("Allow", ["s3:GetObject", "s3:ListBucket"], "arn:aws:s3:::photos/*"))


@asynccontextmanager
async def minio_api(monkeypatch, settings=None, cluster=None, read_only=None):
    monkeypatch.setattr("storage.minio.admin.encrypt", encrypt)
    monkeypatch.setattr("tests.storage.s3.s3_harness._check", lambda *_, **__: None)  # JSON errors
    async with s3_api(settings, read_only) as api:
        api.minio, api.plain = MinioApp(api.app, api.iam, api.keys, cluster, "AUTH_test"), api.app
        await api.clients["test:tester"].call("CreateBucket", Bucket="photos")
        yield api


async def admin(client, line, body=None, status=200, headers=None):
    method, target = line.split()
    name, _, query = target.partition("?")
    data = body if isinstance(body, bytes) else json.dumps(body).encode() if body else b""
    if data and name.startswith(ENCRYPTED):
        data = encrypt(data, client.secret, Random(0))
    s3 = client._s3
    s3.app = s3.minio
    answer = await client.request(method, f"/minio/admin/v3/{name}", query, headers, data)
    s3.app = s3.plain
    assert answer.status == status, answer.body
    return answer.body


async def add_user(root, name, *policies):
    await admin(root, f"PUT add-user?accessKey={name}", {"secretKey": SECRET})
    if policies:
        await admin(root, "POST idp/builtin/policy/attach", {"user": name, "policies": policies})
    return Client(root._s3, name, SECRET)


async def add_key(root, name, /, **fields):
    await admin(root, "PUT add-service-account", {"accessKey": name, "secretKey": SECRET, **fields})
    return Client(root._s3, name, SECRET)


async def rights(client):
    """Return the statuses of a listing and an upload."""
    listing = await client.request("GET", "/photos")
    return listing.status, (await client.request("PUT", "/photos/key")).status


async def read(client, line):
    """Return the decrypted result of a call."""
    return json.loads(encryption.decrypt(await admin(client, line), client.secret))
