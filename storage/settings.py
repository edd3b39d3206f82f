"""The store's section of the configuration."""

from __future__ import annotations

import math
from dataclasses import dataclass

from atoll.config import setting


@dataclass(frozen=True, slots=True, kw_only=True)
class StorageSettings:
    """The store: limits, deadlines and background work."""

    object_size_bytes_max: int = setting(
        5 * 2**30 + 2, "Maximum size of an object.", low=1, high=2**44
    )
    write_deadline_s: float = setting(
        30.0, "Timeout for a device to respond to a write.", low=0.1, high=3600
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
        "Maximum duration of a request. Data that no record refers to is kept for at least twice "
        "this time.",
        low=1,
        high=7 * 86400,
    )
    clock_drift_ms_max: int = setting(
        10_000,
        "Maximum time by which another node's timestamp may be ahead of this node's clock.",
        low=10,
        high=3_600_000,
    )
    reclaim_age_s: int = setting(
        7 * 86400,
        "Age at which tombstones may be reclaimed. They are kept for at least six times the "
        "allowed clock drift (`clock_drift_ms_max`).",
        low=60,
        high=365 * 86400,
    )
    trash_age_s: int = setting(
        86400,
        "How long a device keeps data that the store deleted as garbage, unless space is short. "
        "0 turns the trash off.",
        low=0,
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
        0,
        "Bandwidth limit for all background work of a node; 0 allows 64 MiB/s for each of its "
        "devices, and at least 256 MiB/s.",
        low=0,
        high=2**40,
    )
    keeper_operations_per_s_max: int = setting(
        20_000,
        "Maximum number of entries and records per second that all background work of a node may "
        "read or move.",
        low=1,
        high=10_000_000,
    )
    keeper_nice: int = setting(
        10,
        "Added to the keeper's nice value, so that clients' requests get the CPU first, except "
        "during a ring change or a backlog of repairs, and while it follows a primary site.",
        low=0,
        high=19,
    )
    audit_interval_s: float = setting(
        30 * 86400.0,
        "Every payload and record is verified once in this time.",
        low=1,
        high=365 * 86400,
    )
    audit_bytes_per_s_max: int = setting(
        32 * 2**20,
        "Bandwidth limit for the audit of each device, within `keeper_bytes_per_s_max`.",
        low=4096,
        high=2**40,
    )
    replication_interval_s: float = setting(
        30.0, "Pause between two comparisons of a device with its peers.", low=0.1, high=86400
    )
    reconstruction_interval_s: float = setting(
        3600.0,
        "Pause between comparisons of the checksums of records and fragments. Fragments that a "
        "device reports as missing are rebuilt at once.",
        low=1,
        high=30 * 86400,
    )
    handoff_delay_s: float = setting(
        600.0,
        "How long a device must be down before it is marked out and others take its copies and "
        "fragments; also how long it must work again before it is taken back. Keep it at least "
        "twice `clock_drift_ms_max`, or a failed write could later replace an acknowledged one.",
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
        "How long a device that takes over twice as long as the quorum may delay uploads in total, "
        "before they leave it to repair.",
        low=0,
        high=3600,
    )
    distant_zones: tuple[int, ...] = setting(
        (), "Zones that are far from the others, so that health expects slower links to them."
    )
    object_encryption: bool = setting(
        False,
        "Whether all new objects are encrypted, with SSE-S3 unless a request or bucket selects "
        "another kind: those of S3, Swift, imports and the services.",
    )
    volume_encryption: bool = setting(
        False,
        "Whether new volumes are encrypted by default: those of `atoll volume`, Cinder and EC2, "
        "but not servers' own disks. Use the same value on all nodes.",
    )
    volume_host: str = setting(
        "",
        "Host name or address at which other machines reach this node's volumes over NBD. "
        "Defaults to the node's cluster address, or 127.0.0.1.",
    )
    volume_port: int = setting(
        0, "TCP port for NBD clients; 0 selects a free port and remembers it.", low=0, high=65535
    )
    volume_failover_port: int = setting(
        0,
        "TCP port for the NBD clients of failover attachments; 0 selects a free port on first "
        "use and remembers it.",
        low=0,
        high=65535,
    )
    volume_failover_names: tuple[str, ...] = setting(
        (), "Further names or addresses for that port's certificate, such as a load balancer's."
    )
    volume_peer_port: int = setting(
        0,
        "TCP port for volume traffic between nodes; 0 selects a free port and remembers it.",
        low=0,
        high=65535,
    )
    volume_memory_bytes: int = setting(
        2**31,
        "Memory that a node's volumes share, for block maps and buffers.",
        low=2**28,
        high=2**42,
    )
    volume_rehearsal_interval_s: float = setting(
        30 * 86400.0,
        "Interval between trial restores of each `atoll volume` backup, and of the newest backup "
        "of each off-site schedule; 0 disables them.",
        low=0,
        high=3650 * 86400,
    )

    def orphan_age_s(self) -> float:
        """Return the age at which a write that nothing refers to counts as abandoned."""
        return 2 * self.request_deadline_s

    def tombstone_age_s(self) -> int:
        """Return the age at which tombstones may be reclaimed.

        It is at least six times the allowed drift. A former voter may discard a record two drifts
        before this age, and the other four protect a recent write whose writer's clock is behind.
        """
        return max(self.reclaim_age_s, math.ceil(6 * self.clock_drift_ms_max / 1000))

    def keeper_bytes_per_s(self, devices: int) -> int:
        """Return the bandwidth for the background work of a node with so many devices."""
        return self.keeper_bytes_per_s_max or max(devices, 4) * 64 * 2**20
