"""Volumes to and from raw and qcow2 images, in files or in streams.

`qemu-img` converts. It is told the format, and never sees an image that names another file.
"""

from __future__ import annotations

import json
import os
import stat
import struct
from collections.abc import Iterator
from contextlib import closing, contextmanager
from pathlib import Path
from typing import BinaryIO, Final

import trio

from atoll.world import World
from native.volume import BLOCK_BYTES
from storage.volume.copying import Scratch
from storage.volume.errors import VolumeError
from storage.volume.model import DEFAULT_POOL
from storage.volume.nbd.client import open_export
from storage.volume.nbd.grants import public_name

PIECE_BYTES: Final = 4 * 2**20
HEAD_BYTES: Final = 512
_QCOW2: Final = struct.Struct(">4sIQ8xQI36xQ")  # QEMU's docs/interop/qcow2.txt
_EXTERNAL_DATA: Final = 1 << 2
_ONLY_LEAKS: Final = 3
_OTHERS: Final = {
    "VMDK": (b"KDMV", b"COWD", b"# Disk DescriptorFile"),
    "VHD": (b"conectix", b"vhdxfile"),
    "VDI": (b"<<< ",),
    "QED": (b"QED\0",),
    "compressed": (b"\x1f\x8b\x08", b"\xfd7zXZ", b"\x28\xb5\x2f\xfd", b"BZh9", b"PK\x03\x04"),
}


def judge(head: bytes, size_bytes: int, told: str | None) -> tuple[str, int]:
    """Return the format of an image, and the size of its disk.

    Args:
        head: its first bytes.
        told: the format, if the user names one.

    Raises:
        VolumeError: it is of another kind, or not whole by itself.
    """
    fields = _QCOW2.unpack_from(head.ljust(HEAD_BYTES, b"\0"))
    magic, version, backing, disk_bytes, encryption, features = fields
    if not size_bytes:
        raise VolumeError("the image is empty")
    for kind, starts in () if told else _OTHERS.items():
        if head.startswith(starts):
            raise VolumeError(f"this is a {kind} image; only raw and qcow2 can be imported")
    if told == "raw" or (told is None and magic != b"QFI\xfb"):
        return "raw", size_bytes
    if magic != b"QFI\xfb" or version not in (2, 3):
        raise VolumeError("the image is no qcow2")
    if backing or (version == 3 and features & _EXTERNAL_DATA):
        raise VolumeError(f"the image names a {'backing' if backing else 'data'} file")
    if encryption:
        raise VolumeError("the image is encrypted")
    return "qcow2", disk_bytes


class Images:
    """Methods raise as those of `VolumeClient`, and OSError or DiskError for files.

    Args:
        world: the real one.
        folder: the folder of a running node; it also holds what has to be a file but is a stream.
    """

    def __init__(self, world: World, folder: Path, pool: str = DEFAULT_POOL) -> None:
        self._world = world
        self._scratch = Scratch(world, folder, pool)
        self._folder = folder

    @contextmanager
    def _spool(self) -> Iterator[BinaryIO]:
        """Yield an empty file without a name."""
        with (
            closing(self._world.disk.create_blocks(self._folder, 1)) as file,
            Path(f"/dev/fd/{file.descriptor()}").open("w+b") as spool,
        ):
            yield spool

    async def load(
        self, name: str, source: BinaryIO, told: str | None, *, encrypts: bool = False
    ) -> None:
        """Make a volume of an image. If that fails, there is none."""
        if not source.seekable():
            with self._spool() as spool:
                await self._world.threads.run(_copy, source, spool)
                return await self.load(name, spool, told, encrypts=encrypts)
        head = os.pread(source.fileno(), HEAD_BYTES, 0)
        format_, size_bytes = judge(head, source.seek(0, os.SEEK_END), told)
        facts = os.fstat(source.fileno())
        driver = "host_device" if stat.S_ISBLK(facts.st_mode) else "file"
        file = {"driver": driver, "filename": f"/dev/fd/{source.fileno()}"}
        image = {"driver": format_, "file": file, **({"backing": None} if format_ != "raw" else {})}
        size_bytes += -size_bytes % BLOCK_BYTES
        if format_ == "qcow2":  # converting would give zeroes for what is cut off
            code, reason = await _qemu_img(source, "check", "-q", f"json:{json.dumps(image)}")
            if code not in (0, _ONLY_LEAKS):
                raise VolumeError(f"the image is damaged or cut off: {reason}")
        async with self._scratch.filling(
            name, size_bytes, facts.st_blocks * 512, encrypts=encrypts
        ) as uri:
            target = ("-n", "--target-is-zero", "-O", "raw")
            return await _convert(source, *target, f"json:{json.dumps(image)}", public_name(uri))

    async def save(self, name: str, snapshot: str | None, target: BinaryIO, format_: str) -> None:
        """Write a snapshot, or a volume as it is now, to a stream or an empty file."""
        facts = os.fstat(target.fileno())
        async with self._scratch.frozen(name, snapshot) as state:
            arguments = ("-f", "raw", "-O", format_, public_name(state.uri))
            if stat.S_ISREG(facts.st_mode) and not facts.st_size:
                await _convert(target, *arguments, f"/dev/fd/{target.fileno()}")
            elif format_ == "raw":
                async with open_export(self._world.network, state.uri) as export:
                    for at in range(0, state.size_bytes, PIECE_BYTES):
                        target.write(await export.read(at, min(PIECE_BYTES, state.size_bytes - at)))
                target.flush()
            elif state.is_encrypted:
                raise VolumeError(
                    f"{name} is encrypted, and a qcow2 stream would leave its plaintext on this "
                    "node's disk; export it as raw, or to a file"
                )
            else:
                with self._spool() as spool:
                    await _convert(spool, *arguments, f"/dev/fd/{spool.fileno()}")
                    await self._world.threads.run(_copy, spool, target)


def _copy(source: BinaryIO, target: BinaryIO) -> None:
    while data := source.read(PIECE_BYTES):
        target.write(data)
    target.flush()


async def _convert(file: BinaryIO, *arguments: str) -> None:
    """Convert an image, and flush what is written."""
    code, reason = await _qemu_img(file, "convert", "-t", "writeback", *arguments)
    if code:
        raise VolumeError(reason)


async def _qemu_img(file: BinaryIO, *arguments: str) -> tuple[int, str]:
    """Run `qemu-img`, which gets one open file; return its exit code and its last complaint."""
    command = ("qemu-img", *arguments)
    try:
        done = await trio.run_process(
            command, stdin=None, capture_stderr=True, check=False, pass_fds=[file.fileno()]
        )
    except FileNotFoundError as error:
        raise VolumeError("that needs qemu-img; install the package qemu-utils") from error
    said = done.stderr.decode(errors="replace").strip().splitlines()
    return done.returncode, said[-1] if said else f"qemu-img ended with code {done.returncode}"
