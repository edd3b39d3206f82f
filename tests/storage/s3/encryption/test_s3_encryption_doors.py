"""Encrypted objects through other doors: forms, websites, Swift; and what the log is told."""

import hashlib
import io
import json
import tarfile
from pathlib import Path

import pytest

import atoll.log
from atoll.aws.regions import Region
from atoll.config import LogSettings
from atoll.failures import ForbiddenError
from atoll.log import Sink
from atoll.object_store import Reader
from storage.auth.static_users import StaticUsers
from storage.model.object import SEAL, STORED_SIZE
from storage.proxy.payloads.sealed import NoKeys
from storage.s3.configuration import Configurations
from storage.s3.encryption.by_default import EncryptionByDefault
from storage.s3.encryption.keyring import Keyring
from storage.s3.encryption.segments import PLAIN_SIZE_BYTES
from storage.services.iam import Iam
from storage.services.policy import check_policy
from storage.swift.app import SwiftApp
from storage.swift.settings import SwiftSettings
from tests.storage.s3.encryption.s3_encryption import (
    BUCKET,
    KEY_A,
    KMS,
    S3_MANAGED,
    base64,
    customer,
    of_source,
    pattern,
)
from tests.storage.s3.iam.iam_harness import iam_of, make_user, policy
from tests.storage.s3.objects.s3_objects import body_of
from tests.storage.s3.s3_harness import KMS_KEYS, S3, ApiError, Client
from tests.storage.swift.swift_harness import SECRET, USERS
from tests.storage.swift.swift_harness import Client as SwiftClient

OBJECT = {"Bucket": BUCKET, "Key": "key"}
BOUNDARY = "boundary"


@pytest.fixture
async def swift(s3: S3) -> SwiftClient:
    """The Swift API on the same store, asked by the same account."""
    users = StaticUsers(USERS, SECRET, s3.memory.world.clock)
    world, store = s3.memory.world, s3.memory.store
    keyring = Keyring([bytes(range(32))], KMS_KEYS)
    encryption = EncryptionByDefault(Configurations(store), keyring, world)
    app = SwiftApp(store, users, SwiftSettings(), world, encryption=encryption)
    grant = await users.authenticate("test:tester", "testing")
    assert grant is not None
    return SwiftClient(app, grant.token)


async def multipart(client: Client, key: str, parts: list[bytes], mode: dict[str, str]) -> None:
    place = {"Bucket": BUCKET, "Key": key}
    begun = await client.call("CreateMultipartUpload", **place, **mode)
    named = []
    keys = mode if "SSECustomerKey" in mode else {}
    for number, data in enumerate(parts, start=1):
        asked = {**place, "UploadId": begun["UploadId"], "PartNumber": number, "Body": data}
        put = await client.call("UploadPart", **asked, **keys)
        named.append({"PartNumber": number, "ETag": put["ETag"]})
    await client.call(
        "CompleteMultipartUpload",
        **place,
        UploadId=begun["UploadId"],
        MultipartUpload={"Parts": named},
    )


@pytest.mark.parametrize("mode", [S3_MANAGED, KMS], ids=["sse-s3", "sse-kms"])
async def test_swift_reads_what_the_store_has_keys_for(
    client: Client, swift: SwiftClient, mode: dict[str, str]
) -> None:
    data = pattern(2 * PLAIN_SIZE_BYTES)
    await client.call("PutObject", **OBJECT, Body=data, **mode)
    await multipart(client, "parts", [data, b"end"], mode)
    for key, whole in (("key", data), ("parts", data + b"end")):
        got = await swift.request("GET", f"/v1/AUTH_test/bucket/{key}")
        assert (got.status, got.body) == (200, whole)
        part = await swift.request(
            "GET", f"/v1/AUTH_test/bucket/{key}", {"range": "bytes=65530-65540"}
        )
        assert part.body == whole[65530:65541]
        copied = await swift.request(
            "COPY", f"/v1/AUTH_test/bucket/{key}", {"destination": "bucket/copy"}
        )
        assert copied.status == 201
        assert (await swift.request("GET", "/v1/AUTH_test/bucket/copy")).body == whole
    posted = await swift.request("POST", "/v1/AUTH_test/bucket/key", {"x-object-meta-a": "b"})
    assert posted.status == 202
    assert (await swift.request("GET", "/v1/AUTH_test/bucket/key")).body == data


async def encrypt_by_default(client: Client, **default: str) -> None:
    rules = [{"ApplyServerSideEncryptionByDefault": default}]
    await client.call(
        "PutBucketEncryption", Bucket=BUCKET, ServerSideEncryptionConfiguration={"Rules": rules}
    )


async def stored(s3: S3, key: str) -> bytes:
    """Return the bytes of an object as they lie on the disk."""
    container = await s3.memory.store.container("AUTH_test", BUCKET)
    assert container is not None
    found = await s3.memory.store.get_object(container, key)
    assert found is not None
    record = found[0]
    raw = {key: value for key, value in record.system.items() if key not in (SEAL, STORED_SIZE)}
    bare = record._replace(system=raw, size_bytes=record.stored_size_bytes)
    async with s3.memory.store.open(container, bare) as payload:
        return b"".join([bytes(piece) async for piece in payload.read(0, bare.size_bytes)])


DEFAULTS = [
    ({"SSEAlgorithm": "AES256"}, "AES256"),
    ({"SSEAlgorithm": "aws:kms", "KMSMasterKeyID": "testkey-1"}, "aws:kms"),
]


@pytest.mark.parametrize(("default", "method"), DEFAULTS, ids=["sse-s3", "sse-kms"])
async def test_swift_encrypts_what_the_bucket_wants_encrypted(
    s3: S3, client: Client, swift: SwiftClient, default: dict[str, str], method: str
) -> None:
    await encrypt_by_default(client, **default)
    for size in (0, 20, 2 * PLAIN_SIZE_BYTES + 5):
        data = pattern(size)
        etag = hashlib.md5(data, usedforsecurity=False).hexdigest()
        path = f"/v1/AUTH_test/bucket/o{size}"
        made = await swift.request("PUT", path, {"etag": etag, "x-object-meta-a": "b"}, data)
        assert (made.status, made["etag"]) == (201, etag)
        got = await swift.request("GET", path)
        assert (got.body, got["etag"], got["x-object-meta-a"]) == (data, etag, "b")
        assert got["content-length"] == str(size)
        if size:
            assert data[:16] not in await stored(s3, f"o{size}")
        head = await client.call("HeadObject", Bucket=BUCKET, Key=f"o{size}")
        assert (head["ServerSideEncryption"], head["ContentLength"]) == (method, size)
        assert head["ETag"] == f'"{etag}"'
        assert await body_of(client, BUCKET, f"o{size}") == data
    wrong = await swift.request("PUT", "/v1/AUTH_test/bucket/wrong", {"etag": "0" * 32}, b"x")
    assert wrong.status == 422
    listed = (await swift.request("GET", "/v1/AUTH_test/bucket", query="format=json")).json
    assert [one["bytes"] for one in listed] == [0, 2 * PLAIN_SIZE_BYTES + 5, 20]
    head = await swift.request("HEAD", "/v1/AUTH_test/bucket")
    assert head["x-container-bytes-used"] == str(2 * PLAIN_SIZE_BYTES + 25)


async def test_what_swift_joins_copies_and_unpacks_is_encrypted_too(
    s3: S3, client: Client, swift: SwiftClient
) -> None:
    await encrypt_by_default(client, SSEAlgorithm="AES256")
    bucket, first, second = "/v1/AUTH_test/bucket", pattern(PLAIN_SIZE_BYTES + 9), b"the end"
    for name, data in (("s/1", first), ("s/2", second)):
        assert (await swift.request("PUT", f"{bucket}/{name}", {}, data)).status == 201
    manifest = json.dumps([{"path": "/bucket/s/1"}, {"path": "/bucket/s/2"}]).encode()
    put = await swift.request(
        "PUT", f"{bucket}/static", {}, manifest, query="multipart-manifest=put"
    )
    assert put.status == 201
    dynamic = {"x-object-manifest": "bucket/s/"}
    assert (await swift.request("PUT", f"{bucket}/dynamic", dynamic, b"")).status == 201
    for name in ("static", "dynamic"):
        whole = await swift.request("GET", f"{bucket}/{name}")
        assert whole.body == first + second
        middle = f"bytes={len(first) - 3}-{len(first) + 2}"
        ranged = await swift.request("GET", f"{bucket}/{name}", {"range": middle})
        assert ranged.body == (first + second)[len(first) - 3 : len(first) + 3]
        copied = await swift.request(
            "COPY", f"{bucket}/{name}", {"destination": f"bucket/copy-{name}"}
        )
        assert copied.status == 201
        assert (await swift.request("GET", f"{bucket}/copy-{name}")).body == first + second
    inline = json.dumps([{"path": "/bucket/s/1"}, {"data": base64(b"in the clear")}]).encode()
    refused = await swift.request("PUT", f"{bucket}/i", {}, inline, query="multipart-manifest=put")
    assert refused.status == 409
    file = io.BytesIO()
    with tarfile.open(fileobj=file, mode="w") as tar:
        member = tarfile.TarInfo("unpacked")
        member.size = len(first)
        tar.addfile(member, io.BytesIO(first))
    unpacked = await swift.request("PUT", bucket, {}, file.getvalue(), query="extract-archive=tar")
    assert unpacked.status == 200
    for name in ("s/1", "unpacked", "copy-static", "copy-dynamic"):
        assert first[:16] not in await stored(s3, name)
    assert (await swift.request("GET", f"{bucket}/unpacked")).body == first


async def test_swift_stores_nothing_under_a_key_that_cannot_be_used(
    client: Client, swift: SwiftClient
) -> None:
    await encrypt_by_default(client, SSEAlgorithm="aws:kms", KMSMasterKeyID="disabled")
    assert (await swift.request("PUT", "/v1/AUTH_test/bucket/key", {}, b"x")).status == 403
    assert (await swift.request("GET", "/v1/AUTH_test/bucket/key")).status == 404


async def test_swift_never_gets_a_customers_object(client: Client, swift: SwiftClient) -> None:
    data = pattern(5000)
    await client.call("PutObject", **OBJECT, Body=data, **customer())
    await multipart(client, "parts", [data], customer())
    for key in ("key", "parts"):
        got = await swift.request("GET", f"/v1/AUTH_test/bucket/{key}")
        assert got.status == 403
        assert data[:16] not in got.body
        copied = await swift.request(
            "COPY", f"/v1/AUTH_test/bucket/{key}", {"destination": "bucket/copy"}
        )
        assert copied.status == 403
    assert (await swift.request("HEAD", "/v1/AUTH_test/bucket/key")).status == 200


async def test_a_store_without_keys_hands_out_nothing(s3: S3, client: Client) -> None:
    await client.call("PutObject", **OBJECT, Body=pattern(5000), **S3_MANAGED)
    store = s3.memory.store
    container = await store.container("AUTH_test", BUCKET)
    assert container is not None
    store.keys = NoKeys()
    with pytest.raises(ApiError):
        await client.call("GetObject", **OBJECT)


def form(**fields: str) -> bytes:
    parts = [
        f'--{BOUNDARY}\r\nContent-Disposition: form-data; name="{name}"\r\n\r\n{value}\r\n'
        for name, value in fields.items()
    ]
    file = 'Content-Disposition: form-data; name="file"; filename="x"\r\n\r\nfile data'
    return "".join([*parts, f"--{BOUNDARY}\r\n{file}\r\n--{BOUNDARY}--\r\n"]).encode()


@pytest.mark.parametrize("default", [False, True])
async def test_the_file_of_a_form(s3: S3, client: Client, default: bool) -> None:
    await client.call("PutBucketAcl", Bucket=BUCKET, ACL="public-read-write")
    fields = {"key": "key", "acl": "public-read"}
    if default:
        rules = [{"ApplyServerSideEncryptionByDefault": {"SSEAlgorithm": "AES256"}}]
        await client.call(
            "PutBucketEncryption",
            Bucket=BUCKET,
            ServerSideEncryptionConfiguration={"Rules": rules},
        )
    else:
        fields["x-amz-server-side-encryption"] = "AES256"
    headers = {"content-type": f"multipart/form-data; boundary={BOUNDARY}"}
    answer = await s3.anonymous.request("POST", "/bucket", headers=headers, body=form(**fields))
    assert answer.status == 204
    assert answer["x-amz-server-side-encryption"] == "AES256"
    head = await client.request("HEAD", "/bucket/key")
    assert head["x-amz-server-side-encryption"] == "AES256"
    assert head["content-length"] == "9"


async def test_the_file_of_a_form_with_a_customers_key(s3: S3, client: Client) -> None:
    await client.call("PutBucketAcl", Bucket=BUCKET, ACL="public-read-write")
    given = customer()
    name = "x-amz-server-side-encryption-customer-"
    fields = {
        "key": "key",
        f"{name}algorithm": "AES256",
        f"{name}key": given["SSECustomerKey"],
        f"{name}key-MD5": given["SSECustomerKeyMD5"],
    }
    headers = {"content-type": f"multipart/form-data; boundary={BOUNDARY}"}
    answer = await s3.anonymous.request("POST", "/bucket", headers=headers, body=form(**fields))
    assert answer.status == 204
    with pytest.raises(ApiError):
        await client.call("GetObject", **OBJECT)


async def test_no_key_is_ever_logged(s3: S3, client: Client, tmp_path: Path) -> None:
    file = (tmp_path / "log").open("wb")
    settings = LogSettings(level="debug", format="json")
    atoll.log.configure(settings, "test", s3.memory.world.clock, Sink(file.fileno()))
    try:
        for mode in (customer(), KMS, S3_MANAGED):
            await client.call("PutObject", **OBJECT, Body=pattern(5000), **mode)
            keys = mode if "SSECustomerKey" in mode else {}
            await client.call("GetObject", **OBJECT, **keys)
            if keys:
                await client.call(
                    "CopyObject", Bucket=BUCKET, Key="c", CopySource="bucket/key", **of_source()
                )
        device = next(iter(s3.memory.devices.values()))
        device.index.failed = True  # what fails inside of the server is logged with its causes
        for more in (customer(), KMS):
            with pytest.raises(ApiError):
                await client.call("PutObject", **OBJECT, Body=b"x", **more)
    finally:
        atoll.log.configure(LogSettings(), "", s3.memory.world.clock)
        file.close()
    text = (tmp_path / "log").read_text()
    assert "request failed" in text
    secrets = [KEY_A, *(key for one in KMS_KEYS.values() for key in one.versions.values())]
    for secret in secrets:
        for shown in (base64(secret), secret.hex(), secret.decode(), repr(secret)):
            assert shown not in text


@pytest.fixture(params=["symlink", "dynamic", "static"])
async def reference(request, client, swift):
    """Store the object "key", whose data is that of the encrypted object "secret"."""
    await client.call("PutObject", Bucket=BUCKET, Key="secret", Body=b"x", **KMS)
    target = f"{BUCKET}/secret"
    query, headers, body = {
        "symlink": ("", {"x-symlink-target": target}, b""),
        "dynamic": ("", {"x-object-manifest": target}, b""),
        "static": ("multipart-manifest=put", {}, json.dumps([{"path": f"/{target}"}]).encode()),
    }[request.param]
    path = f"/v1/AUTH_test/{BUCKET}/key"
    assert (await swift.request("PUT", path, headers, body, query=query)).status == 201


async def test_a_service_obeys_the_bucket_policy_of_links_and_segments(s3, client, reference):
    reader = Reader(project_id="test", user_id="tester", is_owner=True)
    await check_policy(s3.memory.store, reader, BUCKET, ["key"])
    denial = policy("Deny", "s3:GetObject", f"arn:aws:s3:::{BUCKET}/secret", Principal="*")
    await client.call("PutBucketPolicy", Bucket=BUCKET, Policy=denial)
    with pytest.raises(ForbiddenError, match="denies reading"):
        await check_policy(s3.memory.store, reader, BUCKET, ["key"])


async def test_a_denial_of_kms_covers_links_and_segments(s3, client, reference):
    store = s3.memory.store
    iam = Iam(store, {}, s3.keys, bytes(range(32)), Region(), s3.memory.world)

    async def user_without(key):
        denial = policy("Deny", "kms:Decrypt", f"arn:aws:kms:*:*:key/{key}")
        user = await make_user(iam_of(client), key, policy("Allow", "s3:*"), denial)
        principal = (await iam.find_signatory(user.access_key, "", {"headers": ()})).principal
        return user, Reader(project_id="test", user_id="", is_owner=False, principal=principal)

    user, reader = await user_without("testkey-2")
    await user.call("GetObject", **OBJECT)
    await check_policy(store, reader, BUCKET, ["key"])
    user, reader = await user_without("testkey-1")
    with pytest.raises(ApiError, match="kms:Decrypt"):
        await user.call("GetObject", **OBJECT)
    with pytest.raises(ApiError, match="kms:Decrypt"):
        await user.call("CopyObject", Bucket=BUCKET, Key="copy", CopySource=f"{BUCKET}/key")
    with pytest.raises(ForbiddenError, match="kms:Decrypt"):
        await check_policy(store, reader, BUCKET, ["key"])
