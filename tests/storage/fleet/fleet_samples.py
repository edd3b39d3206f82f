"""Rings of a small cluster, one device a node, that change."""

from ring.builder import Builder
from storage.model.policies import first_policies
from storage.node.planning import Edit, plan_change
from storage.placement.rings import Rings, open_rings
from storage.placement.rings_file import RingsFile

CLUSTER_ID = "c1" * 16
LINEAGE = "ab" * 16
POWER = 4
FRAGMENTS = 6
NOW_HOURS = 1000.0


def address(device: int) -> str:
    """Return where the node of a device is reached."""
    return f"10.0.0.{device + 1}:6201"


def add(builder: Builder, device: int) -> None:
    """Add a device on a node of its own."""
    node, _, port = address(device).rpartition(":")
    builder.add_device(
        region=1, zone=device + 1, node=node, port=int(port), device=f"d{device}", weight=100.0,
        device_id=device,
    )  # fmt: skip


def first_rings(devices: int, copies: int = 3) -> Rings:
    """Return the rings that a cluster was made with; with enough devices one is erasure coded."""
    widths = dict.fromkeys(("accounts", "containers", "objects-0"), min(copies, devices))
    texts = [f"{copies}"]
    if devices > FRAGMENTS and copies == 3:
        widths["objects-1"] = FRAGMENTS
        texts.append("cold=ec:4+2")
    files = {}
    for name, width in widths.items():
        builder = Builder(POWER, width, lineage=LINEAGE)
        for device in range(devices):
            add(builder, device)
        builder.rebalance(1, NOW_HOURS)
        files[name] = builder.dump()
    policies = first_policies(texts).dump()
    return open_rings(RingsFile(cluster_id=CLUSTER_ID, rings=files, policies=policies), "test")


def begin(rings: Rings, edit: Edit) -> Rings:
    """Return the first step of a change."""
    return open_rings(plan_change(rings, CLUSTER_ID, edit, NOW_HOURS).file, "test")
