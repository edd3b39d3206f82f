"""The buckets of a run: their features, and the state of the client that writes to each."""

import random
from collections import Counter, defaultdict
from dataclasses import dataclass, field
from functools import partial
from itertools import product

from tests.model_checker.client import Client, retry
from tests.model_checker.cluster import REPLICA_ARN, REPLICA_BUCKET, WEBHOOK_ARN
from tests.model_checker.model import ENABLED, BucketModel

FEATURES = {
    "locked": {"versions", "lock", "encryption", "replication", "notifications"},
    "switched": {"versions", "suspension"},
    "plain": {"encryption", "quota", "sync"},
}
SLOW_FEATURES = {
    "locked": {"inventory"},
    "switched": {"import"},
    "plain": {"logging", "expiration", "publication"},
}
"""Only in long runs: they need commands or nodes of one release, or wait for a duty's round."""
REPORTS = "reports"
"""The bucket for inventories and access logs."""
SEGMENTS = "segments"
"""The container of what large objects and symlinks refer to. Nothing in it is overwritten."""
KEYS = ["".join(parts) for parts in product(("", "a/", "ä b+"), ("", "c//"), ("1", "2"))]
_LOCK = {"x-amz-bucket-object-lock-enabled": "true"}
_ENCRYPTION = """<ServerSideEncryptionConfiguration><Rule><ApplyServerSideEncryptionByDefault>
<SSEAlgorithm>AES256</SSEAlgorithm>
</ApplyServerSideEncryptionByDefault></Rule></ServerSideEncryptionConfiguration>"""
_LIFECYCLE = """<LifecycleConfiguration><Rule><Status>Enabled</Status>
<Filter><ObjectSizeGreaterThan>1000</ObjectSizeGreaterThan></Filter>
<Transition><Days>1</Days><StorageClass>GLACIER</StorageClass></Transition>
<NoncurrentVersionTransition><NoncurrentDays>1</NoncurrentDays><StorageClass>GLACIER</StorageClass>
</NoncurrentVersionTransition></Rule>
<Rule><Status>Enabled</Status><Filter><Prefix>expiring/</Prefix></Filter>
<Expiration><Days>1</Days></Expiration></Rule></LifecycleConfiguration>"""
_REPLICATION = f"""<ReplicationConfiguration><Role></Role><Rule><Status>Enabled</Status>
<Priority>1</Priority><Filter></Filter><Destination><Bucket>{REPLICA_ARN}</Bucket></Destination>
<DeleteMarkerReplication><Status>Enabled</Status></DeleteMarkerReplication>
</Rule></ReplicationConfiguration>"""
_NOTIFICATION = f"""<NotificationConfiguration><QueueConfiguration><Queue>{WEBHOOK_ARN}</Queue>
<Event>s3:ObjectCreated:*</Event></QueueConfiguration></NotificationConfiguration>"""
_LOGGING = f"""<BucketLoggingStatus><LoggingEnabled><TargetBucket>{REPORTS}</TargetBucket>
<TargetPrefix>logs/</TargetPrefix></LoggingEnabled></BucketLoggingStatus>"""
_INVENTORY = f"""<InventoryConfiguration><Id>{{}}</Id><IsEnabled>true</IsEnabled>
<Destination><S3BucketDestination><Bucket>arn:aws:s3:::{REPORTS}</Bucket><Format>CSV</Format>
</S3BucketDestination></Destination><Schedule><Frequency>Daily</Frequency></Schedule>
<IncludedObjectVersions>All</IncludedObjectVersions>
<OptionalFields><Field>Size</Field></OptionalFields></InventoryConfiguration>"""


@dataclass
class Bucket:
    """A bucket, its only client, and its model.

    Attributes:
        uploads: key, query, label and parts of each multipart upload that awaits completion.
        trace: the operations on each key, for the report of a violation.
        counts: how often each operation ran, or found the store unavailable.
    """

    name: str
    features: set[str]
    client: Client
    random: random.Random
    model: BucketModel = field(default_factory=lambda: BucketModel("", dict.fromkeys(KEYS, ())))
    uploads: list[tuple] = field(default_factory=list)
    trace: dict[str, list[str]] = field(default_factory=lambda: defaultdict(list))
    counts: Counter[str] = field(default_factory=Counter)

    def s3(self, method: str, key: str, *args, **kwargs):
        return self.client.s3(method, f"{self.name}/{key}", *args, **kwargs)

    def swift(self, method: str, key: str, *args, **kwargs):
        return self.client.swift(method, f"{self.name}/{key}", *args, **kwargs)

    def create(self, remote: Client) -> None:
        _create(self.client, self.name, _LOCK if "lock" in self.features else {})
        self._configure("lifecycle", _LIFECYCLE)
        if "versions" in self.features:
            self.set_versioning(ENABLED)
        if "encryption" in self.features:
            self._configure("encryption", _ENCRYPTION)
        if "replication" in self.features:
            _create(remote, REPLICA_BUCKET, _LOCK)
            self._configure("replication", _REPLICATION)
        if "notifications" in self.features:
            self._configure("notification", _NOTIFICATION)
        if self.features & {"logging", "inventory"}:
            acl = {"x-amz-acl": "log-delivery-write", "x-amz-object-ownership": "ObjectWriter"}
            _create(self.client, REPORTS, acl)
        if "logging" in self.features:
            self._configure("logging", _LOGGING)
        if "inventory" in self.features:
            self.add_inventory("early")
        if "quota" in self.features:
            self._set_headers({"x-container-meta-quota-bytes": str(2**30)})
        if "sync" in self.features:
            key = {"x-container-sync-key": "container key"}
            retry(partial(remote.swift, "PUT", self.name, headers=key))
            target = f"//realm/remote/{remote.account}/{self.name}"
            self._set_headers(key | {"x-container-sync-to": target})

    def set_versioning(self, status: str) -> None:
        document = f"<VersioningConfiguration><Status>{status}</Status></VersioningConfiguration>"
        self._configure("versioning", document)
        self.model.versioning = status

    def add_inventory(self, name: str) -> None:
        self._configure("inventory", _INVENTORY.format(name), id=name)

    def _configure(self, subresource: str, document: str, **query: str) -> None:
        query[subresource] = ""
        retry(partial(self.client.s3, "PUT", self.name, query, body=document.encode()))

    def _set_headers(self, headers: dict[str, str]) -> None:
        retry(partial(self.client.swift, "POST", self.name, headers=headers))


def _create(client: Client, name: str, headers: dict[str, str]) -> None:
    retry(partial(client.s3, "PUT", name, headers=headers, statuses=(200, 409)))
