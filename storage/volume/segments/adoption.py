"""Closes a segment without writing its blocks again: the object store adopts the copies' files.

1. A majority of the voters verifies every block. One of them computes the payload's checksums.
2. Each device stops recycling its copy, and checks that it has the same entries, all synced.
3. It replaces the header, zeroes the unused blocks, appends the payload's trailer, and syncs.
4. It links the file into its payload folder, and syncs again.
5. The store copies the payload to the voters that lack it, and commits the object's record.

No entry and no written block ever changes, and the file keeps its first name. So after a failure
at any step it is still a copy of the open segment.

Any majority may get the record, and whoever finds the record removes the open copies. So the
unverified files must be a minority: then at least one device has both the record and a good file.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from contextlib import closing
from functools import partial
from pathlib import Path
from typing import Final, NamedTuple

import numpy as np
from blake3 import blake3
from typing_extensions import Buffer

from atoll.buffers import allocate
from atoll.log import get_logger
from atoll.world import BlockFile, Disk
from native.volume import BLOCK_BYTES, SEGMENT_BLOCKS_MAX, Place, count_intact, read_entries
from storage.device.payload import PayloadFolder, block_table, trailer_for
from storage.proxy.agreement.quorum import majority
from storage.proxy.objects.adoption import ExistingPayload
from storage.rpc.connection import Reply
from storage.volume.catalog.register import Copy, Listing
from storage.volume.errors import ERRORS, DamagedError, FailedError
from storage.volume.segments.copies import Copies
from storage.volume.segments.layout import PIECE_BLOCKS, ClosedHead, Layout
from storage.volume.segments.walking import Places
from storage.volume.waiting import gather

HASH: Final = "copy.hash.1"
VERIFY: Final = "copy.verify.1"
PUBLISH: Final = "copy.publish.1"
"""The names of the calls end with their versions."""
SYNCS_MAX: Final = 128
"""A copy that was synced more often is worth more as a spare file, in which syncs are faster."""

log = get_logger()


class Summary(NamedTuple):
    """What identifies the content of a copy. Its entries include the checksums of its blocks."""

    serial: int
    blocks: int
    table_digest: bytes


class Plan(NamedTuple):
    """The copies to adopt, the nearest first, and the last block that they must have."""

    verified: Sequence[Copy]
    unverified: Sequence[Copy]
    last_block: int


class Adoption:
    """Both ends of an adoption: the node that closes a segment, and those that have its copies."""

    def __init__(self, copies: Copies) -> None:
        self._copies = copies
        self._layout = copies.layout
        self._disk = copies.world.disk
        self._objects = copies.cluster.segments
        copies.cluster.methods |= {
            HASH: partial(self._verify, hashes=True),
            VERIFY: partial(self._verify, hashes=False),
            PUBLISH: self._publish,
        }

    def plan(self, name: str, listing: Listing, needed: Places) -> Plan | None:
        """Choose the copies of a sealed segment to adopt; return None if it should be copied.

        Args:
            needed: the sorted locations of its live blocks.
        """
        layout = self._layout
        if len(needed) < layout.adopted_share_min * layout.blocks:
            return None
        voters = self._objects.adopters(name)
        copies = [
            copy
            for copy in self._copies.nearest(listing.copies)
            if copy.site in voters and layout.blocks_of(copy.name) == layout.blocks
        ]
        quorum = majority(len(voters))
        if len(copies) < quorum or not all(map(self._copies.cluster.is_sound, voters)):
            return None
        return Plan(copies[:quorum], copies[quorum:], Place.of(int(needed[-1])).block)

    async def store(self, name: str, listing: Listing, plan: Plan, etag: str | None) -> bool:
        """Try to turn a sealed segment into an object; return whether that is known to be done.

        Args:
            etag: that of the object to replace.
        """
        try:
            replies: list[Reply] = []
            for copy in plan.verified:  # in turn, so that no other reads if the first declines
                method = VERIFY if replies else HASH
                replies.append(await self._copies.call(copy, method, listing.serial, listing.key))
                if replies[-1].value is None:
                    return False
            digest, summary = replies[0].value[0], Summary(*replies[0].value[1:])
            is_same = all(Summary(*reply.value[1:]) == summary for reply in replies)
            if not is_same or plan.last_block >= summary.blocks:
                raise FailedError("a copy is incomplete")
            publish = partial(self._publish_all, plan, summary, bytes(replies[0].data))
            unverified = [copy.site.device for copy in plan.unverified]
            payload = ExistingPayload(self._layout.size_bytes, digest, publish, unverified)
            return await self._objects.adopt(name, payload, etag)
        except ERRORS as error:
            log.info(
                "cannot adopt a segment; will copy it if needed", segment=name, reason=str(error)
            )
            return False

    async def _publish_all(
        self,
        plan: Plan,
        summary: Summary,
        sums: bytes,
        write_id: bytes,
        description: dict[str, str],
    ) -> Mapping[int, bytes]:
        trailer, checksum = trailer_for(sums, self._layout.size_bytes, description)

        async def publish(copy: Copy) -> bool:
            try:
                await self._copies.call(copy, PUBLISH, write_id, *summary, data=trailer)
            except ERRORS as error:
                log.info(
                    "cannot adopt a segment's copy", device=copy.site.device, reason=str(error)
                )
                return False
            return True

        copies = [*plan.verified, *plan.unverified]
        results = await gather(publish, copies)
        if not all(results[: len(plan.verified)]):
            raise FailedError("a verified copy cannot become a payload")
        pairs = zip(copies, results, strict=True)
        return {copy.site.device: checksum for copy, is_published in pairs if is_published}

    async def _verify(
        self, _: Buffer, device: int, name: str, serial: int, key: int, *, hashes: bool
    ) -> Reply:
        """Do step 1; return the digest, the summary and the block table, or None to decline.

        Without `hashes`, only the summary is meaningful.
        """
        files, layout = self._copies.files(device, name), self._layout
        copy = await files.finished(name)
        if copy is None or copy.syncs > SYNCS_MAX:
            return Reply(None)
        table = await files.read(name, BLOCK_BYTES, layout.data_offset - BLOCK_BYTES)
        entries = read_entries(table, key, 1)[: copy.index]
        if not entries["kind"].all():
            raise DamagedError(f"an entry of {name} is damaged")
        places = entries["place"][entries["place"] != 0].tolist()
        prefix = _head(layout, serial) + table
        hasher = _Hasher(self._disk, files.open / name, prefix, places)
        for offset in range(0, layout.size_bytes, len(hasher.buffer)):
            # In pieces, or a slow disk would be taken for a hanging one.
            await files.work.read(hasher.add if hashes else hasher.read, offset, layout.size_bytes)
        summary = Summary(serial, len(places), blake3(table).digest())
        return Reply((hasher.digest.digest(), *summary), bytes(hasher.sums))

    async def _publish(
        self,
        trailer: Buffer,
        device: int,
        name: str,
        write_id: bytes,
        serial: int,
        blocks: int,
        table_digest: bytes,
    ) -> Reply:
        """Do steps 2 to 4."""
        files, summary = self._copies.files(device, name), Summary(serial, blocks, table_digest)
        path = PayloadFolder(self._disk, files.root).path(write_id)
        await files.hand_over(name, partial(self._convert, summary, trailer, path))
        return Reply(None)

    def _convert(self, summary: Summary, trailer: Buffer, path: Path, file: BlockFile) -> None:
        layout = self._layout
        table = bytearray(layout.data_offset - BLOCK_BYTES)
        file.read_into(table, BLOCK_BYTES)
        if blake3(table).digest() != summary.table_digest:
            raise FailedError("the copy lacks entries")
        file.write_at([_head(layout, summary.serial)], 0)
        unused = bytes((layout.blocks - summary.blocks) * BLOCK_BYTES)  # a recycled file's old data
        file.write_at([unused, trailer], layout.block_offset(summary.blocks))
        file.sync()  # first, so that a payload with a name is always whole
        file.link(path)
        file.sync()  # see `File.link`


class _Hasher:
    """Computes the checksums that a copy will have as a payload, and verifies its blocks.

    Args:
        prefix: the payload's bytes before the first block; they fit into one piece.
        places: those of all written blocks, in order.
    """

    def __init__(self, disk: Disk, path: Path, prefix: bytes, places: list[int]) -> None:
        self.buffer = allocate(PIECE_BLOCKS * BLOCK_BYTES)
        self.digest = blake3()
        self.sums = bytearray()
        self._disk = disk
        self._path = path
        self._prefix = prefix
        self._places = places

    def add(self, offset: int, size_bytes: int) -> None:
        """Hash the next piece of a payload of this size. Blocks; raises DamagedError."""
        piece = self.read(offset, size_bytes)
        self.digest.update(piece)
        self.sums += block_table(piece)

    def read(self, offset: int, size_bytes: int) -> memoryview:
        """Like `add`, but only verify the piece, and return it."""
        piece, prefix = self.buffer[: size_bytes - offset], self._prefix[offset:]
        piece[: len(prefix)], rest = prefix, piece[len(prefix) :]
        first = max(0, offset - len(self._prefix)) // BLOCK_BYTES
        places = self._places[first : first + len(rest) // BLOCK_BYTES]
        data = rest[: len(places) * BLOCK_BYTES]
        with closing(self._disk.open(self._path)) as file:
            read_bytes = file.read_into(data, offset + len(prefix))
        if read_bytes < len(data) or count_intact(data, places) < len(places):
            raise DamagedError(f"a block of {self._path.name} is damaged")
        rest[len(data) :] = bytes(len(rest) - len(data))
        return piece


def _head(layout: Layout, serial: int) -> bytes:
    has = np.arange(SEGMENT_BLOCKS_MAX) < layout.stored_blocks(layout.size_bytes)
    return ClosedHead(serial, has, layout.data_offset // BLOCK_BYTES - 1).dump()
