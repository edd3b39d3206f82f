"""Accounts that the operator has made read-only are so by this door, too."""

from __future__ import annotations

import pytest

from storage.proxy.engine import Attributes, BytesBody
from storage.swift.operator.read_only import ReadOnly
from storage.swift.settings import SwiftSettings
from tests.storage.s3.bucket_steps import BUCKET, refused
from tests.storage.s3.s3_harness import s3_api


@pytest.mark.parametrize("allows_deletes", [False, True])
async def test_nothing_is_written_to_a_read_only_account(*, allows_deletes: bool) -> None:
    settings = SwiftSettings(
        read_only_accounts=("AUTH_test",), read_only_allows_deletes=allows_deletes
    )
    async with s3_api(read_only=ReadOnly(settings)) as s3:
        tester = s3.clients["test:tester"]
        store, nothing = s3.memory.store, Attributes("", {}, {})
        await store.create_container("AUTH_test", BUCKET, {})
        container = await store.container("AUTH_test", BUCKET)
        assert container is not None
        await store.put_object(container, "a", nothing, BytesBody(), size_bytes=0)
        place = {"Bucket": BUCKET, "Key": "a"}
        for operation, parameters in (
            ("CreateBucket", {"Bucket": "another"}),
            ("PutObject", {**place, "Body": b"new"}),
            ("CopyObject", {**place, "CopySource": f"{BUCKET}/a"}),
            ("CreateMultipartUpload", place),
            ("PutBucketAcl", {"Bucket": BUCKET, "ACL": "private"}),
        ):
            assert await refused(tester, operation, **parameters) == "MethodNotAllowed"
        assert (await tester.call("HeadObject", **place))["ContentLength"] == 0
        assert len((await tester.call("ListObjectsV2", Bucket=BUCKET))["Contents"]) == 1
        if allows_deletes:
            await tester.call("DeleteObject", **place)
        else:
            assert await refused(tester, "DeleteObject", **place) == "MethodNotAllowed"
