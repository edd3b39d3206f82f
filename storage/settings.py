"""The store's section of the configuration."""

from __future__ import annotations

from dataclasses import dataclass

from atoll.config import setting


@dataclass(frozen=True, slots=True, kw_only=True)
class StorageSettings:
    """The store: limits, deadlines and background work."""

    object_size_bytes_max: int = setting(
        5 * 2**30 + 2, "No object may be larger.", low=1, high=2**44
    )
    write_deadline_s: float = setting(
        30.0, "How long a device may take to answer a write.", low=0.1, high=3600
    )
    upload_memory_bytes_max: int = setting(
        32 * 2**20,
        "Memory that the uploads of a worker share for receiving their bodies. Erasure-coded "
        "uploads need more for their fragments: with 2+2, up to about twice as much again, "
        "plus 6 MiB for each large upload.",
        low=2**20,
        high=2**36,
    )
    request_deadline_s: float = setting(
        3600.0,
        "The longest that a request may take; a payload file older than twice this, and without "
        "a record, is removed.",
        low=1,
        high=7 * 86400,
    )
    clock_drift_ms_max: int = setting(
        10_000, "How far ahead of this clock another's timestamp may lie.", low=10, high=3_600_000
    )
    reclaim_age_s: int = setting(
        7 * 86400,
        "Age at which the marks of deletions may be reclaimed.",
        low=60,
        high=365 * 86400,
    )
    keeper_interval_s: float = setting(
        1.0, "Pause between the keeper's rounds for reports and expiry.", low=0.05, high=3600
    )
    shard_rows_max: int = setting(
        1_000_000,
        "A container's listing, or a shard of it, is split once it has more objects and versions "
        "than this. 0 starts no splits or merges. Use the same value on all nodes. After the first "
        "split, nodes of releases without sharding are refused for good.",
        low=0,
        high=10**12,
    )
    shard_interval_s: float = setting(
        10.0, "Pause between the searches for containers to split or merge.", low=0.05, high=86400
    )
    keeper_bytes_per_s_max: int = setting(
        256 * 2**20,
        "How much a node's background work may read and move, all duties together.",
        low=4096,
        high=2**40,
    )
    keeper_operations_per_s_max: int = setting(
        20_000,
        "How many entries and records a second a node's background work may look at and move, all "
        "duties together.",
        low=1,
        high=10_000_000,
    )
    keeper_nice: int = setting(
        10,
        "Added to the keeper's nice value, so that clients' requests get the CPU first.",
        low=0,
        high=19,
    )
    audit_interval_s: float = setting(
        86400.0, "Every payload and record is verified once in this time.", low=1, high=365 * 86400
    )
    audit_bytes_per_s_max: int = setting(
        32 * 2**20, "How much of that the audit may read.", low=4096, high=2**40
    )
    replication_interval_s: float = setting(
        30.0, "Pause between two comparisons of a device with its peers.", low=0.1, high=86400
    )
    reconstruction_interval_s: float = setting(
        3600.0,
        "Pause between two comparisons of all erasure coded objects with their fragments; what a "
        "device has noted as missing is made again at once.",
        low=1,
        high=30 * 86400,
    )
    handoff_delay_s: float = setting(
        600.0,
        "How long a device must be down before it is marked out and others take its copies and "
        "fragments; also how long it must work again before it is taken back.",
        low=0,
        high=30 * 86400,
    )
    reweight_interval_s: float = setting(
        600.0,
        "How often the weight of a nearly full device is lowered by a quarter; 0 for never.",
        low=0,
        high=30 * 86400,
    )
    device_patience_s: float = setting(
        2.0,
        "How long a write that could be acknowledged waits for slower devices to take the payload.",
        low=0,
        high=3600,
    )
    volume_host: str = setting(
        "",
        "The name or address of this node at which other machines get volumes by NBD; by default "
        "that of the node in its cluster, or else 127.0.0.1.",
    )
    volume_port: int = setting(
        0, "The port for that; 0 chooses one, and keeps it.", low=0, high=65535
    )
    volume_peer_port: int = setting(
        0,
        "The port on which other nodes reach this one's volumes; 0 chooses one, and keeps it.",
        low=0,
        high=65535,
    )
    volume_rehearsal_interval_s: float = setting(
        30 * 86400.0,
        "Each backup of `atoll volume`, and the newest of each off-site schedule, is restored on "
        "trial once in this time; 0 for never.",
        low=0,
        high=3650 * 86400,
    )
