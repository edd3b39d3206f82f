"""Names that are reserved for the system. They begin with NUL, which clients cannot use in names.

Such containers are not listed in their account and not counted among its containers. Their contents
count in the account's bytes. Tier objects and the parts of multipart objects count in their bucket.
"""

from __future__ import annotations

from typing import Final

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

QUOTA_LEDGERS: Final = "quotas"
"""Its container of quota ledgers: one object for each limited container or account."""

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

TIERS: Final = "\0tier\0"
"""The prefix of all containers of tier objects."""


def is_reserved(name: str) -> bool:
    """Tell whether the name of an account or container is reserved."""
    return name.startswith(RESERVED_PREFIX)


def holds_user_data(account: str, container: str) -> bool:
    """Return whether objects come from clients or services, and not from the store itself.

    Tier objects do not count, because they are the stored form of another object.
    """
    is_hidden = is_reserved(container) and not bucket_of_parts(container)
    return not is_hidden and account not in (SYSTEM_ACCOUNT, CONTROL_ACCOUNT)


def uploads_of(container: str) -> str:
    """Return the container of a bucket's open multipart uploads."""
    return f"\0uploads\0{container}"


def is_uploads(container: str) -> bool:
    """Tell whether a container holds a bucket's open multipart uploads."""
    return container.startswith(uploads_of(""))


def parts_of(container: str) -> str:
    """Return the container of the parts of a bucket's multipart objects."""
    return f"\0parts\0{container}"


def bucket_of_parts(container: str) -> str:
    """Return the bucket that a container of parts belongs to; empty for any other container."""
    start = parts_of("")
    return container[len(start) :] if container.startswith(start) else ""


def tier_of(container: str, policy: int) -> str:
    """Return the container of a bucket's payloads in another policy; see `storage.model.tiers`."""
    return f"{TIERS}{policy}\0{container}"


def bucket_of_payloads(container: str) -> str:
    """Return the bucket that a container of parts or tier objects belongs to; otherwise empty."""
    if container.startswith(TIERS):
        return container[len(TIERS) :].partition("\0")[2]
    return bucket_of_parts(container)


def configuration_of(container: str) -> str:
    """Return the container of a bucket's configuration documents."""
    return f"\0config\0{container}"


def hidden_of(container: str) -> tuple[str, ...]:
    """Return all hidden containers of a bucket, which are deleted with it."""
    return uploads_of(container), parts_of(container), configuration_of(container)


def bucket_of_hidden(container: str) -> str:
    """Return the bucket that a hidden container or a tier belongs to; empty for any other."""
    for prefix in hidden_of(""):
        if container.startswith(prefix):
            return container[len(prefix) :]
    return bucket_of_payloads(container)
