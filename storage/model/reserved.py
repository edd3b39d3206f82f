"""Names that are reserved for the system. They begin with NUL, which clients cannot use in names.

Such containers are not listed in their account and not counted among its containers. Their contents
count in the account's bytes. Tier objects and the parts of multipart objects count in their bucket.

A bucket's hidden containers are named `prefix bucket NUL id`. Those of a bucket that was created
before the feature `BUCKET_IDS` lack the id, so all such buckets of one name share them.
"""

from __future__ import annotations

from typing import Final

from storage.model.container import ContainerRecord
from storage.model.path import RESERVED_PREFIX

SYSTEM_ACCOUNT: Final = "\0atoll"
"""The cluster's own account."""

CONTROL_ACCOUNT: Final = "\0control"
"""The account with the services' commit log, its checkpoints, and the lease on the services."""

BUCKET_NAMES: Final = "buckets"
"""The system account's container of claimed bucket names: one object for each S3 bucket."""

ACCESS_KEYS: Final = "keys"
"""Its container of access keys of users in `users.toml`: one object for each."""

DIRECTORIES: Final = "iam"
"""Its container of IAM directories: one object for each storage account that has one."""

SYNCHRONIZED: Final = "sync"
"""Its container of notes: one object for each container with changes to send to other clusters."""

QUOTA_SLICE_TABLES: Final = "quotas"
"""Its container of quotas' slice tables: one object for each limited container or account."""

RINGS: Final = "rings"
"""Its container of the newest rings: one object."""

MOVES: Final = "moves"
"""Its container of orders: one object for each container that moves to another storage policy."""

IAM_KEYS: Final = "iam-keys"
"""Its container of IAM access keys: one object for each, which names the directory it is in."""

INSTANCE_SESSIONS: Final = "instance-sessions"
"""Its container of the unexpired sessions of instance profiles: one object for each."""

IMPORTS: Final = "imports"
"""Its container of imports from other stores: one object for each."""

IMPORT_FAILURES: Final = "import-failures"
"""Its container of the versions that an import could not copy: one object for each."""

IMPORT_DELETIONS: Final = "import-deletions"
"""Its container of the versions that were deleted here during an import: one object for each."""

EVENT_FEED: Final = "event-feed"
"""Its container of the recent events of watched buckets: one object for each."""

DEFERRED_REPLICATION: Final = "replication-deferred"
"""Its container of changes that have left the event queues unsent: one object for each."""

VOLUMES: Final = "volumes"
"""Its container of the registers and families of volumes."""

VOLUME_SEGMENTS: Final = "volume-segments"
"""Its container of their closed segments."""

CINDER_ACCOUNTS: Final = "\0volume-"
"""The prefix of the accounts with Cinder's backups: one for each project."""

VOLUME_BACKUPS: Final = "volume-backups"
"""The container of backups in such an account, and in that of the first user."""

BACKUP_FENCE: Final = "fence"
"""Its object that a removal of backups writes before it deletes anything."""

TIERS: Final = "\0tier\0"
"""The prefix of all containers of tier objects."""
_UPLOADS: Final = "\0uploads\0"
_PARTS: Final = "\0parts\0"
_CONFIGURATION: Final = "\0config\0"


def is_reserved(name: str) -> bool:
    """Tell whether the name of an account or container is reserved."""
    return name.startswith(RESERVED_PREFIX)


def holds_user_data(account: str, container: str) -> bool:
    """Return whether objects come from clients or services, and not from the store itself.

    Tier objects do not count, because they are the stored form of another object.
    """
    is_hidden = is_reserved(container) and not bucket_of_parts(container)
    return not is_hidden and account not in (SYSTEM_ACCOUNT, CONTROL_ACCOUNT)


def uploads_of(bucket: ContainerRecord) -> str:
    """Return the container of a bucket's open multipart uploads."""
    return _name(_UPLOADS, bucket.name, bucket.naming_id)


def parts_of(bucket: ContainerRecord) -> str:
    """Return the container of the parts of a bucket's multipart objects."""
    return parts_name(bucket.name, bucket.naming_id)


def configuration_of(bucket: ContainerRecord) -> str:
    """Return the container of a bucket's configuration documents."""
    return _name(_CONFIGURATION, bucket.name, bucket.naming_id)


def tier_of(bucket: ContainerRecord, policy: int) -> str:
    """Return the container of a bucket's payloads in another policy; see `storage.model.tiers`."""
    return tier_name(bucket.name, bucket.naming_id, policy)


def hidden_of(bucket: ContainerRecord) -> tuple[str, ...]:
    """Return a bucket's hidden containers, except those of its tier objects."""
    return uploads_of(bucket), parts_of(bucket), configuration_of(bucket)


def parts_name(bucket: str, naming_id: str) -> str:
    """Return what `parts_of` does, for a caller that has no record of the bucket."""
    return _name(_PARTS, bucket, naming_id)


def tier_name(bucket: str, naming_id: str, policy: int) -> str:
    """Return what `tier_of` does, for a caller that has no record of the bucket."""
    return _name(f"{TIERS}{policy}\0", bucket, naming_id)


def _name(prefix: str, bucket: str, naming_id: str) -> str:
    return f"{prefix}{bucket}\0{naming_id}" if naming_id else prefix + bucket


def is_uploads(container: str) -> bool:
    """Tell whether a container holds a bucket's open multipart uploads."""
    return container.startswith(_UPLOADS)


def is_configuration(container: str) -> bool:
    """Tell whether a container holds a bucket's configuration documents."""
    return container.startswith(_CONFIGURATION)


def is_hidden_of(container: str, bucket: ContainerRecord) -> bool:
    """Tell whether a bucket uses a hidden container, as opposed to another bucket of its name."""
    return parse_hidden(container) == (bucket.name, bucket.naming_id)


def parse_hidden(container: str) -> tuple[str, str]:
    """Return the name and `naming_id` of a hidden container's bucket; both empty for any other."""
    if container.startswith(TIERS):
        rest = container.split("\0", 3)[3]
    elif container.startswith((_UPLOADS, _PARTS, _CONFIGURATION)):
        rest = container.split("\0", 2)[2]
    else:
        return "", ""
    bucket, _, naming_id = rest.rpartition("\0")
    return (bucket, naming_id) if bucket else (rest, "")


def bucket_of_hidden(container: str) -> str:
    """Return the bucket that a hidden container or a tier belongs to; empty for any other."""
    return parse_hidden(container)[0]


def bucket_of_parts(container: str) -> str:
    """Return the bucket that a container of parts belongs to; empty for any other container."""
    return bucket_of_hidden(container) if container.startswith(_PARTS) else ""


def bucket_of_payloads(container: str) -> str:
    """Return the bucket that a container of parts or tier objects belongs to; otherwise empty."""
    return bucket_of_hidden(container) if container.startswith((_PARTS, TIERS)) else ""
