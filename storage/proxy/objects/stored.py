"""Opens the stored payload of a record, whether it is stored in whole copies or in fragments."""

from __future__ import annotations

from collections.abc import Sequence

from atoll.world import World
from storage.model.fragments import map_of
from storage.model.object import ObjectRecord
from storage.placement.voters import Placement
from storage.proxy.agreement.voters import Voters
from storage.proxy.engine import OpenedPayload
from storage.proxy.erasure.reading import FragmentReader, OpenFragmented
from storage.proxy.payloads.cache import PayloadCache
from storage.proxy.payloads.reading import OpenPayload
from storage.proxy.registers.name import Name


class StoredPayloads:
    """The stored payloads of a store.

    Args:
        world: threads.
        placement: the rings.
        voters: the devices.
        cache_servers: addresses of memcached; usually none.
    """

    def __init__(
        self, world: World, placement: Placement, voters: Voters, cache_servers: Sequence[str]
    ) -> None:
        self._world = world
        self._placement = placement
        self._voters = voters
        self.cache = PayloadCache(world.threads, cache_servers) if cache_servers else None

    def open_cached(self, record: ObjectRecord, policy: int, name_hash: bytes) -> OpenedPayload:
        """Open a payload for a client, through the cache if there is one."""
        stored = self.open(record, policy, name_hash)
        return stored if self.cache is None else self.cache.around(record, stored)

    def open(self, record: ObjectRecord, policy: int, name_hash: bytes) -> OpenStored:
        """Return a context manager that opens the payload of a record."""
        numbers = self._placement.object(policy, name_hash)
        fragments = map_of(record)
        if fragments is None:
            return OpenPayload(self._voters, numbers, record, policy, name_hash)
        name = Name(policy, name_hash, numbers)
        reader = FragmentReader(
            self._world,
            self._placement,
            self._voters,
            name,
            record.payload_id,
            fragments,
            fragments.layout(record.stored_size_bytes),
        )
        return OpenFragmented(reader, record, name, self._voters)


OpenStored = OpenPayload | OpenFragmented
