"""The calls that applications make through an SDK, and the errors that they depend on."""

import requests

from tests.minio_comparison.callers import ROOT, USER
from tests.minio_comparison.rows import Row, program, sdk

BUCKET = {"Bucket": "app-data"}
FILE, MISSING = {**BUCKET, "Key": "dir/a b+ü.txt"}, {**BUCKET, "Key": "missing"}
HEADERS = {"ContentType": "text/plain", "CacheControl": "no-cache", "ContentDisposition": "inline"}
LISTING = "[Contents[].[Key, Size, ETag, StorageClass], CommonPrefixes, IsTruncated, KeyCount]"


def presigned_get(caller):
    link = caller.s3.generate_presigned_url("get_object", FILE | {"ResponseContentType": "a/b"})
    response = requests.get(link, headers={"origin": "http://app"}, timeout=60)
    names = ("content-type", "access-control-allow-origin")
    return response.content, [response.headers.get(name) for name in names]


def preflight(caller):
    headers = {
        "origin": "http://app",
        "access-control-request-method": "PUT",
        "access-control-request-headers": "content-type",
    }
    response = requests.options(f"{caller.url}/app-data/a", headers=headers, timeout=60)
    return response.ok, response.headers.get("access-control-allow-origin")


def upload_parts(caller, *sizes):
    target = {**BUCKET, "Key": "parts"}
    target["UploadId"] = caller.s3.create_multipart_upload(**target)["UploadId"]
    for number, size in enumerate(sizes, 1):
        caller.s3.upload_part(**target, PartNumber=number, Body=bytes([number]) * size)
    listed = caller.s3.list_parts(**target)["Parts"]
    parts = [{name: part[name] for name in ("PartNumber", "ETag")} for part in listed]
    return caller.s3.complete_multipart_upload(**target, MultipartUpload={"Parts": parts})["ETag"]


ROWS = [
    Row(ROOT, sdk("head_bucket", **BUCKET), "404"),
    Row(ROOT, sdk("get_object", **FILE), "NoSuchBucket"),
    Row(ROOT, sdk("create_bucket", **BUCKET)),
    Row(ROOT, sdk("create_bucket", **BUCKET), "BucketAlreadyOwnedByYou"),
    Row(
        ROOT,
        sdk(
            "create_bucket",
            Bucket="classic",
            CreateBucketConfiguration={"LocationConstraint": "us-east-1"},
        ),
    ),
    Row(USER, sdk("get_bucket_location", "LocationConstraint", **BUCKET)),
    Row("nobody", sdk("list_buckets"), "InvalidAccessKeyId"),
    # settings that a new bucket lacks
    Row(ROOT, sdk("get_bucket_versioning", "Status", **BUCKET)),
    Row(ROOT, sdk("get_bucket_policy", **BUCKET), "NoSuchBucketPolicy"),
    Row(ROOT, sdk("get_bucket_tagging", **BUCKET), "NoSuchTagSet"),
    Row(ROOT, sdk("get_bucket_cors", **BUCKET), "NoSuchCORSConfiguration"),
    Row(ROOT, sdk("get_bucket_lifecycle_configuration", **BUCKET), "NoSuchLifecycleConfiguration"),
    Row(ROOT, sdk("get_bucket_replication", **BUCKET), "ReplicationConfigurationNotFoundError"),
    Row(
        ROOT, sdk("get_object_lock_configuration", **BUCKET), "ObjectLockConfigurationNotFoundError"
    ),
    Row(
        ROOT,
        sdk("get_bucket_encryption", **BUCKET),
        "ServerSideEncryptionConfigurationNotFoundError",
    ),
    # objects
    Row(
        USER, sdk("put_object", "ETag", **FILE, **HEADERS, Body=b"0123456789", Metadata={"a": "b"})
    ),
    Row(USER, sdk("head_object", f"[{', '.join(HEADERS)}, ContentLength, Metadata]", **FILE)),
    Row(USER, sdk("get_object", "[Body, ContentRange]", **FILE, Range="bytes=2-4")),
    Row(USER, sdk("get_object", **FILE, Range="bytes=20-"), "InvalidRange"),
    Row(USER, sdk("get_object", **FILE, IfMatch='"other"'), "PreconditionFailed"),
    Row(USER, sdk("put_object", **FILE, IfNoneMatch="*"), "PreconditionFailed"),
    Row(USER, sdk("put_object", **MISSING, ContentMD5="A" * 22 + "=="), "BadDigest"),
    Row(USER, sdk("get_object", **MISSING), "NoSuchKey"),
    Row(USER, sdk("delete_object", **MISSING)),
    Row(USER, sdk("copy_object", **FILE, CopySource=MISSING), "NoSuchKey"),
    Row(USER, sdk("copy_object", **FILE, CopySource=FILE), "InvalidRequest"),
    Row(USER, sdk("put_object", **BUCKET, Key="/slash", Body=b"slash")),
    Row(USER, sdk("get_object", "[Body, ContentType]", **BUCKET, Key="slash")),
    Row(USER, sdk("put_object", **BUCKET, Key="folder/")),
    Row(USER, sdk("head_object", **BUCKET, Key="dir"), "404"),
    Row(USER, sdk("list_objects_v2", LISTING, **BUCKET)),
    Row(USER, sdk("list_objects_v2", LISTING, **BUCKET, Delimiter="/", MaxKeys=2)),
    Row(USER, sdk("list_objects_v2", LISTING, **BUCKET, Prefix="/dir/")),
    Row(USER, sdk("list_objects", LISTING, **BUCKET, Marker="folder/")),
    Row(
        USER,
        sdk("put_object", **BUCKET, Key="a//b"),
        "XMinioInvalidObjectName",
        "MinIO stores keys as paths. Atoll accepts all keys that AWS does.",
    ),
    Row(USER, sdk("put_object", "ServerSideEncryption", **MISSING, ServerSideEncryption="AES256")),
    Row(USER, program(presigned_get)),
    Row(USER, program(preflight)),
    Row(USER, program(upload_parts, 5 * 2**20, 1)),
    Row(USER, program(upload_parts, 1, 1), "EntityTooSmall"),
    Row(USER, sdk("list_multipart_uploads", "Uploads[].Key", **BUCKET, Prefix="parts")),
    Row(USER, sdk("list_parts", **FILE, UploadId="unknown"), "NoSuchUpload"),
    Row(ROOT, sdk("delete_bucket", **BUCKET), "BucketNotEmpty"),
]
