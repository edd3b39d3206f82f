"""The settings that must be the same on all nodes, or a client's results depend on its node."""

from __future__ import annotations

import json
from collections import defaultdict
from collections.abc import Iterator, Mapping
from fnmatch import fnmatchcase
from typing import TYPE_CHECKING, Final

from blake3 import blake3

from atoll.cluster import Cluster
from atoll.config import Config
from atoll.crypto.master_secrets import MasterSecrets, current_version

if TYPE_CHECKING:
    from storage.node.node import Node

MUST_AGREE: Final = (
    *("*.object_size_bytes_max", "multipart.*", "storage.*_encryption", "storage.*_deadline_s"),
    *("storage.reclaim_age_s", "storage.clock_drift_ms_max", "storage.shard_rows_max"),
    *("storage.handoff_delay_s", "transit.mount", "transit.key_name"),
    *("s3.region*", "s3.*_targets", "s3.lifecycle_day_s", "s3.buckets_max", "s3.signature_v2"),
    *("s3.ownership_default", "s3.minio_compatibility", "s3.sse_c_requires_tls", "s3.cors_origins"),
    *("swift.*_name_bytes_max", "swift.metadata_*", "swift.forbidden_*", "swift.service_*"),
    *("swift.read_only*", "swift.writable_accounts", "swift.slo_*"),
    *("identity.*_roles", "identity.reseller_role", "compute.evacuates"),
)
MASTER_KEY: Final = "the master key"


def fingerprint(cluster: Cluster, value: object) -> str:
    """Return a hash by which nodes compare a value that may be secret."""
    text = json.dumps(value, sort_keys=True, default=lambda one: _fields(one) or repr(one))
    return blake3(f"{cluster.hash_salt} {text}".encode()).hexdigest(6)


def _fields(value: object) -> dict[str, object]:
    """Return the fields of a dataclass, whose `repr` may leave out secrets."""
    return {name: getattr(value, name) for name in getattr(value, "__dataclass_fields__", ())}


def setting_fingerprints(config: Config, cluster: Cluster) -> dict[str, str]:
    """Return the fingerprints of the settings that must agree, except for defaults."""
    defaults = Config()
    return {
        name: fingerprint(cluster, config.value(name))
        for name in config.explicit()
        if any(fnmatchcase(name, pattern) for pattern in MUST_AGREE)
        if config.value(name) != defaults.value(name)
    }


class Fingerprints:
    """What a node's keeper reports: its settings, and the master key that encrypts new data."""

    def __init__(self, node: Node, config: Config) -> None:
        self._settings = setting_fingerprints(config, node.cluster)
        self._secrets = MasterSecrets(node.store.world, node.folder.root)

    def read(self) -> dict[str, str]:
        """Return the fingerprints by name."""
        cluster = self._secrets.cluster()
        secret = cluster.encryption_secrets[current_version(cluster) - 1]
        return self._settings | {MASTER_KEY: fingerprint(cluster, secret)}


def disagreements(nodes: Mapping[str, Mapping[str, str]]) -> Iterator[str]:
    """Yield a sentence for each setting that differs, given each node's fingerprints."""
    for name in sorted({name for prints in nodes.values() for name in prints}):
        groups = defaultdict[str | None, list[str]](list)
        for node, prints in sorted(nodes.items()):
            groups[prints.get(name)].append(node)
        if len(groups) > 1:
            sides = " and ".join(f"({', '.join(group)})" for group in groups.values())
            command = "encryption status" if name == MASTER_KEY else "config diff"
            yield f"{name} must agree, but differs between {sides}; see atoll {command}"
