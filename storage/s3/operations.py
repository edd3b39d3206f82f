"""Every operation of S3, with its name in botocore's model and the requests that select it.

This table is the only list of operations. `routes` maps its names to handlers. An operation without
a handler is answered with NotImplemented. So a request with a sub-resource is never mistaken for
the operation without it.
"""

from __future__ import annotations

from collections.abc import Iterator
from enum import Enum, IntEnum
from typing import NamedTuple


class Level(IntEnum):
    """What a path addresses."""

    SERVICE = 0
    BUCKET = 1
    OBJECT = 2


class Variant(Enum):
    """What else distinguishes operations with the same method, level and sub-resource."""

    PLAIN = ""
    COPY = "copy"
    """The header x-amz-copy-source is present."""
    V2 = "v2"
    """The parameter list-type is 2."""
    ID = "id"
    """The parameter that selects one of many is present: id, or annotationName."""
    EVENTS = "events"
    """The parameter events is present."""


class Operation(NamedTuple):
    """An operation.

    Attributes:
        name: its name in botocore's model, which lacks PostObject, Preflight and MinIO's Listen….
        method: the HTTP method.
        level: what the path addresses.
        subresource: the query parameter that selects it, or empty.
        variant: a further condition.
        action: the action that must be allowed; empty if the handler checks permissions itself.
        version_action: the action that must be allowed instead if the request names a version.
        priority: 1 if every client needs it, 2 if some do, 3 otherwise.
    """

    name: str
    method: str
    level: Level
    subresource: str
    variant: Variant
    action: str
    version_action: str
    priority: int


# Grouped by level and sub-resource. Columns: priority, method (and variant), operation, and the
# action (and that for a version) if it differs from the operation's name. "-" means that the
# handler checks permissions itself, often because policies can depend on the request's document.
_TABLE = """
service
    1 GET      ListBuckets -
    3 GET+events ListenNotification -
bucket
    1 GET      ListObjects ListBucket
    1 GET+v2   ListObjectsV2 ListBucket
    3 GET+events ListenBucketNotification -
    1 HEAD     HeadBucket ListBucket
    1 PUT      CreateBucket -
    1 POST     PostObject -
    1 DELETE   DeleteBucket
    2 OPTIONS  Preflight -
bucket ?abac
    3 GET      GetBucketAbac
    3 PUT      PutBucketAbac
bucket ?accelerate
    3 GET      GetBucketAccelerateConfiguration GetAccelerateConfiguration
    3 PUT      PutBucketAccelerateConfiguration PutAccelerateConfiguration
bucket ?acl
    1 GET      GetBucketAcl
    1 PUT      PutBucketAcl
bucket ?analytics
    3 GET      ListBucketAnalyticsConfigurations GetAnalyticsConfiguration
    3 GET+id   GetBucketAnalyticsConfiguration GetAnalyticsConfiguration
    3 PUT      PutBucketAnalyticsConfiguration PutAnalyticsConfiguration
    3 DELETE   DeleteBucketAnalyticsConfiguration PutAnalyticsConfiguration
bucket ?cors
    2 GET      GetBucketCors GetBucketCORS
    2 PUT      PutBucketCors PutBucketCORS
    2 DELETE   DeleteBucketCors PutBucketCORS
bucket ?delete
    1 POST     DeleteObjects -
bucket ?encryption
    2 GET      GetBucketEncryption GetEncryptionConfiguration
    2 PUT      PutBucketEncryption PutEncryptionConfiguration
    2 DELETE   DeleteBucketEncryption PutEncryptionConfiguration
bucket ?intelligent-tiering
    3 GET      ListBucketIntelligentTieringConfigurations GetIntelligentTieringConfiguration
    3 GET+id   GetBucketIntelligentTieringConfiguration GetIntelligentTieringConfiguration
    3 PUT      PutBucketIntelligentTieringConfiguration PutIntelligentTieringConfiguration
    3 DELETE   DeleteBucketIntelligentTieringConfiguration PutIntelligentTieringConfiguration
bucket ?inventory
    3 GET      ListBucketInventoryConfigurations GetInventoryConfiguration
    3 GET+id   GetBucketInventoryConfiguration GetInventoryConfiguration
    3 PUT      PutBucketInventoryConfiguration -
    3 DELETE   DeleteBucketInventoryConfiguration PutInventoryConfiguration
bucket ?lifecycle
    2 GET      GetBucketLifecycleConfiguration GetLifecycleConfiguration
    2 PUT      PutBucketLifecycleConfiguration PutLifecycleConfiguration
    2 DELETE   DeleteBucketLifecycle PutLifecycleConfiguration
bucket ?location
    1 GET      GetBucketLocation
bucket ?logging
    2 GET      GetBucketLogging
    2 PUT      PutBucketLogging
bucket ?metadataAnnotationTable
    3 PUT      UpdateBucketMetadataAnnotationTableConfiguration
bucket ?metadataConfiguration
    3 GET      GetBucketMetadataConfiguration GetBucketMetadataTableConfiguration
    3 POST     CreateBucketMetadataConfiguration CreateBucketMetadataTableConfiguration
    3 DELETE   DeleteBucketMetadataConfiguration DeleteBucketMetadataTableConfiguration
bucket ?metadataInventoryTable
    3 PUT      UpdateBucketMetadataInventoryTableConfiguration
bucket ?metadataJournalTable
    3 PUT      UpdateBucketMetadataJournalTableConfiguration
bucket ?metadataTable
    3 GET      GetBucketMetadataTableConfiguration
    3 POST     CreateBucketMetadataTableConfiguration
    3 DELETE   DeleteBucketMetadataTableConfiguration
bucket ?metrics
    3 GET      ListBucketMetricsConfigurations GetMetricsConfiguration
    3 GET+id   GetBucketMetricsConfiguration GetMetricsConfiguration
    3 PUT      PutBucketMetricsConfiguration PutMetricsConfiguration
    3 DELETE   DeleteBucketMetricsConfiguration PutMetricsConfiguration
bucket ?notification
    2 GET      GetBucketNotificationConfiguration GetBucketNotification
    2 PUT      PutBucketNotificationConfiguration PutBucketNotification
bucket ?object-lock
    2 GET      GetObjectLockConfiguration GetBucketObjectLockConfiguration
    2 PUT      PutObjectLockConfiguration PutBucketObjectLockConfiguration
bucket ?ownershipControls
    2 GET      GetBucketOwnershipControls
    2 PUT      PutBucketOwnershipControls
    2 DELETE   DeleteBucketOwnershipControls PutBucketOwnershipControls
bucket ?policy
    2 GET      GetBucketPolicy
    2 PUT      PutBucketPolicy
    2 DELETE   DeleteBucketPolicy
bucket ?policyStatus
    2 GET      GetBucketPolicyStatus
bucket ?publicAccessBlock
    2 GET      GetPublicAccessBlock GetBucketPublicAccessBlock
    2 PUT      PutPublicAccessBlock PutBucketPublicAccessBlock
    2 DELETE   DeletePublicAccessBlock PutBucketPublicAccessBlock
bucket ?replication
    3 GET      GetBucketReplication GetReplicationConfiguration
    3 PUT      PutBucketReplication PutReplicationConfiguration
    3 DELETE   DeleteBucketReplication PutReplicationConfiguration
bucket ?requestPayment
    2 GET      GetBucketRequestPayment
    3 PUT      PutBucketRequestPayment
bucket ?session
    3 GET      CreateSession
bucket ?tagging
    2 GET      GetBucketTagging
    2 PUT      PutBucketTagging -
    2 DELETE   DeleteBucketTagging PutBucketTagging
bucket ?uploads
    1 GET      ListMultipartUploads ListBucketMultipartUploads
bucket ?versioning
    1 GET      GetBucketVersioning
    1 PUT      PutBucketVersioning
bucket ?versions
    1 GET      ListObjectVersions ListBucketVersions
bucket ?website
    2 GET      GetBucketWebsite
    2 PUT      PutBucketWebsite
    2 DELETE   DeleteBucketWebsite
object
    1 GET      GetObject GetObject|GetObjectVersion
    1 HEAD     HeadObject GetObject|GetObjectVersion
    1 PUT      PutObject
    1 PUT+copy CopyObject PutObject
    1 DELETE   DeleteObject DeleteObject|DeleteObjectVersion
    2 OPTIONS  Preflight -
object ?acl
    1 GET      GetObjectAcl GetObjectAcl|GetObjectVersionAcl
    1 PUT      PutObjectAcl PutObjectAcl|PutObjectVersionAcl
object ?annotation
    3 GET+id   GetObjectAnnotation
    3 GET      ListObjectAnnotations
    3 PUT      PutObjectAnnotation
    3 DELETE   DeleteObjectAnnotation
object ?attributes
    2 GET      GetObjectAttributes GetObjectAttributes|GetObjectVersionAttributes
object ?encryption
    3 PUT      UpdateObjectEncryption
object ?legal-hold
    2 GET      GetObjectLegalHold
    2 PUT      PutObjectLegalHold -
object ?renameObject
    3 PUT      RenameObject
object ?restore
    3 POST     RestoreObject
object ?retention
    2 GET      GetObjectRetention
    2 PUT      PutObjectRetention -
object ?select
    3 POST     SelectObjectContent GetObject
object ?tagging
    2 GET      GetObjectTagging GetObjectTagging|GetObjectVersionTagging
    2 PUT      PutObjectTagging -
    2 DELETE   DeleteObjectTagging DeleteObjectTagging|DeleteObjectVersionTagging
object ?torrent
    3 GET      GetObjectTorrent GetObjectTorrent|GetObjectVersionTorrent
object ?uploadId
    1 GET      ListParts ListMultipartUploadParts
    1 PUT      UploadPart PutObject
    1 PUT+copy UploadPartCopy PutObject
    1 POST     CompleteMultipartUpload PutObject
    1 DELETE   AbortMultipartUpload
object ?uploads
    1 POST     CreateMultipartUpload PutObject
"""


def _parse(table: str) -> Iterator[Operation]:
    level, subresource = Level.SERVICE, ""
    for line in table.strip().splitlines():
        if not line.startswith(" "):
            word, _, subresource = line.partition(" ?")
            level = Level[word.upper()]
            continue
        priority, selector, name, *rest = line.split()
        method, _, variant = selector.partition("+")
        action, _, version_action = (rest[0] if rest else name).partition("|")
        if action == "-":
            action, version_action = "", ""
        yield Operation(
            name,
            method,
            level,
            subresource,
            Variant(variant),
            action and f"s3:{action}",
            action and f"s3:{version_action or action}",
            int(priority),
        )


OPERATIONS = tuple(_parse(_TABLE))
SUBRESOURCES = frozenset(one.subresource for one in OPERATIONS if one.subresource)
"""The query parameters that select an operation.

All others are ignored, or belong to an operation.
"""
