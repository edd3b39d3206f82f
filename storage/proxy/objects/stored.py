"""Opens and writes payloads as their storage policy has them: in whole copies or in fragments."""

from __future__ import annotations

from storage.model.fragments import map_of
from storage.model.object import ObjectRecord
from storage.proxy.agreement.context import EngineContext
from storage.proxy.agreement.name import Name
from storage.proxy.engine import OpenedPayload
from storage.proxy.erasure.reading import FragmentReader, OpenFragmented
from storage.proxy.erasure.striping import Striping
from storage.proxy.payloads.cache import PayloadCache
from storage.proxy.payloads.copies import Copies, Spread
from storage.proxy.payloads.reading import OpenPayload
from storage.proxy.payloads.upload import Intakes


class StoredPayloads:
    """The stored payloads of a store.

    Attributes:
        intakes: takes in new payloads.
        cache: memcached; usually there is none.
    """

    def __init__(self, context: EngineContext) -> None:
        self._context = context
        self._placement = context.placement
        self._voters = context.voters
        servers = context.settings.cache_servers
        self.cache = PayloadCache(context.world.threads, servers) if servers else None
        self.intakes = Intakes(context.world, context.settings)

    def spread(self, name: Name, write_id: bytes) -> Spread:
        """Return the writer of a large payload. No device is contacted before a write."""
        policy = self._placement.erasure(name.policy)
        if policy is None:
            return Copies(self._context, name, write_id)
        return Striping(self._context, policy, name, write_id)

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
            self._placement,
            self._voters,
            name,
            record.payload_id,
            fragments,
            fragments.layout(record.stored_size_bytes),
        )
        return OpenFragmented(reader, record, name, self._voters)


OpenStored = OpenPayload | OpenFragmented
