"""The store's formats and messages that older releases do not understand; see `atoll.features`."""

from __future__ import annotations

from collections.abc import Collection

from atoll import __version__
from atoll.features import Announcement, ReleaseFeature, Scope, declared_in

STORED_SUMS = ReleaseFeature("stored_sums", "0.3.0", Scope.PEER, "reads with stored checksums")
"""The node can send blocks unverified, with their checksums; see `storage.rpc.remote_payload`."""
UPLOAD_MODES = ReleaseFeature("upload_modes", "0.3.0", Scope.PEER, "fragment uploads in one call")
"""The node has the method `put_fragment`, and its `create_payload` takes an `UploadMode`."""
STANDINGS = ReleaseFeature("standings", "0.3.0", Scope.PEER, "batched record reads")
"""The node answers `storage.replica.reads.STANDINGS`."""
SPARSE_PAGE = ReleaseFeature("sparse_page", "0.4.0", Scope.PEER, "listings that skip deleted rows")
SPARSE_RANGES = ReleaseFeature(
    "sparse_ranges", "0.4.0", Scope.PEER, "counts that skip deleted rows"
)
UNSHARDED_ENTRIES = ReleaseFeature(
    "unsharded_entries", "0.4.0", Scope.PEER, "part listings in one round trip"
)
BANS = ReleaseFeature("bans", "0.4.0", Scope.PEER, "checks for abandoned bucket deletions")
ACCEPTED_LOSS = ReleaseFeature("loss", "0.5.0", Scope.PEER, "checks for returning failed writes")
REMOTE_REPLACEMENT = ReleaseFeature("replace", "0.3.0", Scope.PEER, "remote disk replacements")
JOIN_CLASSES = ReleaseFeature("join-classes", "0.3.0", Scope.PEER, "joins with device classes")
HEALING = ReleaseFeature("healing", "0.3.0", Scope.PEER, "automatic repairs and weight changes")
"""The node can follow a ring change that replaces another, or that swaps voters one by one.

All nodes are checked before each use. Nothing lasts beyond the change, so no node is excluded.
"""
VOLUME_CHANNELS = ReleaseFeature(
    "volume-channels", "0.4.0", Scope.PEER, "native connections for volumes"
)
"""The node accepts the connections of `storage.volume.channels`."""
READ_CHANNELS = ReleaseFeature("read-channels", "0.5.0", Scope.PEER, "native reads between nodes")
"""The node knows the connections of `storage.node.read_channels`."""
RECOVERY = ReleaseFeature("recovery", "0.4.0", Scope.PEER, "recoveries from a lost majority")
"""The node takes the rings of `storage.fleet.recovery`, and gives lost devices no vote."""
NODE_MOVES = ReleaseFeature(
    "node-moves", "0.5.0", Scope.PEER, "simultaneous address changes and checks for copied nodes"
)
"""The node reads `storage.node.routes`, accepts rings that it is sent, and sends its address."""

SHARDS = ReleaseFeature("shards", "0.3.0", Scope.CLUSTER, "sharded containers")
TIERS = ReleaseFeature("tiers", "0.3.0", Scope.CLUSTER, "storage tiers and policy changes")
IMPORTING = ReleaseFeature("importing", "0.3.0", Scope.CLUSTER, "imports")
OIDC = ReleaseFeature("oidc", "0.3.0", Scope.CLUSTER, "IAM OpenID Connect providers")
INSTANCE_PROFILES = ReleaseFeature(
    "instance-profiles", "0.3.0", Scope.CLUSTER, "IAM instance profiles"
)
FEATURE_RECORDS = ReleaseFeature("feature-records", "0.4.0", Scope.CLUSTER, "feature records")
"""The node records the features that it uses, and checks joining nodes against the record."""
IMPORT_TOKENS = ReleaseFeature(
    "import-tokens", "0.4.0", Scope.CLUSTER, "imports with session tokens"
)
BACKUP_PATCHES = ReleaseFeature(
    "backup-patches", "0.4.0", Scope.CLUSTER, "block-level incremental volume backups"
)
SPLIT_RINGS = ReleaseFeature("split-rings", "0.4.0", Scope.CLUSTER, "split rings")
PACKS = ReleaseFeature("packs", "0.4.0", Scope.CLUSTER, "pack files")
SEPARATE_INDEXES = ReleaseFeature(
    "separate-indexes", "0.4.0", Scope.CLUSTER, "indexes on other disks"
)
GROWING_INDEXES = ReleaseFeature("growing-indexes", "0.4.0", Scope.CLUSTER, "indexes that grow")
LISTING_CLASSES = ReleaseFeature(
    "listing-classes", "0.4.0", Scope.CLUSTER, "device classes for listings"
)
REPEATED_SIDS = ReleaseFeature(
    "repeated-sids", "0.4.0", Scope.CLUSTER, "bucket policies that repeat a Sid"
)
VOLUME_RESERVATIONS = ReleaseFeature(
    "volume-reservations", "0.4.0", Scope.CLUSTER, "reserved space for volumes"
)
VOLUME_FAILOVER = ReleaseFeature(
    "volume-failover", "0.4.0", Scope.CLUSTER, "failover attachments of volumes"
)
SITES = ReleaseFeature("sites", "0.4.0", Scope.CLUSTER, "standby sites and stored targets")
WATCHES = ReleaseFeature("watches", "0.4.0", Scope.CLUSTER, "watches of buckets")
VOLUME_ENCRYPTION = ReleaseFeature("volume-encryption", "0.4.0", Scope.CLUSTER, "encrypted volumes")
KEY_ROTATION = ReleaseFeature(
    "key-rotation", "0.4.0", Scope.CLUSTER, "key rotations and expiring join tokens"
)
ADMINISTRATION = ReleaseFeature(
    "administration", "0.4.0", Scope.CLUSTER, "cluster settings and online master keys"
)
PUBLICATION = ReleaseFeature(
    "publication", "0.5.0", Scope.CLUSTER, "buckets that are published through both APIs"
)
"""The node obeys `storage.s3.access.publication.PUBLISHED`."""
SITE_MARKS = ReleaseFeature("site-marks", "0.5.0", Scope.CLUSTER, "checks for restored sites")
"""The site's record has the fields of `storage.sites.marks`, and workers serve the call `mark`.

Devices accept `storage.model.mutation.LogVersions`.
"""
TRASH = ReleaseFeature("trash", "0.5.0", Scope.CLUSTER, "restores from the trash")
"""Devices keep what `storage.model.trash` describes, and take its mutations and reads."""
BUCKET_IDS = ReleaseFeature("bucket-ids", "0.5.0", Scope.CLUSTER, "hidden containers by bucket id")
"""The node obeys `storage.model.container.NAMING`."""
KEPT_LISTINGS = ReleaseFeature(
    "kept-listings", "0.5.0", Scope.CLUSTER, "complete listings of accounts that are created again"
)
"""Devices accept reports for deleted accounts, whose next generation keeps their id."""
REFUNDS = ReleaseFeature("refunds", "0.5.0", Scope.CLUSTER, "quota refunds for deleted parts")
"""The node obeys `storage.model.object.REFUNDED`, and answers `storage.replica.reads.REFUNDS`."""
GRANTS = ReleaseFeature("grants", "0.5.0", Scope.CLUSTER, "native reads and leases on access keys")
"""The node acknowledges changes only after `storage.proxy.agreement.lease_terms` allows it."""
EARLY_WRITES = ReleaseFeature("early-writes", "0.5.0", Scope.CLUSTER, "writes during hashing")
"""Disk processes accept `storage.model.mutation.WriteEarly`."""
BACKUP_FENCING = ReleaseFeature(
    "backup-fencing", "0.5.0", Scope.CLUSTER, "fenced removals of volume backups"
)
"""The node obeys `storage.volume.backup_fence`, and takes an empty list for a reservation."""
ADOPTED_SEGMENTS = ReleaseFeature(
    "adopted-segments", "0.5.0", Scope.CLUSTER, "closing replicated volume segments in place"
)
"""The node serves `storage.volume.segments.adoption`, and reads version 2 of closed segments."""
CHANGE_QUEUE = ReleaseFeature("change-queue", "0.5.0", Scope.CLUSTER, "queued ring changes")
"""The node reads version 2 of `storage.placement.rings_file`, and starts queued changes."""
LARGE_POLICIES = ReleaseFeature(
    "large-policies", "0.5.0", Scope.CLUSTER, "managed policies of more than 20 KiB"
)
VERSION_LIMITS = ReleaseFeature(
    "version-limits",
    "0.5.0",
    Scope.CLUSTER,
    "lifecycle rules that only limit the number of versions",
)
MINIO_WEBHOOKS = ReleaseFeature(
    "minio-webhooks", "0.5.0", Scope.CLUSTER, "notification rules for MinIO's webhooks"
)
"""An older keeper would drop their events, and ignore a whole document whose rules overlap."""
AWS_RECORDS = ReleaseFeature(
    "aws-records",
    "0.5.0",
    Scope.CLUSTER,
    "classic load balancers, TCP checks of target groups, scheduled actions and EC2's secondary "
    "private addresses",
)
"""Older services would ignore the first, fail on the second, drop the third and lease the last."""

FEATURES = declared_in(globals())  # declare features above this line
CLUSTER_FEATURES = tuple(one for one in FEATURES if one.scope is Scope.CLUSTER)
NAMES = frozenset(one.name for one in FEATURES)
THIS_RELEASE = Announcement(__version__, NAMES)


def named(names: Collection[str]) -> list[ReleaseFeature]:
    """Return the cluster features that have these names."""
    return [one for one in CLUSTER_FEATURES if one.name in names]
