"""Every consumer of objects. Each function returns the bytes that it got for `KEY`."""

import json
import re
from base64 import b64encode
from hashlib import md5
from io import BytesIO
from types import SimpleNamespace
from unittest.mock import patch
from zipfile import ZipFile
from zlib import crc32

from atoll.failures import ForbiddenError
from atoll.web import HttpError
from dashboard.pages.objects.archives import _archive
from dashboard.store.swift import Account
from image.stores import object_store
from storage.model.listing import Query
from storage.model.object import NULL_VERSION
from storage.placement.epochs import Epochs
from storage.proxy.multipart.multipart import Multipart, MultipartSettings
from storage.s3.events.task import TaskDeclinedError
from storage.s3.lifecycle.transitions import TransitionWorker
from storage.s3.lifecycle.worker import Lifecycle
from storage.s3.replication.parts import PartLimits
from storage.s3.replication.replicator import Replicator
from storage.services.account import StoredAccount
from storage.settings import StorageSettings
from storage.swift.sync.sending import Synchronizer
from tests.storage.proxy.content.stage import ACCOUNT, BUCKET, KEY, SEGMENTS, ok
from tests.storage.s3.lifecycle.lifecycle_steps import pass_days
from tests.storage.s3.objects.s3_objects import body_of
from tests.storage.s3.replication.replication_steps import SETTINGS, THERE
from tests.storage.swift.swift_harness import Client


class RefusedError(Exception):
    """A consumer failed visibly."""


def _body(answer):
    if answer.status in (400, 403):
        raise RefusedError(answer.status)
    return ok(answer).body


def _ranges(size):
    return f"bytes=0-{size // 2 - 1}", f"bytes={size // 2}-{size - 1}"


async def _s3(stage, operation, **parameters):
    return await stage.bucket.call(operation, KEY, **stage.customer_key, **parameters)


def _copy_source(stage):
    key = {f"CopySource{name}": value for name, value in stage.customer_key.items()}
    return {"CopySource": f"{BUCKET}/{KEY}", **key}


async def allow_everybody(stage, bucket, actions=("s3:GetObject", "s3:ListBucket"), keys="*"):
    resources = [f"arn:aws:s3:::{bucket}", f"arn:aws:s3:::{bucket}/{keys}"]
    statement = {"Effect": "Allow", "Principal": "*", "Action": actions, "Resource": resources}
    policy = json.dumps({"Version": "2012-10-17", "Statement": [statement]})
    await stage.s3.call("DeletePublicAccessBlock", Bucket=bucket)
    await stage.s3.call("PutBucketPolicy", Bucket=bucket, Policy=policy)


async def s3_get(stage):
    """Verifies checksums and ETags, as SDKs and rclone do."""
    response = await _s3(stage, "GetObject", ChecksumMode="ENABLED")
    data = response["Body"].read()
    is_opaque = stage.customer_key or response.get("ServerSideEncryption") == "aws:kms"
    if re.fullmatch(r'"\w{32}"', response["ETag"]) and not is_opaque:
        assert response["ETag"] == f'"{md5(data, usedforsecurity=False).hexdigest()}"'
    assert response.get("ChecksumCRC32") in (None, b64encode(crc32(data).to_bytes(4)).decode())
    return data


async def _s3_ranges(stage, size, etag):
    parts = [await _s3(stage, "GetObject", Range=span, IfMatch=etag) for span in _ranges(size)]
    return b"".join(part["Body"].read() for part in parts)


async def s3_ranges_by_head(stage):
    head = await _s3(stage, "HeadObject")
    return await _s3_ranges(stage, head["ContentLength"], head["ETag"])


async def s3_ranges_by_attributes(stage):
    names = ["ETag", "ObjectSize", "ObjectParts"]
    attributes = await _s3(stage, "GetObjectAttributes", ObjectAttributes=names)
    return await _s3_ranges(stage, attributes["ObjectSize"], attributes["ETag"])


async def s3_ranges_by_listing(stage):
    """Downloads as `aws s3 sync` does."""
    entries = [
        *(await stage.bucket.call("ListObjects"))["Contents"],
        *(await stage.bucket.call("ListObjectsV2"))["Contents"],
        *(await stage.bucket.call("ListObjectVersions"))["Versions"],
    ]
    ((size, etag),) = {(entry["Size"], entry["ETag"]) for entry in entries}
    assert (size, etag) == (len(stage.data), (await _s3(stage, "HeadObject"))["ETag"])
    return await _s3_ranges(stage, size, etag)


async def s3_parts(stage):
    count = (await _s3(stage, "HeadObject", PartNumber=1)).get("PartsCount", 1)
    parts = [await _s3(stage, "GetObject", PartNumber=index + 1) for index in range(count)]
    return b"".join(part["Body"].read() for part in parts)


async def s3_copy(stage):
    await stage.s3.call("CopyObject", Bucket="copies", Key="copy", **_copy_source(stage))
    return await body_of(stage.s3, "copies", "copy")


async def s3_part_copy(stage):
    upload = {"Bucket": "copies", "Key": "parts"}
    upload["UploadId"] = (await stage.s3.call("CreateMultipartUpload", **upload))["UploadId"]
    part = await stage.s3.call("UploadPartCopy", PartNumber=1, **upload, **_copy_source(stage))
    parts = [{"PartNumber": 1, "ETag": part["CopyPartResult"]["ETag"]}]
    await stage.s3.call("CompleteMultipartUpload", MultipartUpload={"Parts": parts}, **upload)
    return await body_of(stage.s3, "copies", "parts")


async def s3_website(stage):
    for bucket in (BUCKET, SEGMENTS):
        await allow_everybody(stage, bucket)
    website = {"IndexDocument": {"Suffix": KEY}, "ErrorDocument": {"Key": KEY}}
    await stage.bucket.call("PutBucketWebsite", WebsiteConfiguration=website)
    index, error = [
        await stage.api.anonymous.request("GET", path, host=f"{BUCKET}.s3-website.localhost")
        for path in ("/", "/missing")
    ]
    assert error.status == 404
    assert _body(index) == error.body
    return index.body


async def swift_get(stage):
    return _body(await stage.swift("GET", BUCKET, KEY))


async def swift_ranges(stage):
    spans = _ranges(int((await stage.swift("HEAD", BUCKET, KEY))["content-length"]))
    return b"".join([_body(await stage.swift("GET", BUCKET, KEY, range=span)) for span in spans])


async def swift_copy(stage):
    _body(await stage.swift("COPY", BUCKET, KEY, destination="copies/swift"))
    return _body(await stage.swift("GET", "copies", "swift", query="multipart-manifest=get"))


async def swift_website(stage):
    pages = {"x_container_meta_web_index": KEY, "x_container_meta_web_error": "error.html"}
    for name in (BUCKET, SEGMENTS):
        ok(await stage.swift("POST", name, x_container_read=".r:*,.rlistings", **pages))
    index, error = [await Client(stage.swift.app)("GET", BUCKET, name) for name in ("", "missing")]
    assert _body(index) == error.body
    assert error.status == 404
    return index.body


async def dashboard(stage):
    async def request(method, target, headers, _):
        path, _, query = target.partition("?")
        answer = await Client(stage.swift.app).request(method, path, headers, query=query)
        if answer.status >= 400:
            raise HttpError(answer.status, "")
        return answer

    session = SimpleNamespace(token=stage.swift.token, project_id="test")
    account = Account(SimpleNamespace(request=request, url=""), session)
    pieces = [piece async for piece in _archive(account, BUCKET, {KEY: KEY})]
    with ZipFile(BytesIO(b"".join(pieces))) as archive:
        (name,) = archive.namelist()
        if name != KEY:
            raise RefusedError(archive.read(name))
        return archive.read(KEY)


async def images(stage):
    data = bytearray()

    async def engine():
        return stage.store

    async def sink(chunk):
        data.extend(chunk)

    try:
        with patch.object(object_store, "CONTAINER", BUCKET):
            store = object_store.OwnStore(StoredAccount(ACCOUNT, engine), StorageSettings())
            await store.read(KEY, 0, len(stage.data), sink)
    except ForbiddenError as error:
        raise RefusedError from error
    return data


async def container_sync(stage):
    synchronizer = Synchronizer(stage.store.world, stage.store, stage.realms)
    for name in (SEGMENTS, BUCKET):
        url = f"//realm1/here/AUTH_test2/{name}"
        ok(await stage.other_swift("PUT", name, x_container_sync_key="key"))
        ok(await stage.swift("POST", name, x_container_sync_key="key", x_container_sync_to=url))
        container = await stage.container(name)
        try:
            for entry in await stage.store.list_objects(container, Query()):
                await synchronizer.send(container, entry.name)
        except TaskDeclinedError as error:
            raise RefusedError(error) from error
        finally:
            ok(await stage.swift("POST", name, x_container_sync_key="", x_container_sync_to=""))
    return ok(await stage.other_swift("GET", BUCKET, KEY)).body


async def replication(stage):
    store, limits = stage.store, PartLimits(part_bytes_min=1000)
    replicator = Replicator(store.world, store, SETTINGS, lambda *_: None, limits)
    try:
        assert await replicator.send(await stage.container(), KEY, NULL_VERSION, THERE, [THERE])
    except TaskDeclinedError as error:
        raise RefusedError(error) from error
    assert (await _s3(stage, "HeadObject")).get("ReplicationStatus") == "COMPLETED"
    return await body_of(stage.s3, "copies", KEY)


async def run_lifecycle(stage, below=1):
    """Expires objects below a size, and moves all others."""
    transitions = [{"Days": 0, "StorageClass": "GLACIER"}]
    rules = [
        {"Status": "Enabled", "Filter": {"ObjectSizeLessThan": below}, "Expiration": {"Days": 1}},
        {"Status": "Enabled", "Filter": {"ObjectSizeGreaterThan": 0}, "Transitions": transitions},
    ]
    for name in (BUCKET, SEGMENTS):
        await stage.s3.call(
            "PutBucketLifecycleConfiguration", Bucket=name, LifecycleConfiguration={"Rules": rules}
        )
    pass_days(stage.api, 3)
    store = stage.store
    multipart = Multipart(store.world, store.clock, store, MultipartSettings())
    assert (await Lifecycle(store.world, store, multipart).run_once()).is_complete
    report = await TransitionWorker(store.world, store, Epochs(), lambda _: True).run_once()
    assert not report.failed


async def lifecycle(stage):
    await run_lifecycle(stage)
    return await s3_get(stage)


WITHOUT_CUSTOMER_KEY = (
    *(s3_website, swift_get, swift_ranges, swift_copy, swift_website),
    *(dashboard, images, container_sync, replication),
)
CONSUMERS = (
    *(s3_get, s3_ranges_by_head, s3_ranges_by_attributes, s3_ranges_by_listing, s3_parts),
    *(s3_copy, s3_part_copy, *WITHOUT_CUSTOMER_KEY, lifecycle),
)
"""Those that change the object come last."""
