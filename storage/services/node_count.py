"""Counts the nodes of the cluster from this node's files, without opening the engine."""

from __future__ import annotations

from pathlib import Path

from atoll.data_folder import DataFolder
from atoll.supervisor.node_list import read_nodes
from atoll.world import World
from storage.data_folder import StorageFolder
from storage.placement.rings_file import read_epoch


class NodeCount:
    """The number of nodes. It is read again only when the rings have changed."""

    def __init__(self, world: World, data: Path) -> None:
        self._world = world
        self._data = data
        self._rings = StorageFolder(data).rings
        self._epoch = 0  # the first rings are those of one machine
        self._count = 0

    async def get(self) -> int:
        """Return the number; raises RefusedError if the files are damaged."""
        epoch = read_epoch(self._world.disk, self._rings)
        if epoch != self._epoch:
            self._count, self._epoch = await self._world.threads.run(self._read), epoch
        elif not self._count:
            top = DataFolder(self._data)
            nodes = map(top.node, range(len(read_nodes(top.nodes))))
            self._count = max(1, sum(node.root.exists() for node in nodes))
        return self._count

    def _read(self) -> int:
        from storage.placement.rings import read_rings  # a lone node starts faster without it

        return len(read_rings(self._world.disk, self._rings).members)
