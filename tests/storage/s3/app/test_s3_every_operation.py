"""Every operation that is answered, asked for by botocore, which reads the answer.

The conversation is a table: each row is an operation, its parameters, and the members that its
answer must at least have. The harness refuses whatever botocore's model does not say
(`typed_answers`). A handler without a row fails the test.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping
from datetime import UTC, datetime
from typing import Any, NamedTuple

from storage.s3.settings import S3Settings
from tests.storage.s3.s3_harness import PART_SIZE_BYTES_MIN, ApiError, Client, s3_api

BUCKET, COPIES = {"Bucket": "photos"}, {"Bucket": "copies"}
OBJECT = {**BUCKET, "Key": "cat"}
UPLOAD = {**BUCKET, "Key": "large"}
TAGS = {"TagSet": [{"Key": "colour", "Value": "black"}]}
UNTIL = datetime(2100, 1, 1, tzinfo=UTC)
THERE, HOOK = "arn:aws:s3:::elsewhere", "arn:atoll:sqs::hook:webhook"
SETTINGS = S3Settings(
    notification_targets={HOOK: "http://hook.test/"},
    replication_targets={THERE: "http://KEY:secret@there.test/elsewhere"},
)
UNMODELLED = {"PostObject", "Preflight", "ListenBucketNotification", "ListenNotification"}
"""Operations of browsers, which botocore does not know."""

Answers = Mapping[str, Mapping[str, Any]]
"""The latest answer to each operation."""


class Row(NamedTuple):
    """One request.

    Attributes:
        operation: its name.
        parameters: of it, or what makes them of the answers so far.
        members: that the answer must have.
        code: of the error that it is answered with instead.
    """

    operation: str
    parameters: dict[str, Any] | Callable[[Answers], dict[str, Any]]
    members: str = ""
    code: str = ""


def _part(answers: Answers) -> dict[str, Any]:
    return {**UPLOAD, "UploadId": answers["CreateMultipartUpload"]["UploadId"]}


def _parts(answers: Answers) -> dict[str, Any]:
    first, second = answers["UploadPart"], answers["UploadPartCopy"]["CopyPartResult"]
    parts = [
        {"PartNumber": number, "ETag": one["ETag"], "ChecksumCRC32": one["ChecksumCRC32"]}
        for number, one in ((1, first), (2, second))
    ]
    return {**_part(answers), "MultipartUpload": {"Parts": parts}}


LIFECYCLE = {
    "Rules": [
        {
            "ID": "old",
            "Status": "Enabled",
            "Filter": {"And": {"Prefix": "a", "Tags": [{"Key": "k", "Value": "v"}]}},
            "Expiration": {"Days": 1},
            "NoncurrentVersionExpiration": {"NoncurrentDays": 1, "NewerNoncurrentVersions": 2},
        },
        {
            "ID": "unfinished",
            "Status": "Disabled",
            "Filter": {"Prefix": ""},
            "Expiration": {"Date": UNTIL},
            "AbortIncompleteMultipartUpload": {"DaysAfterInitiation": 3},
        },
    ]
}
INVENTORY = {
    "Id": "all",
    "IsEnabled": True,
    "IncludedObjectVersions": "All",
    "Destination": {"S3BucketDestination": {"Bucket": "arn:aws:s3:::copies", "Format": "CSV"}},
    "Schedule": {"Frequency": "Daily"},
    "OptionalFields": ["Size", "ETag"],
}
POLICY = (
    '{"Version": "2012-10-17", "Statement": [{"Effect": "Allow", "Principal": "*", '
    '"Action": "s3:GetObject", "Resource": "arn:aws:s3:::photos/*"}]}'
)
NOTIFICATION = {
    "QueueConfigurations": [
        {
            "QueueArn": HOOK,
            "Events": ["s3:ObjectCreated:*"],
            "Filter": {"Key": {"FilterRules": [{"Name": "prefix", "Value": "a"}]}},
        }
    ]
}
REPLICATION = {
    "Role": "arn:aws:iam::test:role/any",
    "Rules": [
        {
            "ID": "all",
            "Priority": 1,
            "Status": "Enabled",
            "Filter": {"Prefix": ""},
            "DeleteMarkerReplication": {"Status": "Enabled"},
            "Destination": {"Bucket": THERE},
        }
    ],
}
CORS = {
    "CORSRules": [
        {
            "ID": "any",
            "AllowedMethods": ["GET"],
            "AllowedOrigins": ["*"],
            "AllowedHeaders": ["*"],
            "ExposeHeaders": ["ETag"],
            "MaxAgeSeconds": 60,
        }
    ]
}
ENCRYPTION = {
    "Rules": [
        {
            "ApplyServerSideEncryptionByDefault": {"SSEAlgorithm": "aws:kms"},
            "BucketKeyEnabled": True,
        }
    ]
}
WEBSITE = {
    "IndexDocument": {"Suffix": "index.html"},
    "ErrorDocument": {"Key": "error.html"},
    "RoutingRules": [
        {"Condition": {"KeyPrefixEquals": "a/"}, "Redirect": {"ReplaceKeyPrefixWith": "b/"}}
    ],
}
BLOCK = {"BlockPublicAcls": True, "IgnorePublicAcls": True}
LOCK = {
    "ObjectLockEnabled": "Enabled",
    "Rule": {"DefaultRetention": {"Mode": "GOVERNANCE", "Days": 1}},
}
RETENTION = {"Mode": "GOVERNANCE", "RetainUntilDate": UNTIL}
LOGGING = {"LoggingEnabled": {"TargetBucket": "copies", "TargetPrefix": "log/"}}
OWNERSHIP = {"Rules": [{"ObjectOwnership": "BucketOwnerPreferred"}]}
ATTRIBUTES = ["ETag", "Checksum", "ObjectParts", "StorageClass", "ObjectSize"]

CONVERSATION = [
    Row("CreateBucket", {**BUCKET, "ObjectLockEnabledForBucket": True}, "Location"),
    Row("CreateBucket", COPIES, "Location"),
    Row("ListBuckets", {}, "Buckets Owner"),
    Row("HeadBucket", BUCKET, "BucketRegion"),
    Row("GetBucketLocation", BUCKET),
    # What a bucket is set to.
    Row("PutBucketVersioning", {**COPIES, "VersioningConfiguration": {"Status": "Suspended"}}),
    Row("GetBucketVersioning", BUCKET, "Status"),
    Row("PutBucketTagging", {**BUCKET, "Tagging": TAGS}),
    Row("GetBucketTagging", BUCKET, "TagSet"),
    Row("DeleteBucketTagging", BUCKET),
    Row("PutBucketCors", {**BUCKET, "CORSConfiguration": CORS}),
    Row("GetBucketCors", BUCKET, "CORSRules"),
    Row("DeleteBucketCors", BUCKET),
    Row("PutBucketWebsite", {**BUCKET, "WebsiteConfiguration": WEBSITE}),
    Row("GetBucketWebsite", BUCKET, "IndexDocument ErrorDocument RoutingRules"),
    Row("DeleteBucketWebsite", BUCKET),
    Row("PutBucketLifecycleConfiguration", {**BUCKET, "LifecycleConfiguration": LIFECYCLE}),
    Row("GetBucketLifecycleConfiguration", BUCKET, "Rules"),
    Row("DeleteBucketLifecycle", BUCKET),
    Row("PutBucketEncryption", {**BUCKET, "ServerSideEncryptionConfiguration": ENCRYPTION}),
    Row("GetBucketEncryption", BUCKET, "ServerSideEncryptionConfiguration"),
    Row("PutObject", {**BUCKET, "Key": "kms", "Body": b"x"}, "SSEKMSKeyId BucketKeyEnabled"),
    Row("DeleteBucketEncryption", BUCKET),
    Row("PutBucketPolicy", {**BUCKET, "Policy": POLICY}),
    Row("GetBucketPolicy", BUCKET, "Policy"),
    Row("GetBucketPolicyStatus", BUCKET, "PolicyStatus"),
    Row("DeleteBucketPolicy", BUCKET),
    Row(
        "PutBucketNotificationConfiguration",
        {**BUCKET, "NotificationConfiguration": NOTIFICATION, "SkipDestinationValidation": True},
    ),
    Row("GetBucketNotificationConfiguration", BUCKET, "QueueConfigurations"),
    Row("PutBucketReplication", {**BUCKET, "ReplicationConfiguration": REPLICATION}),
    Row("GetBucketReplication", BUCKET, "ReplicationConfiguration"),
    Row("DeleteBucketReplication", BUCKET),
    Row("PutBucketAcl", {**COPIES, "ACL": "log-delivery-write"}),
    Row("PutBucketLogging", {**BUCKET, "BucketLoggingStatus": LOGGING}),
    Row("GetBucketLogging", BUCKET, "LoggingEnabled"),
    Row("PutBucketOwnershipControls", {**BUCKET, "OwnershipControls": OWNERSHIP}),
    Row("GetBucketOwnershipControls", BUCKET, "OwnershipControls"),
    Row("DeleteBucketOwnershipControls", BUCKET),
    Row("PutPublicAccessBlock", {**BUCKET, "PublicAccessBlockConfiguration": BLOCK}),
    Row("GetPublicAccessBlock", BUCKET, "PublicAccessBlockConfiguration"),
    Row("DeletePublicAccessBlock", BUCKET),
    Row("PutBucketAcl", {**BUCKET, "ACL": "public-read"}),
    Row("GetBucketAcl", BUCKET, "Owner Grants"),
    Row(
        "PutBucketInventoryConfiguration",
        {**BUCKET, "Id": "all", "InventoryConfiguration": INVENTORY},
    ),
    Row("GetBucketInventoryConfiguration", {**BUCKET, "Id": "all"}, "InventoryConfiguration"),
    Row("ListBucketInventoryConfigurations", BUCKET, "InventoryConfigurationList IsTruncated"),
    Row("DeleteBucketInventoryConfiguration", {**BUCKET, "Id": "all"}),
    Row(
        "PutBucketRequestPayment",
        {**BUCKET, "RequestPaymentConfiguration": {"Payer": "BucketOwner"}},
    ),
    Row("GetBucketRequestPayment", BUCKET, "Payer"),
    Row(
        "PutBucketAccelerateConfiguration",
        {**BUCKET, "AccelerateConfiguration": {"Status": "Suspended"}},
    ),
    Row("GetBucketAccelerateConfiguration", BUCKET),
    Row("GetBucketAnalyticsConfiguration", {**BUCKET, "Id": "a"}, code="NoSuchConfiguration"),
    Row(
        "GetBucketIntelligentTieringConfiguration",
        {**BUCKET, "Id": "a"},
        code="NoSuchConfiguration",
    ),
    Row("GetBucketMetricsConfiguration", {**BUCKET, "Id": "a"}, code="NoSuchConfiguration"),
    Row("ListBucketAnalyticsConfigurations", BUCKET, "IsTruncated"),
    Row("ListBucketIntelligentTieringConfigurations", BUCKET, "IsTruncated"),
    Row("ListBucketMetricsConfigurations", BUCKET, "IsTruncated"),
    # Objects.
    Row(
        "PutObject",
        {
            **OBJECT,
            "Body": b"meow",
            "Tagging": "a=b",
            "Metadata": {"name": "Tom"},
            "CacheControl": "no-store",
        },
        "ETag VersionId ChecksumCRC64NVME ChecksumType",
    ),
    Row(
        "HeadObject",
        {**OBJECT, "ChecksumMode": "ENABLED"},
        "ContentLength ETag LastModified VersionId Metadata ChecksumCRC64NVME",
    ),
    Row(
        "GetObject",
        {**OBJECT, "Range": "bytes=0-1"},
        "Body ContentRange TagCount CacheControl AcceptRanges ContentType",
    ),
    Row(
        "CopyObject",
        {**BUCKET, "Key": "copy", "CopySource": "photos/cat"},
        "CopyObjectResult VersionId CopySourceVersionId",
    ),
    Row("GetObjectTagging", OBJECT, "TagSet VersionId"),
    Row("PutObjectTagging", {**OBJECT, "Tagging": TAGS}, "VersionId"),
    Row("DeleteObjectTagging", OBJECT, "VersionId"),
    Row("PutObjectAcl", {**OBJECT, "ACL": "private"}),
    Row("GetObjectAcl", OBJECT, "Owner Grants"),
    Row("PutObjectRetention", {**OBJECT, "Retention": RETENTION}),
    Row("GetObjectRetention", OBJECT, "Retention"),
    Row("PutObjectLegalHold", {**OBJECT, "LegalHold": {"Status": "OFF"}}),
    Row("GetObjectLegalHold", OBJECT, "LegalHold"),
    Row("PutObjectLockConfiguration", {**BUCKET, "ObjectLockConfiguration": LOCK}),
    Row("GetObjectLockConfiguration", BUCKET, "ObjectLockConfiguration"),
    Row("PutObject", {**COPIES, "Key": "frozen", "Body": b"x", "StorageClass": "GLACIER"}),
    Row("RestoreObject", {**COPIES, "Key": "frozen", "RestoreRequest": {"Days": 1}}),
    # Uploads in parts.
    Row(
        "CreateMultipartUpload",
        {**UPLOAD, "ChecksumAlgorithm": "CRC32"},
        "Bucket Key UploadId ChecksumAlgorithm ChecksumType",
    ),
    Row(
        "UploadPart",
        lambda answers: {**_part(answers), "PartNumber": 1, "Body": b"x" * PART_SIZE_BYTES_MIN},
        "ETag ChecksumCRC32",
    ),
    Row(
        "UploadPartCopy",
        lambda answers: {**_part(answers), "PartNumber": 2, "CopySource": "photos/cat"},
        "CopyPartResult",
    ),
    Row("ListParts", _part, "Bucket Key UploadId Parts Initiator Owner StorageClass MaxParts"),
    Row("ListMultipartUploads", BUCKET, "Bucket Uploads MaxUploads IsTruncated"),
    Row(
        "CompleteMultipartUpload",
        _parts,
        "Bucket Key ETag Location VersionId ChecksumCRC32 ChecksumType",
    ),
    Row(
        "GetObjectAttributes",
        {**UPLOAD, "ObjectAttributes": ATTRIBUTES},
        "ETag Checksum ObjectParts StorageClass ObjectSize LastModified",
    ),
    Row("CreateMultipartUpload", UPLOAD),
    Row("AbortMultipartUpload", _part),
    # Lists, and the end.
    Row(
        "ListObjects",
        {**BUCKET, "Delimiter": "/", "EncodingType": "url"},
        "Contents Name Delimiter MaxKeys IsTruncated",
    ),
    Row(
        "ListObjectsV2",
        {**BUCKET, "FetchOwner": True, "MaxKeys": 1},
        "Contents KeyCount NextContinuationToken",
    ),
    Row("DeleteObject", {**BUCKET, "Key": "copy"}, "DeleteMarker VersionId"),
    Row("ListObjectVersions", BUCKET, "Versions DeleteMarkers Name MaxKeys IsTruncated"),
    Row(
        "DeleteObjects",
        {**COPIES, "Delete": {"Objects": [{"Key": "frozen"}, {"Key": "none"}]}},
        "Deleted",
    ),
    Row("PutBucketLogging", {**BUCKET, "BucketLoggingStatus": {}}),
    Row("DeleteBucket", BUCKET, code="BucketNotEmpty"),
    Row("CreateBucket", {"Bucket": "for-now"}),
    Row("DeleteBucket", {"Bucket": "for-now"}),
]


async def test_every_answer_is_as_botocore_types_it() -> None:
    async with s3_api(SETTINGS) as s3:
        answers: dict[str, Mapping[str, Any]] = {}
        for row in CONVERSATION:
            parameters = row.parameters
            asked = parameters(answers) if callable(parameters) else parameters
            answers[row.operation] = await ask(s3.clients["test:tester"], row, asked)
        implemented = s3.app.routes.handlers.keys() - UNMODELLED
        assert implemented == answers.keys(), "every handler has a row"


async def ask(client: Client, row: Row, parameters: dict[str, Any]) -> Mapping[str, Any]:
    try:
        answer = await client.call(row.operation, **parameters)
    except ApiError as error:
        if error.code != row.code:
            raise
        return error.parsed
    assert not row.code, f"{row.operation} is not refused"
    missing = set(row.members.split()) - answer.keys()
    assert not missing, (row.operation, sorted(missing))
    return answer
