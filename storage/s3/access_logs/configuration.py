"""The document BucketLoggingStatus, and the check whether its target accepts logs.

Amazon S3 API Reference, "PutBucketLogging"; S3 User Guide, "Enabling Amazon S3 server access
logging".
"""

from __future__ import annotations

from typing import NamedTuple

from storage.model.container import ContainerRecord
from storage.s3.access.acl import ACL, LOG_DELIVERY, Permission, parse_acl
from storage.s3.access.global_keys import service_keys
from storage.s3.access.owner import id_of
from storage.s3.documents import allow_only, only, parse_document
from storage.s3.errors import S3Error
from storage.s3.policy import ARN_PREFIX, Caller, Policy, Question, Verdict

LOGGING = "logging"
ROOT = "BucketLoggingStatus"
SERVICE = "logging.s3.amazonaws.com"
_DATE_SOURCES = ("EventTime", "DeliveryTime")


class LogTarget(NamedTuple):
    """Where a bucket's log goes.

    Attributes:
        bucket: name of the target bucket.
        date_source: "EventTime" or "DeliveryTime" if the names contain source and date, and so
            which date; otherwise empty.
    """

    bucket: str
    prefix: str
    date_source: str = ""


def parse_logging(data: bytes) -> LogTarget | None:
    """Return the target that a document configures, or None if it turns logging off.

    Raises:
        S3Error: MalformedXML, or NotImplemented for grants on log objects.
    """
    root = parse_document(data, ROOT)
    allow_only(root, "LoggingEnabled")
    enabled = root.find("LoggingEnabled")
    if enabled is None:
        return None
    allow_only(enabled, "TargetBucket", "TargetPrefix", "TargetGrants", "TargetObjectKeyFormat")
    bucket, prefix = only(enabled, "TargetBucket"), only(enabled, "TargetPrefix")
    if not bucket or prefix is None:
        raise S3Error("MalformedXML")
    grants = enabled.find("TargetGrants")
    if grants is not None and grants.children:
        raise S3Error("NotImplemented", "Log objects belong to the target bucket's owner alone.")
    form = enabled.find("TargetObjectKeyFormat")
    if form is None:
        return LogTarget(bucket, prefix)
    allow_only(form, "SimplePrefix", "PartitionedPrefix")
    if len(form.children) != 1:
        raise S3Error("MalformedXML")
    partitioned = form.find("PartitionedPrefix")
    if partitioned is None:
        return LogTarget(bucket, prefix)
    source = only(partitioned, "PartitionDateSource") or "DeliveryTime"
    if source not in _DATE_SOURCES:
        raise S3Error("MalformedXML")
    return LogTarget(bucket, prefix, source)


def takes_logs(
    source: ContainerRecord, target: ContainerRecord, key: str, policy: Policy | None
) -> bool:
    """Tell whether log objects of a bucket may be written to another bucket.

    Either the target's access control list must grant WRITE to the log delivery group, or its
    policy must allow the logging service to put objects. A denial in the policy always applies.
    """
    if source.account != target.account:
        return False
    caller = Caller("service", "", f"Service:{SERVICE}", is_root=False)
    keys = service_keys(SERVICE, f"{ARN_PREFIX}{source.name}", id_of(source.account))
    resource = f"{ARN_PREFIX}{target.name}/{key}"
    verdict = Verdict.SILENT
    if policy is not None:
        verdict = policy.judge(Question(caller, "s3:PutObject", resource, keys))
    if verdict is not Verdict.SILENT:
        return verdict is not Verdict.DENIED
    stored = target.values.get(ACL)
    return stored is not None and parse_acl(stored).permits(
        LOG_DELIVERY, Permission.WRITE, is_known=False, is_public=False
    )
