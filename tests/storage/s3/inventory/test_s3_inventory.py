"""Inventories: configured as at AWS, written once a period, true to what the bucket holds."""

import csv
import gzip
import hashlib
import json
from functools import partial
from typing import Any

import pyarrow as pa
import pytest
from pyarrow import parquet

from storage.model.link import OBJECT_MANIFEST
from storage.placement.epochs import Epochs
from storage.proxy.engine import Attributes, BytesBody
from storage.s3.inventory import files
from storage.s3.inventory import parquet as parquet_module
from storage.s3.inventory import worker as worker_module
from storage.s3.inventory.configuration import FIELDS
from storage.s3.inventory.worker import InventoryWorker
from tests.storage.s3.s3_harness import S3, ApiError, Client

DAY_S = 86_400
md5 = partial(hashlib.md5, usedforsecurity=False)


PARQUET = {"S3BucketDestination": {"Bucket": "arn:aws:s3:::lists", "Format": "Parquet"}}
SCHEMA = (
    "message s3.inventory { required binary bucket (UTF8); required binary key (UTF8); "
    "optional binary version_id (UTF8); optional boolean is_latest; "
    "optional boolean is_delete_marker; optional int64 size; "
    "optional int64 last_modified_date (TIMESTAMP_MILLIS); optional binary e_tag (UTF8); "
    "optional binary storage_class (UTF8); optional boolean is_multipart_uploaded; "
    "optional binary replication_status (UTF8); optional binary encryption_status (UTF8); "
    "optional int64 object_lock_retain_until_date (TIMESTAMP_MILLIS); "
    "optional binary object_lock_mode (UTF8); "
    "optional binary object_lock_legal_hold_status (UTF8); }"
)
"""Amazon S3 User Guide, "Inventory manifest", as far as there are these fields."""


def schema_text(schema: Any) -> str:
    """Return a file's own schema as the manifest states it."""
    fields = []
    for number in range(len(schema)):
        column = schema.column(number)
        how = "required" if column.max_definition_level == 0 else "optional"
        kind = column.physical_type.lower().replace("byte_array", "binary")
        converted = column.converted_type
        noted = f" ({converted})" if converted != "NONE" else ""
        fields.append(f"{how} {kind} {column.name}{noted};")
    return f"message s3.inventory {{ {' '.join(fields)} }}"


def wanted(name: str = "all", **fields: Any) -> dict[str, Any]:
    target = {"Bucket": "arn:aws:s3:::lists", "Format": "CSV", "Prefix": "in/"}
    return {
        "Id": name,
        "IsEnabled": True,
        "IncludedObjectVersions": "Current",
        "Destination": {"S3BucketDestination": target},
        "Schedule": {"Frequency": "Daily"},
        **fields,
    }


async def put(client: Client, configuration: dict[str, Any]) -> None:
    await client.call(
        "PutBucketInventoryConfiguration",
        Bucket="photos",
        Id=configuration["Id"],
        InventoryConfiguration=configuration,
    )


@pytest.fixture
async def tester(s3: S3) -> Client:
    client = s3.clients["test:tester"]
    for bucket in ("photos", "lists"):
        await client.call("CreateBucket", Bucket=bucket)
    return client


def worker_of(s3: S3) -> InventoryWorker:
    return InventoryWorker(s3.memory.world, s3.memory.store)


def pass_days(s3: S3, days: float) -> None:
    s3.memory.world.clock.offset_ns += int(days * DAY_S * 10**9)  # type: ignore[attr-defined]


async def names(client: Client, suffix: str) -> list[str]:
    listed = await client.call("ListObjectsV2", Bucket="lists")
    found = [entry["Key"] for entry in listed.get("Contents", [])]
    return [name for name in found if name.endswith(suffix)]


async def read(client: Client, name: str) -> bytes:
    return (await client.request("GET", f"/lists/{name}")).body


async def read_rows(client: Client) -> list[list[str]]:
    """Return the lines of the only inventory, whose sums are right."""
    (name,) = await names(client, "manifest.json")
    text = await read(client, name)
    checksum = await read(client, name.replace(".json", ".checksum"))
    assert checksum.decode() == md5(text).hexdigest()
    manifest, rows = json.loads(text), []
    for file in manifest["files"]:
        data = await read(client, file["key"])
        assert (len(data), md5(data).hexdigest()) == (file["size"], file["MD5checksum"])
        rows += list(csv.reader(gzip.decompress(data).decode().splitlines()))
    columns = manifest["fileSchema"].split(", ")
    assert {len(row) for row in rows} <= {len(columns)}
    return [columns, *rows]


async def test_an_inventory_lists_the_bucket(
    s3: S3, tester: Client, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(worker_module, "ROWS_A_FILE_MAX", 2)
    monkeypatch.setattr(worker_module, "PAGE", 3)
    fields = ["ETag", "Size", "StorageClass", "LastModifiedDate", "IsMultipartUploaded"]
    await put(tester, wanted(OptionalFields=fields, Filter={"Prefix": "a"}))
    for key in ("a b", "a,c", 'a"d', "ae", "af", "b"):
        await tester.call("PutObject", Bucket="photos", Key=key, Body=key.encode())
    assert (await worker_of(s3).run_once()).written == 1
    columns, *rows = await read_rows(tester)
    assert columns[:3] == ["Bucket", "Key", "Size"]
    assert [row[1] for row in rows] == ["a+b", "a%22d", "a%2Cc", "ae", "af"]
    assert rows[0][2] == "3"
    assert rows[0][4:] == [md5(b"a b").hexdigest(), "STANDARD", "false"]
    assert len(await names(tester, ".csv.gz")) == 3
    assert all(name.startswith("in/photos/all/") for name in await names(tester, ""))


async def test_parquet_has_the_schema_and_the_rows(
    s3: S3, tester: Client, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(parquet_module, "ROWS_A_GROUP_MAX", 2)
    status = {"Status": "Enabled"}
    await tester.call("PutBucketVersioning", Bucket="photos", VersioningConfiguration=status)
    made = await tester.call("PutObject", Bucket="photos", Key="a b/\u00fc", Body=b"1")
    sealed = {"Bucket": "photos", "Key": "c", "ServerSideEncryption": "AES256"}
    await tester.call("PutObject", **sealed, Body=b"22")
    await tester.call("DeleteObject", Bucket="photos", Key="c")
    every = wanted(IncludedObjectVersions="All", OptionalFields=list(FIELDS), Destination=PARQUET)
    await put(tester, every)
    assert (await worker_of(s3).run_once()).written == 1
    (name,) = await names(tester, "manifest.json")
    manifest = json.loads(await read(tester, name))
    assert manifest["fileFormat"] == "Parquet"
    assert manifest["fileSchema"] == SCHEMA
    (file,) = manifest["files"]
    assert file["key"].endswith(".parquet")
    written = parquet.ParquetFile(pa.BufferReader(await read(tester, file["key"])))
    assert written.metadata.num_row_groups == 2
    assert schema_text(written.schema) == SCHEMA
    first, marker, hidden = written.read().to_pylist()
    assert (first["key"], first["size"], first["version_id"]) == (
        "a b/\u00fc",
        1,
        made["VersionId"],
    )
    assert first["e_tag"] == md5(b"1").hexdigest()
    shown = await tester.call("HeadObject", Bucket="photos", Key="a b/\u00fc")
    assert first["last_modified_date"].replace(microsecond=0) == shown["LastModified"]
    assert (first["is_latest"], first["is_multipart_uploaded"]) == (True, False)
    assert (first["encryption_status"], hidden["encryption_status"]) == ("NOT-SSE", "SSE-S3")
    assert (marker["is_delete_marker"], marker["size"], marker["e_tag"]) == (True, None, None)
    assert (hidden["is_latest"], hidden["replication_status"]) == (False, None)


async def test_versions_are_listed_where_they_are_asked_for(s3: S3, tester: Client) -> None:
    status = {"Status": "Enabled"}
    await tester.call("PutBucketVersioning", Bucket="photos", VersioningConfiguration=status)
    made = await tester.call("PutObject", Bucket="photos", Key="a", Body=b"1")
    marker = await tester.call("DeleteObject", Bucket="photos", Key="a")
    await put(tester, wanted(IncludedObjectVersions="All", OptionalFields=["Size"]))
    await worker_of(s3).run_once()
    columns, *rows = await read_rows(tester)
    assert columns == ["Bucket", "Key", "VersionId", "IsLatest", "IsDeleteMarker", "Size"]
    assert rows == [
        ["photos", "a", marker["VersionId"], "true", "true", ""],
        ["photos", "a", made["VersionId"], "false", "false", "1"],
    ]


async def test_rows_have_the_class_and_the_size_of_the_data(s3: S3, tester: Client) -> None:
    await tester.call("PutObject", Bucket="photos", Key="part", Body=b"123", StorageClass="GLACIER")
    store, manifest = s3.memory.store, Attributes("", {}, {OBJECT_MANIFEST: "photos/part"})
    bucket = await store.container("AUTH_test", "photos")
    await store.put_object(bucket, "whole", manifest, BytesBody())
    await put(tester, wanted(OptionalFields=["Size", "StorageClass"]))
    await worker_of(s3).run_once()
    _, *rows = await read_rows(tester)
    assert rows == [["photos", "part", "3", "GLACIER"], ["photos", "whole", "3", "STANDARD"]]


async def test_a_ring_change_does_not_wait_for_a_whole_inventory(s3, tester, monkeypatch) -> None:
    monkeypatch.setattr(worker_module, "ROWS_A_FILE_MAX", 2)
    monkeypatch.setattr(worker_module, "PAGE", 2)
    await put(tester, wanted())
    for key in "abcde":
        await tester.call("PutObject", Bucket="photos", Key=key)
    store, epochs, lags = s3.memory.store, Epochs(), []

    async def change_rings(method, *arguments, **options):
        epochs.enter(epochs.current + 1, 0)
        lags.append(epochs.current - epochs.oldest)
        return await method(*arguments, **options)

    with monkeypatch.context() as patch:
        for name in ("list_versions", "put_object"):
            patch.setattr(store, name, partial(change_rings, getattr(store, name)))
        await InventoryWorker(s3.memory.world, store, epochs.request).run_once()
    assert lags == [1] * 9  # three pages, three files, the manifest, its checksum and the period
    assert [row[1] for row in (await read_rows(tester))[1:]] == list("abcde")


@pytest.mark.parametrize("name", ["photos", "lists"])
async def test_an_inventory_ends_if_a_bucket_is_replaced(s3, tester, monkeypatch, name) -> None:
    await put(tester, wanted())
    worker = worker_of(s3)

    async def replace_bucket(*_):
        await tester.call("DeleteBucket", Bucket=name)
        await tester.call("CreateBucket", Bucket=name)
        return True

    monkeypatch.setattr(worker, "_may_write", replace_bucket)
    assert (await worker.run_once()).written == 0
    assert not await names(tester, "")


async def test_each_period_has_one(s3: S3, tester: Client) -> None:
    await put(tester, wanted("day"))
    await put(tester, wanted("week", Schedule={"Frequency": "Weekly"}))
    await put(tester, wanted("off", IsEnabled=False))
    assert (await worker_of(s3).run_once()).written == 2
    assert (await worker_of(s3).run_once()).written == 0
    written = 0
    for _ in range(14):
        pass_days(s3, 1)
        written += (await worker_of(s3).run_once()).written
    assert written == 14 + 2


async def test_a_target_can_refuse(s3: S3, tester: Client) -> None:
    deny = {
        "Effect": "Deny",
        "Principal": {"Service": "s3.amazonaws.com"},
        "Action": "s3:PutObject",
        "Resource": "arn:aws:s3:::lists/*",
    }
    policy = json.dumps({"Version": "2012-10-17", "Statement": [deny]})
    await tester.call("PutBucketPolicy", Bucket="lists", Policy=policy)
    await put(tester, wanted())
    report = await worker_of(s3).run_once()
    assert (report.written, report.refused) == (0, 1)
    assert not await names(tester, "")


async def test_configurations_are_kept_by_id(tester: Client) -> None:
    one, two = wanted("one"), wanted("two", OptionalFields=["Size"])
    await put(tester, one)
    await put(tester, two)
    found = await tester.call("GetBucketInventoryConfiguration", Bucket="photos", Id="two")
    assert found["InventoryConfiguration"] == two
    listed = await tester.call("ListBucketInventoryConfigurations", Bucket="photos")
    assert listed["InventoryConfigurationList"] == [one, two]
    for name in ("one", "two"):
        await tester.call("DeleteBucketInventoryConfiguration", Bucket="photos", Id=name)
        with pytest.raises(ApiError) as caught:
            await tester.call("GetBucketInventoryConfiguration", Bucket="photos", Id=name)
        assert caught.value.code == "NoSuchConfiguration"
    listed = await tester.call("ListBucketInventoryConfigurations", Bucket="photos")
    assert "InventoryConfigurationList" not in listed


async def test_parquet_without_its_package_is_refused(
    s3: S3, tester: Client, monkeypatch: pytest.MonkeyPatch
) -> None:
    await put(tester, wanted(Destination=PARQUET))
    monkeypatch.setattr(files, "find_spec", lambda name: None)
    with pytest.raises(ApiError) as caught:
        await put(tester, wanted(Destination=PARQUET))
    assert caught.value.code == "InvalidArgument"
    assert "pyarrow" in caught.value.parsed["Error"]["Message"]
    report = await worker_of(s3).run_once()
    assert (report.written, report.refused) == (0, 1)


@pytest.mark.parametrize(
    ("fields", "code"),
    [
        ({"IncludedObjectVersions": "Some"}, "MalformedXML"),
        ({"Schedule": {"Frequency": "Hourly"}}, "MalformedXML"),
        ({"OptionalFields": ["Colour"]}, "NotImplemented"),
        (
            {
                "Destination": {
                    "S3BucketDestination": {"Bucket": "arn:aws:s3:::lists", "Format": "ORC"}
                }
            },
            "NotImplemented",
        ),
        (
            {"Destination": {"S3BucketDestination": {"Bucket": "lists", "Format": "CSV"}}},
            "InvalidArgument",
        ),
    ],
)
async def test_what_there_is_not_is_refused(
    tester: Client, fields: dict[str, Any], code: str
) -> None:
    with pytest.raises(ApiError) as caught:
        await put(tester, wanted(**fields))
    assert caught.value.code == code
