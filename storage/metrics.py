"""The store's metrics."""

from __future__ import annotations

from atoll.metrics.table import LATENCY_BOUNDS_S, Metric

REQUESTS = Metric(
    "atoll_requests_total",
    "counter",
    "Requests handled by the S3 and Swift APIs.",
    ("method", "status"),
)
S3_REQUESTS = Metric(
    "atoll_s3_requests_total",
    "counter",
    "Requests handled by the S3 API. The operation is as in `atoll_request_seconds`, and the "
    "status is a class such as `4xx`.",
    ("operation", "status"),
)
REQUESTS_SHED = Metric(
    "atoll_requests_shed_total", "counter", "Requests refused with 503 because of overload."
)
NATIVE_READS = Metric(
    "atoll_native_reads_total",
    "counter",
    "GETs and HEADs that were offered to the native front. The outcome is `served`, `resumed` if "
    "Python had to finish the body, or the reason why Python handled the request instead.",
    ("outcome",),
)
REQUEST_SECONDS = Metric(
    "atoll_request_seconds",
    "histogram",
    "Time from receiving a request's headers to the end of its response. The operation is named "
    "for S3's common object and listing requests, and is `other` for the rest and for Swift.",
    ("method", "operation"),
    LATENCY_BOUNDS_S,
)
RECEIVED_BYTES = Metric(
    "atoll_received_bytes_total", "counter", "Request bodies received, in bytes."
)
SENT_BYTES = Metric("atoll_sent_bytes_total", "counter", "Response bodies sent, in bytes.")

KEEPER_ACTIONS = Metric(
    "atoll_keeper_actions_total",
    "counter",
    "Actions performed by the keeper's background duties.",
    ("action",),
)

IMPORTS = Metric(
    "atoll_imports",
    "gauge",
    "Imports that this node runs, by state; `incomplete` ones could not copy some versions.",
    ("state",),
)

REPLICATION_LAG = Metric(
    "atoll_replication_lag_seconds",
    "gauge",
    "How far the destinations of buckets' `rules`, or the `standby` site, are behind.",
    ("kind",),
)
REPLICATION_BACKLOG = Metric(
    "atoll_replication_backlog",
    "gauge",
    "Changes that wait for another site. Several nodes may count the same change. "
    "Only about 256 of a device's unread events count.",
    ("kind",),
)

KEEPER_ROUND_ENDED = Metric(
    "atoll_keeper_round_ended_seconds",
    "gauge",
    "Unix time at which a keeper duty last completed a round.",
    ("duty",),
)
KEEPER_ROUND_SECONDS = Metric(
    "atoll_keeper_round_seconds", "gauge", "Duration of a keeper duty's last round.", ("duty",)
)

PARTITIONS_SHORT = Metric(
    "atoll_partitions_short",
    "gauge",
    "Partitions of all rings that lack a copy or a fragment, as this node's keeper sees them.",
)
OBJECTS = Metric("atoll_objects", "gauge", "Objects of the cluster, all versions.")
OBJECTS_LOST = Metric(
    "atoll_objects_lost", "gauge", "Objects of which no copy is left, or too few fragments."
)

RINGS_EPOCH = Metric(
    "atoll_rings_epoch", "gauge", "Ring epoch that this node uses; it should be equal on all nodes."
)
NODES_SILENT = Metric("atoll_nodes_silent", "gauge", "Nodes that this one cannot reach.")
OUTBOX_ENTRIES = Metric(
    "atoll_outbox_entries",
    "gauge",
    "Container reports that a device has yet to deliver to accounts.",
    ("device",),
)
QUARANTINED = Metric(
    "atoll_quarantined_payloads", "gauge", "Payloads in a device's quarantine.", ("device",)
)
TRASH_BYTES = Metric(
    "atoll_trash_bytes", "gauge", "Size of the payloads in a device's trash.", ("device",)
)
TRASH_RESTORES = Metric(
    "atoll_trash_restores",
    "gauge",
    "Records and fragments that a device restored from its trash; 0 a day after the last one.",
    ("device",),
)
PARTITIONS_UNREADABLE = Metric(
    "atoll_partitions_unreadable", "gauge", "Partitions of which no device can be read."
)
OBJECTS_BY_REDUNDANCY = Metric(
    "atoll_objects_by_redundancy",
    "gauge",
    "Objects of the cluster, by how many more device failures would lose them.",
    ("failures",),
)
RINGS_CHANGING = Metric(
    "atoll_rings_changing", "gauge", "1 while a change of the rings is running or queued."
)
NODES = Metric("atoll_nodes", "gauge", "Nodes of the cluster, including this one.")
CLOCK_OFF = Metric(
    "atoll_clock_off",
    "gauge",
    "1 while this node refuses clients because its clock differs from the others'.",
)
NODES_IN_MAINTENANCE = Metric("atoll_nodes_in_maintenance", "gauge", "Nodes in maintenance.")
DEVICES_OUT = Metric(
    "atoll_devices_out", "gauge", "Devices of the cluster that automatic repair has marked out."
)
REPAIR_PENDING = Metric(
    "atoll_repair_pending_devices",
    "gauge",
    "Devices that are down and not marked out yet; only the leading node counts them.",
)
REPAIR_RUNNING = Metric(
    "atoll_repair_running", "gauge", "1 while the copies of a device that is out are rebuilt."
)
REPAIR_HELD = Metric(
    "atoll_repair_held",
    "gauge",
    "1 on the leading node while this guard holds automatic repair back.",
    ("guard",),
)

DEVICE_DOWN = Metric(
    "atoll_device_down",
    "gauge",
    "1 if a device of this node has failed or cannot be read.",
    ("device",),
)
DEVICE_LATENCY = Metric(
    "atoll_device_latency_seconds",
    "gauge",
    "Mean time of a device's recent reads, writes or commits. The leading node reports all.",
    ("device", "operation"),
)
DEVICE_SLOW = Metric(
    "atoll_device_slow",
    "gauge",
    "1 if a device is much slower than the others of its class.",
    ("device",),
)
LINK_LATENCY = Metric(
    "atoll_link_round_trip_seconds",
    "gauge",
    "Shortest recent round trip between two nodes. The leading node reports all.",
    ("node", "peer"),
)
LINK_LOSS = Metric(
    "atoll_link_loss_ratio",
    "gauge",
    "Share of recent packets between two nodes that were lost.",
    ("node", "peer"),
)
LINK_SLOW = Metric(
    "atoll_link_slow",
    "gauge",
    "1 if a link has much more delay or loss than comparable ones.",
    ("node", "peer"),
)
HEDGED_READS = Metric(
    "atoll_hedged_reads_total", "counter", "Reads that went to another device because one was late."
)
DEVICE_FILLING = Metric(
    "atoll_device_filling",
    "gauge",
    "1 while a new device waits for its first copy of the data.",
    ("device",),
)
DEVICE_SIZE = Metric(
    "atoll_device_size_bytes", "gauge", "Size of a device's file system.", ("device",)
)
DEVICE_FREE = Metric(
    "atoll_device_free_bytes", "gauge", "Free space in a device's file system.", ("device",)
)
DEVICE_NEARLY_FULL = Metric(
    "atoll_device_nearly_full",
    "gauge",
    "1 while less than 10% of a device is available for new data.",
    ("device",),
)
DEVICE_FULL = Metric(
    "atoll_device_full",
    "gauge",
    "1 while a device refuses new data, because its disk or its index is full.",
    ("device",),
)
AUDIT_AGE = Metric(
    "atoll_device_audit_age_seconds",
    "gauge",
    "Longest time for which any part of a device has not been verified.",
    ("device",),
)
AUDIT_OVERDUE = Metric(
    "atoll_device_audit_overdue",
    "gauge",
    "1 while a part of a device has not been verified for 1.5 times `storage.audit_interval_s`.",
    ("device",),
)
INDEX_SIZE = Metric(
    "atoll_device_index_bytes", "gauge", "Disk space that a device's index takes.", ("device",)
)
INDEX_NEARLY_FULL = Metric(
    "atoll_device_index_nearly_full",
    "gauge",
    "1 while an index is near its size limit, or its separate disk is nearly full.",
    ("device",),
)
DEVICE_SHARDS = Metric(
    "atoll_device_shards", "gauge", "Shards of large containers on a device.", ("device",)
)

KEEPER_PAUSED = Metric(
    "atoll_keeper_paused", "gauge", "1 while a duty of the keeper is paused.", ("duty",)
)
KEEPER_PROGRESS = Metric(
    "atoll_keeper_progress_ratio",
    "gauge",
    "Completed part of a duty's current round; 1 if it has no work.",
    ("duty",),
)
KEEPER_REMAINING = Metric(
    "atoll_keeper_remaining_seconds",
    "gauge",
    "Estimated time until a duty's current round ends.",
    ("duty",),
)

VOLUMES_OPEN = Metric("atoll_volumes_open", "gauge", "Volumes that this node has open.")
VOLUME_CLIENTS = Metric("atoll_volume_clients", "gauge", "NBD connections to this node.")
VOLUME_SEGMENTS = Metric(
    "atoll_volume_open_segments",
    "gauge",
    "Copies of volumes' open segments on a device.",
    ("device",),
)
VOLUMES_SHORT = Metric(
    "atoll_volumes_short",
    "gauge",
    "Volumes with segments on this node whose newest writes lack a copy.",
)
BACKUPS = Metric(
    "atoll_volume_backups", "gauge", "Backups that `atoll volume backup` has stored in the cluster."
)
BACKUP_NEWEST = Metric(
    "atoll_volume_backup_newest_seconds",
    "gauge",
    "Unix time of the newest volume backup; 0 if there is none.",
)
REHEARSALS_FAILED = Metric(
    "atoll_volume_backup_rehearsals_failed",
    "gauge",
    "Backups that could not be restored in the last round of rehearsals.",
)
OFFSITE_SCHEDULES = Metric(
    "atoll_offsite_schedules",
    "gauge",
    "The cluster's schedules of off-site backups, by state: ok, running, late or failed.",
    ("state",),
)

METRICS = (
    PARTITIONS_UNREADABLE,
    OBJECTS_BY_REDUNDANCY,
    RINGS_CHANGING,
    NODES,
    CLOCK_OFF,
    NODES_IN_MAINTENANCE,
    DEVICES_OUT,
    REPAIR_PENDING,
    REPAIR_RUNNING,
    REPAIR_HELD,
    DEVICE_DOWN,
    DEVICE_LATENCY,
    DEVICE_SLOW,
    LINK_LATENCY,
    LINK_LOSS,
    LINK_SLOW,
    HEDGED_READS,
    DEVICE_FILLING,
    DEVICE_SIZE,
    DEVICE_FREE,
    DEVICE_NEARLY_FULL,
    DEVICE_FULL,
    INDEX_SIZE,
    INDEX_NEARLY_FULL,
    DEVICE_SHARDS,
    AUDIT_AGE,
    AUDIT_OVERDUE,
    KEEPER_PAUSED,
    KEEPER_PROGRESS,
    KEEPER_REMAINING,
    VOLUMES_OPEN,
    VOLUME_CLIENTS,
    VOLUME_SEGMENTS,
    VOLUMES_SHORT,
    BACKUPS,
    BACKUP_NEWEST,
    REHEARSALS_FAILED,
    OFFSITE_SCHEDULES,
    RINGS_EPOCH,
    NODES_SILENT,
    OUTBOX_ENTRIES,
    QUARANTINED,
    TRASH_BYTES,
    TRASH_RESTORES,
    REQUESTS,
    S3_REQUESTS,
    REQUESTS_SHED,
    NATIVE_READS,
    REQUEST_SECONDS,
    RECEIVED_BYTES,
    SENT_BYTES,
    KEEPER_ACTIONS,
    IMPORTS,
    REPLICATION_LAG,
    REPLICATION_BACKLOG,
    KEEPER_ROUND_ENDED,
    KEEPER_ROUND_SECONDS,
    PARTITIONS_SHORT,
    OBJECTS,
    OBJECTS_LOST,
)
METHODS = frozenset(("GET", "HEAD", "PUT", "POST", "DELETE", "COPY", "OPTIONS"))
OTHER_METHOD = "other"
OPERATIONS = frozenset(
    (
        "GetObject",
        "HeadObject",
        "PutObject",
        "CopyObject",
        "DeleteObject",
        "DeleteObjects",
        "ListObjects",
        "ListObjectsV2",
        "CreateMultipartUpload",
        "UploadPart",
        "CompleteMultipartUpload",
    )
)
"""The S3 operations with a histogram of their own; each costs 18 series."""
OTHER_OPERATION = "other"
