"""Keys in the metadata of containers and objects that only S3's code sets.

Clients do not see them.
"""

from __future__ import annotations

from storage.model import container as container_record

REGION = "x-s3-region"
"""The region in which the bucket was created."""

VERSIONING = container_record.VERSIONING
"""A value of `storage.proxy.engine.Versioning`; absent if versioning was never enabled."""

OBJECT_LOCK = "x-s3-object-lock"
"""`ON` if objects in the bucket may be locked."""

REPLICATION_STATUS = "x-amz-replication-status"
"""In an object's system metadata: the status of its replication to another store."""

REPLICA = "x-s3-replica"
"""In an object's or delete marker's system metadata: it is a replica, of the write named here."""

REPLICATED = "x-s3-replicated"
"""In an object's system metadata: the destinations that have it, with its version there."""

REPLICA_ETAGS = "x-s3-replica-etags"
"""In an object's system metadata: the ETag that each destination gave its replica."""

REPLICATED_ETAG = "x-s3-replicated-etag"
"""In a symlink's or dynamic manifest's system metadata: the ETag of the data that was sent."""

ON = "Enabled"
