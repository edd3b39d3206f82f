"""Parses the headers of disk images for their format, size and references to other files.

After "The QCOW2 image format" (QEMU), "Virtual Disk Format 5.0" (VMware), "Virtual Hard Disk Image
Format Specification" and "[MS-VHDX]" (Microsoft), VirtualBox's VDI 1.1, and ECMA-119.
"""

from __future__ import annotations

import re
import struct
from pathlib import Path
from typing import Final
from uuid import UUID

from atoll.disk_images.sample import TAIL_SIZE_BYTES, Content, Sample, UnsafeImageError
from atoll.failures import InvalidError

HEAD_SIZE_BYTES: Final = 64 * 1024
"""How much of an image's beginning is needed to detect its format."""

_SECTOR: Final = 512
_HAS_PARENT: Final = "The image has a parent; flatten it before you upload it."

_QCOW2_CORRUPT, _QCOW2_EXTERNAL_DATA, _QCOW2_WIDE_ENTRIES, _QCOW2_UNKNOWN = 2, 4, 16, 32
_QCOW2_OFFSET: Final = 2**56 - _SECTOR
_QCOW2_COMPRESSED: Final = 2**62

_VMDK_HEADER: Final = "<12xQ8xQQ12xQQ"
_VMDK_HAS_FOOTER: Final = 2**64 - 1
_VMDK_DESCRIPTOR: Final = re.compile(rb"# Disk DescriptorFile|(#.*\n| *\r?\n)*version=[123]\r?\n")

_VHD_FIXED, _VHD_DYNAMIC, _VHD_UNUSED = 2, 3, 2**32 - 1

_VHDX_REGIONS_AT: Final = 192 * 1024
_VHDX_BLOCKS: Final = UUID("2dc27766-f623-4200-9d64-115e9bfd4a08").bytes_le
_VHDX_METADATA: Final = UUID("8b7ca206-4790-4b9a-b8fe-575f050f886e").bytes_le
_VHDX_PARAMETERS: Final = UUID("caa16737-fa36-4d43-b3b6-33f0aa44e76b").bytes_le
_VHDX_SIZE: Final = UUID("2fa54224-cd1b-4876-b211-5dbed83bf4b8").bytes_le
_VHDX_HAS_PARENT, _VHDX_PRESENT, _VHDX_ENTRIES_MAX = 2, 6, 2047

_ISO_AT: Final = 32768


def examine(sample: Sample) -> Content:
    """Return the format and size of a disk image; raw if no format is recognized.

    Raises:
        UnsafeImageError: it refers to other files, or is valid in two formats.
        InvalidError: it is truncated or damaged, or its header states a wrong size.
    """
    head = sample.head
    if _VMDK_DESCRIPTOR.match(head, 0, HEAD_SIZE_BYTES):
        raise UnsafeImageError("The image is a VMDK descriptor: its data is in other files.")
    if head.startswith((b"QED\0", b"COWD")):
        raise UnsafeImageError("QED and VMDK 3 may name other files; convert the image to qcow2.")
    matches = [(name, read) for name, at, magic, read in _FORMATS if head.startswith(magic, at)]
    if len(matches) > 1:
        names = " and ".join(name for name, _ in matches)
        raise UnsafeImageError(f"The image has another format inside: it is both {names}.")
    if matches:
        ((name, read),) = matches
        return Content(name, read(sample))
    if sample.tail[-_SECTOR:].startswith(b"conectix"):
        return Content("vhd", _fixed_vhd(sample))
    return Content("raw", sample.size_bytes)


def examine_file(path: Path) -> Content:
    """Run `examine` on a file. Blocks."""
    sample = Sample(size_bytes=path.stat().st_size)
    with path.open("rb") as file:
        while data := file.read(sample.head_bytes_missing):
            sample.head += data
        file.seek(max(0, sample.size_bytes - TAIL_SIZE_BYTES))
        sample.tail = file.read(TAIL_SIZE_BYTES)
    return examine(sample)


def look_into(head: bytes) -> Content:
    """Run `examine` on the first `HEAD_SIZE_BYTES`; the format is "" if none is recognized."""
    content = examine(Sample(head, is_whole=False))
    return Content("") if content.disk_format == "raw" else content


def _covered(size_bytes: int, mapped_bytes: int) -> int:
    """Return a disk's size; raises InvalidError if its allocation tables cannot map all of it."""
    if size_bytes > mapped_bytes:
        raise InvalidError(
            f"The image's header lies about its size: it says {size_bytes} bytes, "
            f"and its tables hold {mapped_bytes}."
        )
    return size_bytes


def _qcow2(sample: Sample) -> int:
    version, backing, bits, size, cipher, count, at, features = sample.fields(">4xIQ4xIQIIQ24xQ", 0)
    features = features if version == 3 else 0
    if backing:
        raise UnsafeImageError("The image has a backing file; flatten it before you upload it.")
    if features & _QCOW2_EXTERNAL_DATA:
        raise UnsafeImageError("The image keeps its data in another file.")
    if version not in (2, 3) or features >= _QCOW2_UNKNOWN:
        raise UnsafeImageError("The image needs a version or a feature of qcow2 that is unknown.")
    if cipher:
        raise InvalidError("The image is encrypted.")
    if not sample.is_whole:
        return int(size)
    if not 9 <= bits <= 21 or features & _QCOW2_CORRUPT:
        raise InvalidError("The image is damaged; see what `qemu-img check` says.")
    cluster, words = 2**bits, 2 if features & _QCOW2_WIDE_ENTRIES else 1
    for table in {one & _QCOW2_OFFSET & -cluster for one in sample.table(">Q", at, count)} - {0}:
        entries = sample.table(">Q", table, cluster // 8)[::words]
        offsets = [one & _QCOW2_OFFSET for one in entries if not one & _QCOW2_COMPRESSED]
        sample.must_reach(max(offsets, default=0) + 1)
    return _covered(size, count * cluster // (8 * words) * cluster)


def _vmdk(sample: Sample) -> int:
    capacity, start, length, directory, overhead = header = sample.fields(_VMDK_HEADER, 0)
    text = sample.head[_SECTOR : (1 + length) * _SECTOR].partition(b"\0")[0].lower()
    if b"parentfilenamehint" in text or re.search(rb"parentcid *=(?! *ffffffff)", text):
        raise UnsafeImageError(_HAS_PARENT)
    kinds = re.findall(rb'createtype *= *"(\w*)"', text)
    extents = re.findall(rb"(?m)^[ \t]*(?:rw|rdonly|noaccess) +(\d{1,20}) +(\w+)", text)
    is_alone = kinds in ([b"monolithicsparse"], [b"streamoptimized"]) and start == 1
    # Without a capacity, QEMU opens the files that the descriptor names.
    if not is_alone or not capacity or [kind for _, kind in extents] != [b"sparse"]:
        raise UnsafeImageError("The image's data may be in other files: make it monolithicSparse.")
    if directory != _VMDK_HAS_FOOTER:
        sample.must_reach(max(directory, overhead) * _SECTOR)
    elif sample.is_whole:
        if sample.size_bytes <= TAIL_SIZE_BYTES or not sample.tail.startswith(b"KDMV"):
            raise InvalidError("The image is cut off: its footer is missing.")
        if struct.unpack_from(_VMDK_HEADER, sample.tail)[:3] != header[:3]:
            raise UnsafeImageError("The image's footer contradicts its header.")
    return _covered(capacity * _SECTOR, int(extents[0][0]) * _SECTOR)


def _dynamic_vhd(sample: Sample) -> int:
    header_at, size, kind = sample.fields(">16xQ24xQ4xI", 0)
    if kind != _VHD_DYNAMIC:
        raise UnsafeImageError(_HAS_PARENT)
    at, count, block = sample.fields(">16xQ4xII", header_at)
    used = [one for one in sample.table(">I", at, count) if one != _VHD_UNUSED]
    sample.must_reach(max(used) * _SECTOR + block if used else 0)
    return _covered(size, count * block)


def _fixed_vhd(sample: Sample) -> int:
    size, kind = Sample(sample.tail[-_SECTOR:]).fields(">48xQ4xI", 0)
    if kind != _VHD_FIXED:
        raise InvalidError("The image is damaged: it has a dynamic VHD's footer but no header.")
    return _covered(size, sample.size_bytes - _SECTOR)


def _vhdx(sample: Sample) -> int | None:
    if not sample.is_whole:
        return None
    (count,) = sample.fields("<8xI", _VHDX_REGIONS_AT)
    regions = ("<16sQI", _VHDX_REGIONS_AT + 16, count)
    blocks_at, blocks_bytes = _vhdx_entry(sample, _VHDX_BLOCKS, *regions)
    at, _ = _vhdx_entry(sample, _VHDX_METADATA, *regions)
    items = ("<16sII", at + 32, sample.fields("<10xH", at)[0])
    block, flags = sample.fields("<II", at + _vhdx_entry(sample, _VHDX_PARAMETERS, *items)[0])
    (size,) = sample.fields("<Q", at + _vhdx_entry(sample, _VHDX_SIZE, *items)[0])
    if flags & _VHDX_HAS_PARENT:
        raise UnsafeImageError(_HAS_PARENT)
    entries = sample.table("<Q", blocks_at, blocks_bytes // 8)
    offsets = [one >> 20 << 20 for one in entries if one & 7 == _VHDX_PRESENT]
    sample.must_reach(max(offsets, default=0) + 1)
    return _covered(size, blocks_bytes // 8 * block)


def _vhdx_entry(sample: Sample, guid: bytes, layout: str, at: int, count: int) -> tuple[int, int]:
    """Return the offset and length of a region or metadata item."""
    entries = (sample.fields(layout, at + 32 * n) for n in range(min(count, _VHDX_ENTRIES_MAX)))
    matches = [(offset, length) for name, offset, length in entries if name == guid]
    if len(matches) != 1:
        raise InvalidError("The image is damaged: its VHDX metadata is missing, or there twice.")
    return matches[0]


def _vdi(sample: Sample) -> int:
    (kind,) = sample.fields("<I", 76)
    data_at, size, block, count, used, parents = sample.fields("<I20xQI4xII32x32s", 344)
    if kind not in (1, 2) or any(parents):  # dynamic or fixed
        raise UnsafeImageError(_HAS_PARENT)
    sample.must_reach(data_at + used * block)
    return _covered(size, count * block)


def _iso(sample: Sample) -> int | None:
    if not sample.is_whole:
        return None
    if sample.head.startswith(b"\1CD001", _ISO_AT):
        count, block = sample.fields("<80xI44xH", _ISO_AT)
        sample.must_reach(count * block)
    return sample.size_bytes


_FORMATS: Final = (
    ("qcow2", 0, b"QFI\xfb", _qcow2),
    ("vmdk", 0, b"KDMV", _vmdk),
    ("vhd", 0, b"conectix", _dynamic_vhd),
    ("vhdx", 0, b"vhdxfile", _vhdx),
    ("vdi", 64, b"\x7f\x10\xda\xbe", _vdi),
    ("iso", _ISO_AT + 1, b"CD001", _iso),
    ("iso", _ISO_AT + 1, b"BEA01", _iso),  # UDF alone
)
"""For each format: its name, the magic number's offset and value, and the reader of its size."""
