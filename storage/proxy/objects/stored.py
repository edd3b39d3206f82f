"""Opens and writes payloads as their storage policy has them: in whole copies or in fragments."""

from __future__ import annotations

from collections.abc import Callable
from functools import partial
from typing import Final

from atoll.features import ReleaseFeature
from storage.device.pack_format import PACKED_BYTES_MAX
from storage.model.features import EARLY_WRITES, PACKS
from storage.model.fragments import map_of
from storage.model.mutation import WriteEarly
from storage.model.object import ObjectRecord
from storage.proxy.agreement.context import EngineContext
from storage.proxy.agreement.name import Name
from storage.proxy.engine import OpenedPayload
from storage.proxy.erasure.reading import FragmentReader, OpenFragmented, RestoreFragments
from storage.proxy.erasure.striping import Striping
from storage.proxy.payloads.cache import PayloadCache
from storage.proxy.payloads.copies import Copies, Spread
from storage.proxy.payloads.packed_copies import PackedCopies
from storage.proxy.payloads.reading import OpenPayload
from storage.proxy.payloads.upload import Intakes
from storage.replica.interface import UploadMode
from storage.replica.local import LocalReplica

UNCODED_BYTES_MAX: Final = 16 * 1024
EARLY_BYTES_MIN = 512 * 1024
"""A smaller payload is hashed in less time than an additional message and sync take."""


class StoredPayloads:
    """The stored payloads of a store.

    Args:
        is_active: returns whether a cluster feature is active.

    Attributes:
        intakes: takes in new payloads.
        cache: memcached; usually there is none.
        restore: looks for missing fragments in the trash.
    """

    def __init__(self, context: EngineContext, is_active: Callable[[ReleaseFeature], bool]) -> None:
        self._is_active = is_active
        self._uses_packs: Callable[[], bool] = partial(is_active, PACKS)
        self.restore: RestoreFragments | None = None
        self._collected_bytes = 0
        self._context = context
        self._placement = context.placement
        self._voters = context.voters
        self._voters.latencies.uploads.credit_s = context.settings.device_patience_s
        servers = context.settings.cache_servers
        self.cache = PayloadCache(context.world.threads, servers) if servers else None
        self.intakes = Intakes(context.world, context.settings)

    def spread(
        self,
        name: Name,
        write_id: bytes,
        size_bytes: int | None = None,
        row_voters: tuple[int, ...] = (),
        mode: UploadMode = UploadMode.UNCACHED,
    ) -> Spread:
        """Return the writer of a large payload. No device is contacted before a write.

        Args:
            size_bytes: the announced size, from a caller that passes `Published.image` on.
            row_voters: the devices that will get the listing row.
            mode: `PLAIN` if the payload may be read soon.
        """
        context, policy = self._context, self._placement.erasure(name.policy)
        if policy is not None:
            committers = (*name.voters, *row_voters)
            return Striping(context, policy, name, write_id, self._uses_packs(), committers, mode)
        if size_bytes and self._may_pack(name, size_bytes):
            self._collected_bytes += size_bytes
            is_alone = self._collected_bytes == size_bytes
            is_early = is_alone and size_bytes >= EARLY_BYTES_MIN
            write_early = partial(self._write_early, name, write_id) if is_early else None
            return PackedCopies(name, size_bytes, self._release, write_early)
        return Copies(context, name, write_id, mode)

    def _write_early(self, name: Name, write_id: bytes, payload: memoryview) -> None:
        """Send a payload ahead of its record, unless the write waits for another node anyway."""
        replicas = [self._voters.replicas.get(number) for number in name.voters]
        local = [one for one in replicas if isinstance(one, LocalReplica)]
        if len(local) == len(replicas) and self._is_active(EARLY_WRITES):
            deadline_s = self._context.settings.write_deadline_s
            for replica in local:
                replica.start_commit([WriteEarly(write_id, payload)], deadline_s, lambda _: None)

    def _may_pack(self, name: Name, size_bytes: int) -> bool:
        """Return whether copies may travel with their record.

        While a voter is away, a write that fails on another could be neither undone nor completed.
        So its files must then be on a majority before any device replaces the old object.
        """
        if not self.intakes.inline_size_bytes_max < size_bytes <= PACKED_BYTES_MAX:
            return False
        for number in name.voters if len(name.voters) > 1 else ():
            replica = self._voters.replicas.get(number)
            if replica is None or not replica.is_reachable:
                return False
            if isinstance(replica, LocalReplica) and not replica.is_writable:
                return False
        has_memory = self._collected_bytes < 2 * self._context.settings.pieces_bytes_max
        return has_memory and self._uses_packs()

    def _release(self, size_bytes: int) -> None:
        self._collected_bytes -= size_bytes

    def inline_bytes_max(self, name: Name) -> int:
        """Return the size up to which a payload is copied to each voter with its record.

        Fragments take a second round of requests, to more devices. For a small payload that is
        worthwhile only if it at least halves the space, as in 4+2 or 8+3, but not in 2+2.
        """
        usual, policy = self.intakes.inline_size_bytes_max, self._placement.erasure(name.policy)
        if policy is None or policy.voter_count * policy.data_count < 2 * policy.width:
            return usual
        return min(usual, UNCODED_BYTES_MAX) if self._uses_packs() else usual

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
        return OpenFragmented(reader, record, name, self._voters, self.restore)


OpenStored = OpenPayload | OpenFragmented
