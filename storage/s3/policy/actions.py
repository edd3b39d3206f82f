"""The actions of S3 and their types of resources (Service Authorization Reference, "Amazon S3")."""

from __future__ import annotations

import re
from collections.abc import Iterable
from functools import lru_cache

from storage.s3.policy.glob import Glob
from storage.s3.policy.keys import IAM, S3, STS

SERVICE_ACTIONS = frozenset(("ListAllMyBuckets", "CreateJob", "ListAccessPoints"))

_BUCKET_ACTIONS_LIST = """
    CreateBucket DeleteBucket DeleteBucketPolicy DeleteBucketWebsite
    GetAccelerateConfiguration GetAnalyticsConfiguration GetBucketAcl GetBucketCORS
    GetBucketLocation GetBucketLogging GetBucketNotification GetBucketObjectLockConfiguration
    GetBucketOwnershipControls GetBucketPolicy GetBucketPolicyStatus GetBucketPublicAccessBlock
    GetBucketRequestPayment GetBucketTagging GetBucketVersioning GetBucketWebsite
    GetEncryptionConfiguration GetIntelligentTieringConfiguration GetInventoryConfiguration
    GetLifecycleConfiguration GetMetricsConfiguration GetReplicationConfiguration
    ListBucket ListBucketMultipartUploads ListBucketVersions ListTagsForResource
    PutAccelerateConfiguration PutAnalyticsConfiguration PutBucketAcl PutBucketCORS
    PutBucketLogging PutBucketNotification PutBucketObjectLockConfiguration
    PutBucketOwnershipControls PutBucketPolicy PutBucketPublicAccessBlock
    PutBucketRequestPayment PutBucketTagging PutBucketVersioning PutBucketWebsite
    PutEncryptionConfiguration PutIntelligentTieringConfiguration PutInventoryConfiguration
    PutLifecycleConfiguration PutMetricsConfiguration PutReplicationConfiguration
    TagResource UntagResource
"""
BUCKET_ACTIONS = frozenset(_BUCKET_ACTIONS_LIST.split())

_OBJECT_ACTIONS_LIST = """
    AbortMultipartUpload BypassGovernanceRetention DeleteObject DeleteObjectTagging
    DeleteObjectVersion DeleteObjectVersionTagging GetObject GetObjectAcl GetObjectAttributes
    GetObjectLegalHold GetObjectRetention GetObjectTagging GetObjectTorrent GetObjectVersion
    GetObjectVersionAcl GetObjectVersionAttributes GetObjectVersionForReplication
    GetObjectVersionTagging GetObjectVersionTorrent InitiateReplication
    ListMultipartUploadParts ObjectOwnerOverrideToBucketOwner PutObject PutObjectAcl
    PutObjectLegalHold PutObjectRetention PutObjectTagging PutObjectVersionAcl
    PutObjectVersionTagging ReplicateDelete ReplicateObject ReplicateTags RestoreObject
    UpdateObjectEncryption
"""
OBJECT_ACTIONS = frozenset(_OBJECT_ACTIONS_LIST.split())

_LEVELS = (
    (SERVICE_ACTIONS, "service"),
    (BUCKET_ACTIONS, "bucket"),
    (OBJECT_ACTIONS, "object"),
)
ALL_ACTIONS = {f"s3:{name}": level for names, level in _LEVELS for name in names}
"""Action → type of its resource: "service", "bucket" or "object"."""

_MINIO_LEVELS = (
    ("DeleteBucketCors ForceDeleteBucket GetBucketCors GetBucketQOS HeadBucket", "bucket"),
    ("ListenBucketNotification ListenNotification PutBucketCors PutBucketQOS", "bucket"),
    ("PutObjectFanOut ResetBucketReplicationState", "object"),
)
MINIO_ACTIONS = {f"s3:{name}": level for names, level in _MINIO_LEVELS for name in names.split()}
"""The same for the actions that only MinIO has, or that it spells differently."""

WEB_IDENTITY_ACTION = "sts:AssumeRoleWithWebIdentity"
_STS_ACTIONS = ("AssumeRole", "GetCallerIdentity", "GetFederationToken", "GetSessionToken")
_WILDCARD = re.compile(r"[*?]")


@lru_cache(maxsize=1024)
def actions_like(pattern: Glob) -> frozenset[str]:
    """Return the actions of S3 that match a pattern, ignoring case."""
    return frozenset(name for name in ALL_ACTIONS if pattern.matches(name, {}, ignore_case=True))


def levels_of(pattern: Glob, *, is_like_minio: bool) -> set[str]:
    """Return the types of resources of the actions of S3 that match a pattern."""
    levels = {ALL_ACTIONS[name] for name in actions_like(pattern)}
    if is_like_minio:
        levels |= {level for name, level in MINIO_ACTIONS.items() if pattern.matches(name, {})}
    return levels


def services_of(patterns: Iterable[Glob]) -> frozenset[str]:
    """Return the services here that have an action which matches one of the patterns."""
    return frozenset(service for pattern in patterns for service in _services_like(pattern))


@lru_cache(maxsize=1024)
def _services_like(pattern: Glob) -> frozenset[str]:
    found = {S3} if actions_like(pattern) else set[str]()
    if any(pattern.matches(f"{STS}:{name}", {}, ignore_case=True) for name in _STS_ACTIONS):
        found.add(STS)
    head, prefix = _WILDCARD.split(pattern.text.lower())[0], f"{IAM}:"
    if head.startswith(prefix) or prefix.startswith(head):
        found.add(IAM)
    return frozenset(found)


def is_exposing(action: str) -> bool:
    """Tell whether an action allows reading or writing a bucket's data.

    The list is AWS's (the "bad actions" in "The meaning of public").
    """
    name = action.removeprefix("s3:")
    return name.startswith(("Get", "List", "Delete", "Put")) or name in (
        "AbortMultipartUpload",
        "RestoreObject",
    )
