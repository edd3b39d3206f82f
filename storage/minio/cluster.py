"""The cluster's state in MinIO's terms, for `mc ready` and `mc admin info`."""

from __future__ import annotations

import math
from collections.abc import Callable, Mapping, Set
from typing import Any, Final

import trio

from atoll.metrics.hot import Labels
from storage.fleet.status import UP, fleet_status
from storage.model.errors import UnavailableError
from storage.model.policies import Policy
from storage.model.row import Counters
from storage.node.node import Node
from storage.node.readiness import quorum_share
from storage.node.report import Ask, ask_nodes
from storage.placement.voters import Placement

STATUS_AGE_S_MAX: Final = 1.0
"""Health checks need no key, so they must not cause a call to every node each time."""


class ClusterView:
    """The status of all nodes, as one of them sees it.

    Attributes:
        s3_requests: returns this node's values of `storage.metrics.S3_REQUESTS`.
    """

    def __init__(
        self, node: Node, ask: Ask, s3_requests: Callable[[], Mapping[Labels, float]]
    ) -> None:
        self.s3_requests = s3_requests
        self._node = node
        self._ask = ask
        self._lock = trio.Lock()
        self._status: dict[str, Any] = {}
        self._quorums: dict[tuple[bool, bool], bool] = {}
        self._expires_at = -math.inf

    @property
    def address(self) -> str:
        """This node's address in the status; empty if it is the only node."""
        return self._node.identity.address

    async def status(self) -> Mapping[str, Any]:
        """Return a recent `fleet_status`; raises UnavailableError."""
        async with self._lock:
            if trio.current_time() >= self._expires_at:
                node, rings = self._node, self._node.follower.rings
                try:
                    reports = await ask_nodes(node.identity, rings, node.peers, self._ask)
                except (ConnectionError, trio.TooSlowError) as error:
                    raise UnavailableError("the node's supervisor does not respond") from error
                self._status, self._quorums = fleet_status(rings, reports, {}), {}
                self._expires_at = trio.current_time() + STATUS_AGE_S_MAX
            return self._status

    async def is_available(self, *, writes: bool, without_this_node: bool) -> bool:
        """Return whether all data has a quorum; raises UnavailableError."""
        devices, case = (await self.status())["devices"], (writes, without_this_node)
        if case not in self._quorums:
            up = {device["device"] for device in devices if device["state"] == UP}
            if without_this_node:
                rings = self._node.follower.rings
                up -= {one.id for one in rings.devices.values() if self._node.identity.owns(one)}
            is_whole = len(up) == len(devices)
            self._quorums[case] = is_whole or has_quorum(self._node.placement, up, writes=writes)
        return self._quorums[case]


def has_quorum(placement: Placement, up: Set[int], *, writes: bool) -> bool:
    """Return whether these devices are a majority of each partition, and enough for fragments."""
    return quorum_share(placement, up, writes=writes) == 1


def server_info(status: Mapping[str, Any], policy: Policy, usage: Counters) -> object:
    """Return the cluster as one pool with one set of drives, and an account's usage."""
    nodes, devices = status["nodes"], status["devices"]
    endpoints = [node["address"] if len(nodes) > 1 else node["listen"] for node in nodes]
    states = ["online" if "listen" in node else "offline" for node in nodes]
    online = sum(device["state"] == UP for device in devices)
    servers = [
        {
            "endpoint": endpoint,
            "state": state,
            "uptime": int(node.get("uptime_s", 0)),
            "version": f"Atoll {node.get('version', '')}",
            "network": dict(zip(endpoints, states, strict=True)),
            "poolNumber": 1,
            "drives": [
                _drive(device, index)
                for index, device in enumerate(devices)
                if device["node"] == node["address"]
            ],
        }
        for node, endpoint, state in zip(nodes, endpoints, states, strict=True)
    ]
    return {
        "mode": "online",
        "deploymentID": status["cluster"],
        "buckets": {"count": usage.rows},
        "objects": {"count": usage.objects},
        "usage": {"size": usage.size_bytes},
        "backend": {
            "backendType": "Erasure",
            "onlineDisks": online,
            "offlineDisks": len(devices) - online,
            "standardSCParity": policy.parity_count if policy.is_erasure else policy.copies - 1,
            "totalSets": [1],
            "totalDrivesPerSet": [len(devices)],
        },
        "servers": servers,
    }


def _drive(device: Mapping[str, Any], index: int) -> object:
    return {
        "endpoint": f"d{device['device']}",
        "state": "ok" if device["state"] == UP else "offline",
        "totalspace": device["total_bytes"],
        "usedspace": device["total_bytes"] - device["free_bytes"],
        "availspace": device["free_bytes"],
        "pool_index": 0,
        "set_index": 0,
        "disk_index": index,
    }
