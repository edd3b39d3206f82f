"""What must hold for the devices at the end of a run."""

from functools import partial

from tests.model_checker.client import DEADLINE_S, retry
from tests.model_checker.cluster import Cluster
from tests.model_checker.model import Unavailable, expect


def check(cluster: Cluster) -> None:
    for condition in (check_packs, check_fsck):
        retry(partial(condition, cluster))


def disk_statuses(cluster: Cluster) -> list[dict]:
    roles = [role for node in cluster.running() for role in node.status()["roles"]]
    return [role["status"] for role in roles if role["role"] == "disk"]


def check_packs(cluster: Cluster) -> None:
    """All devices finish converting, and compaction removes most of the garbage."""
    statuses = disk_statuses(cluster)
    for status in statuses:
        if not status.get("is_converted"):
            raise Unavailable(f"a device is not converted: {status}")
        if 4 * status["pack_garbage_bytes"] > status["pack_bytes"]:
            raise Unavailable(f"a device is not compacted: {status}")
    if not any(status["pack_bytes"] and status["packs_deleted"] for status in statuses):
        raise Unavailable("no pack was compacted")


def check_fsck(cluster: Cluster) -> None:
    """Every copy is there, and none was damaged or wrongly deleted: repair would hide that."""
    result = cluster.site.atoll("fsck", patience_s=DEADLINE_S)
    expect("quarantined", list(cluster.site.folder.root.rglob("quarantine/*")), [])
    restores = sum(status.get("trash_restores", 0) for status in disk_statuses(cluster))
    expect("restores from the trash", restores, 0)
    if result.returncode == 1:
        raise Unavailable(result.stdout)
    expect(f"fsck: {result.stdout} {result.stderr}", result.returncode, 0)
