"""The forms in which a segment is stored, and the native and fallback ways to read each."""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Sequence
from functools import partial

import numpy as np
from typing_extensions import Buffer

from native.blocks import DeviceFile, Location
from native.volume_log import BLOCK_BYTES, Place
from storage.volume.catalog.register import Copy
from storage.volume.cluster import Found, Site
from storage.volume.segments.base import BaseSegment
from storage.volume.segments.block_client import Devices
from storage.volume.segments.copies import Copies
from storage.volume.segments.layout import ClosedHead
from storage.volume.waiting import gather

ReadSlots = Callable[[int, int], Awaitable[Buffer]]
"""Reads a number of blocks from a slot on."""


class Source:
    """A segment that is stored nowhere; the base of the others.

    Attributes:
        version: differs once the segment has moved.
        located_at: when its files were last looked for, by trio's clock.
        bypassed: a nearer device that was avoided then.
        lacks_fragments: whether only some of its data fragments were found then.
    """

    version: object = None
    located_at = 0.0
    bypassed: Site | None = None
    lacks_fragments = False
    _files: Sequence[DeviceFile | None] = ()
    _sites: Sequence[Sequence[Site]] = ()  # for each file, the devices that may have it

    def slot(self, place: int) -> int | None:
        """Return the position of a block for `fallbacks`; None if it is not stored."""
        return Place.of(place).block

    def fallbacks(self) -> Sequence[ReadSlots]:
        """Return the ways to read without native code, best first."""
        return ()

    async def locate(self, devices: Devices) -> Location | None:
        """Return the files that native code can read now, if there are any."""
        return None

    def update_bypassed(self, devices: Devices) -> bool:
        """Set `bypassed` from the devices that are avoided now; return whether it has changed."""
        before = self.bypassed
        self.bypassed = next(filter(None, map(devices.bypassed, self._sites)), None)
        return self.bypassed != before

    async def _locate_object(
        self, devices: Devices, found: Found, offset: int, bitmap: bytes | None
    ) -> Location | None:
        piece_bytes, holders = found.stripes()
        devices.latency.add_holders(site for one in holders for site in one.sites)
        self._sites = [one.sites for one in holders]
        self.update_bypassed(devices)
        files = await gather(devices.find_payload, holders)
        self.lacks_fragments = any(files) and not all(files)
        if not any(files):
            return None
        # The channel of an avoided device refuses requests, so its fragments can stay listed, and
        # are all read again as soon as it recovers. A local file would be read without the channel.
        for number, (earlier, holder) in enumerate(zip(self._files, holders, strict=False)):
            if earlier and earlier.folder is None and devices.bypassed(holder.sites):
                files[number] = files[number] or earlier
        self._files = files
        return Location(files, found.size_bytes, piece_bytes, offset, bitmap)


class OpenSource(Source):
    """The copies of an open segment."""

    def __init__(self, listed: Sequence[Copy], copies: Copies, devices: Devices) -> None:
        self.version = self._listed = listed
        self._copies = copies
        self._is_avoided = devices.is_avoided

    def fallbacks(self) -> Sequence[ReadSlots]:
        """Return a call to each copy."""
        nearest = self._copies.nearest(self._listed)
        nearest.sort(key=lambda one: self._is_avoided(one.site))
        return [partial(self._copies.blocks, one) for one in nearest]

    async def locate(self, devices: Devices) -> Location | None:
        """Return the nearest copy."""
        sites = [copy.site for copy in self._listed]
        devices.latency.add_holders(sites)
        self._sites = [sites]
        self.update_bypassed(devices)
        file, layout = await devices.find_copy(self._listed), self._copies.layout
        if file is None:
            return None
        return Location([file], layout.size_bytes, layout.size_bytes, layout.data_offset, None)


class ClosedSource(Source):
    """The object of a closed segment."""

    def __init__(self, found: Found, head: ClosedHead) -> None:
        self.version = found.etag
        self._found = found
        self._gap = head.gap
        self._bitmap = np.packbits(head.has, bitorder="little").tobytes()

    def slot(self, place: int) -> int | None:
        """Return which block of the object it is; the header is block 0."""
        block = Place.of(place).block
        bits = int.from_bytes(self._bitmap[: block // 8 + 1], "little") & (2 << block) - 1
        return self._gap + bits.bit_count() if bits >> block else None

    def fallbacks(self) -> Sequence[ReadSlots]:
        """Return a read through the store, which also reports damage and decodes lost fragments."""
        return [self._read]

    async def _read(self, slot: int, count: int) -> Buffer:
        return await self._found.read(slot * BLOCK_BYTES, (slot + count) * BLOCK_BYTES)

    async def locate(self, devices: Devices) -> Location | None:
        """Return the nearest replica, or the data fragments."""
        offset = (1 + self._gap) * BLOCK_BYTES
        return await self._locate_object(devices, self._found, offset, self._bitmap)


class ImageSource(Source):
    """A part of the image from which a family starts."""

    def __init__(self, image: Found, number: int) -> None:
        self.version = "image", image.etag
        self._image = image
        self._segment = BaseSegment(image, number)

    def fallbacks(self) -> Sequence[ReadSlots]:
        """Return a read through the store."""
        return [self._segment.read]

    async def locate(self, devices: Devices) -> Location | None:
        """Return the nearest replica, or the data fragments."""
        return await self._locate_object(devices, self._image, self._segment.offset, None)
