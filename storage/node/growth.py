"""Turns a stopped standalone node into the first node of a cluster. No data moves.

`node.json` is written last. Until then the node still starts as a standalone one, and the
conversion can be repeated.
"""

from __future__ import annotations

import math
import os
from collections.abc import Iterator
from dataclasses import dataclass, replace

from atoll.cluster import require_cluster, update_cluster
from atoll.control.location import Member, write_member
from atoll.data_folder import DataFolder
from atoll.errors import OperatorError
from atoll.feature_record import refuse_newer_record
from atoll.world import Disk
from ring.builder import Builder
from storage.data_folder import StorageFolder
from storage.model.policies import Policies
from storage.node.founding import NewNode
from storage.node.stopped import keep_stopped
from storage.placement.first_rings import is_complete
from storage.placement.node_file import ALONE, read_node, write_node
from storage.placement.rings import Rings, read_rings, write_rings
from storage.placement.rings_file import RingsFile, Stage
from storage.placement.weights import OVERLOAD


def is_standalone(disk: Disk, folder: StorageFolder) -> bool:
    """Return whether a plain `atoll up` created this folder."""
    return (
        is_complete(disk, folder.rings)
        and DataFolder(folder.root).nodes.name not in disk.entries(folder.root)
        and not read_node(disk, folder.root).address
        and len(read_rings(disk, folder.rings).members) == 1
    )


@dataclass(frozen=True, slots=True, kw_only=True)
class Growth:
    """What a standalone node shall become.

    Attributes:
        copies: of the default policy and of policy 0, once there are enough devices.
        saves_listen: whether `node.listen` becomes the default of `server.listen`.
    """

    node: NewNode
    name: str
    copies: int
    is_host: bool
    uses_tls: bool
    saves_listen: bool

    def describe(self, disk: Disk, folder: StorageFolder) -> Iterator[str]:
        """Yield the lines of a preview; raises OperatorError as `apply` does."""
        rings = self._read_rings(disk, folder)
        yield "keeps     all objects, volumes, servers, users and keys"
        for old, new in zip(rings.policies.all, self._policies(rings).all, strict=True):
            change = f"from {old.copies} to {new.copies} copies as nodes join"
            yield f"policy    {old.name}: {f'stays {old.shape}' if old == new else change}"
            if old.is_erasure and old.parity_count:
                nodes = math.ceil(old.width / old.parity_count)
                yield (
                    f"          to survive a node's loss, it needs {nodes} nodes with "
                    f"{old.parity_count} or more devices each"
                )

    def apply(self, disk: Disk, folder: StorageFolder) -> None:
        """Convert the node.

        Raises:
            OperatorError: it runs, its rings are changing, or its files are damaged.
        """
        with keep_stopped(disk, folder.root):
            self.convert(disk, folder)

    def convert(self, disk: Disk, folder: StorageFolder) -> None:
        """Like `apply`, for a caller that keeps the node stopped."""
        rings, cluster = self._read_rings(disk, folder), require_cluster(disk, folder.root)
        file = self._grown(rings, cluster.cluster_id)
        disk.replace(folder.standalone_volumes, b"")
        # Servers, volumes and routers know their host by its name, so `name` cannot change it.
        write_member(disk, folder.root, Member(os.uname().nodename, is_host=self.is_host))
        update_cluster(disk, folder.root, lambda old: replace(old, uses_tls=self.uses_tls))
        write_rings(disk, folder.rings, file)
        # The node keeps its ID, which names the watermarks of its volumes.
        identity = replace(
            ALONE,
            address=self.node.address,
            name=self.name,
            former_address=min(rings.members),
            listen=self.node.listen if self.saves_listen else "",
        )
        write_node(disk, folder.root, identity)

    def _read_rings(self, disk: Disk, folder: StorageFolder) -> Rings:
        refuse_newer_record(disk, folder.root)
        rings = read_rings(disk, folder.rings)
        if rings.file.stage is not Stage.REST:
            raise OperatorError("the rings are changing; let the cloud run until that has ended")
        if self.node.zone and len({device.zone for device in rings.devices.values()}) > 1:
            raise OperatorError("the devices are in several zones, which --zone cannot change")
        return rings

    def _policies(self, rings: Rings) -> Policies:
        policies = rings.policies
        for policy in {policies[0], policies.default}:
            if not policy.is_erasure and policy.copies < self.copies:
                # Tiers need a finished upgrade, and `replacing` may turn them on.
                raised = replace(policy, copies=self.copies)
                policies = replace(policies.replacing(raised), has_tiers=policies.has_tiers)
        return policies

    def _grown(self, rings: Rings, cluster_id: str) -> RingsFile:
        host, _, port = self.node.address.rpartition(":")
        files = {}
        for name, data in rings.file.rings.items():
            builder = Builder.load(data)
            builder.set_overload(max(builder.overload, OVERLOAD))  # keeps replicas on other nodes
            for device in filter(None, builder.devices):
                moved = replace(
                    device,
                    zone=self.node.zone or device.zone,
                    node=host,
                    port=int(self.node.listen.rpartition(":")[2]),
                    replication_node=host,
                    replication_port=int(port),
                )
                builder.put_device(moved)
            files[name] = builder.dump()
        return replace(
            rings.file,
            cluster_id=cluster_id,
            epoch=rings.file.epoch + 1,  # outranks a step that was decided, but not yet adopted
            rings=files,
            policies=self._policies(rings).dump(),
            nodes={self.node.address: ALONE.number},
        )
