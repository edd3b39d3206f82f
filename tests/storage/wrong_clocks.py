"""Wrong clocks for a store or a cloud in one process."""

from unittest.mock import AsyncMock

from atoll.cluster_time import ClusterTime
from atoll.world import real_world, wall_s
from storage.services.account import StoredAccount

DAY_S = 86_400


def add_peer(time, clock):
    """Add a second node to a `ClusterTime`. Its clock shows the present time, and never jumps."""
    offset_s = wall_s(clock) - clock.monotonic_s()
    time._peers = lambda: [offset_s]


def add_peer_to_cloud(store, clock, monkeypatch, peers=1, peers_ahead_s=0):
    """Do the same for the object store of a cloud's services."""

    def offsets():
        return [wall_s(real_world().clock) + peers_ahead_s - clock.monotonic_s()] * peers

    time = ClusterTime(clock, offsets)
    monkeypatch.setattr(store, "has_several_nodes", AsyncMock(return_value=True))
    monkeypatch.setattr(StoredAccount, "cluster_time", AsyncMock(return_value=time))


def jump(clock, seconds):
    """Set the wall clock, although no time passes."""
    clock.offset_ns += int(seconds * 1e9)
