"""The objects at a target, each compressed, encrypted, and bound to its name.

8 bytes   ATOLLOFF
1 byte    the version: 2 for an index with patches or pages, otherwise 1
8 bytes   the id of the key
the rest  a zstd frame, sealed with AES-256-GCM under a key derived for this name
"""

from __future__ import annotations

from typing import Final

from blake3 import blake3

from atoll.aws.s3_client import S3Client, S3Endpoint
from atoll.crypto.sealer import Sealer, UnsealError
from atoll.world import World
from atoll.zstd import zstd
from storage.volume.errors import DamagedError
from storage.volume.increments.index import INDEX_VERSION
from storage.volume.offsite import remote
from storage.volume.offsite.model import OffsiteTarget
from storage.volume.offsite.remote import TargetFolder

MAGIC: Final = b"ATOLLOFF"
VERSION: Final = 1
KEY_BYTES: Final = 32
OBJECT_BYTES_MAX: Final = 2**29
RETRIES_S: Final = remote.RETRIES_S
_HEADER_BYTES: Final = len(MAGIC) + 1 + 8


class UnreadableError(DamagedError):
    """An object at the target is missing, damaged, or was written with another key or version."""


class Envelope:
    """Packs and unpacks objects with one key. Its methods take milliseconds for each MiB."""

    def __init__(self, key: bytes, world: World) -> None:
        self._key = key
        self._random = world.random
        self._id = blake3(key, derive_key_context="atoll off-site backups 1: key id").digest(8)
        self._hash_key = blake3(key, derive_key_context="atoll off-site backups 1: hash").digest()

    def hash(self, data: bytes) -> bytes:
        """Return a keyed hash, from which the target cannot recognize well-known content."""
        return blake3(data, key=self._hash_key).digest()

    def pack(self, name: str, data: bytes, version: int = VERSION) -> bytes:
        """Return the object that stores data under a name."""
        header = MAGIC + bytes([version]) + self._id
        return header + self._sealer(name).seal(zstd.compress(data), header)

    def unpack(self, name: str, packed: bytes) -> bytes:
        """Return the data in an object, or raise UnreadableError."""
        header = packed[:_HEADER_BYTES]
        if len(header) < _HEADER_BYTES or not header.startswith(MAGIC):
            raise UnreadableError(f"{name} is damaged: it lacks the header of a backup")
        if (version := header[len(MAGIC)]) not in (VERSION, INDEX_VERSION):
            raise UnreadableError(f"{name} has format version {version}; Atoll reads 1 and 2")
        if (key_id := header[len(MAGIC) + 1 :]) != self._id:
            raise UnreadableError(
                f"wrong key: {name} needs the key with the id {key_id.hex()}, "
                f"but this key has the id {self._id.hex()}"
            )
        try:
            return zstd.decompress(self._sealer(name).open(packed[_HEADER_BYTES:], header))
        except UnsealError as error:
            raise UnreadableError(f"{name} is damaged: its authentication failed") from error

    def _sealer(self, name: str) -> Sealer:
        return Sealer(self._key + name.encode(), "atoll off-site backups 1: object", self._random)


class EncryptedBucket:
    """A connection to a target. Names are relative to its prefix, so the folder can be moved.

    Methods raise UnreachableError while the target is down, and VolumeError if it refuses a
    request. On cancel: a write may still be carried out.
    """

    def __init__(self, world: World, target: OffsiteTarget, secret: str, key: bytes) -> None:
        endpoint = S3Endpoint(
            url=target.url,
            access_key=target.access_key,
            secret=secret,
            region=target.region,
            ca_pem=target.ca_pem,
        )
        self.address = target.address
        self._client = S3Client(world, endpoint, answer_size_bytes_max=OBJECT_BYTES_MAX)
        self._envelope = Envelope(key, world)
        self.folder = TargetFolder(world, self._client, target)
        self._threads = world.threads

    async def hash(self, data: bytes) -> bytes:
        """Return the keyed hash of some data."""
        return await self._threads.run(self._envelope.hash, data)

    async def put(self, name: str, data: bytes, version: int = VERSION) -> None:
        """Store an object."""
        packed = await self._threads.run(self._envelope.pack, name, data, version)
        await self.folder.put(name, packed)

    async def get(self, name: str) -> bytes:
        """Return the newest intact version of an object, or raise UnreadableError."""
        try:
            return await self._get_version(name, "")
        except UnreadableError as error:
            failure = error
        for version_id in await self.folder.version_ids(name):
            try:
                return await self._get_version(name, version_id)
            except UnreadableError as error:
                failure = error  # the original's error, such as a wrong key, says the most
        raise failure

    async def _get_version(self, name: str, version_id: str) -> bytes:
        if (packed := await self.folder.get(name, version_id)) is None:
            raise UnreadableError(f"{name} is missing")
        return await self._threads.run(self._envelope.unpack, name, packed)

    async def delete(self, name: str) -> None:
        """Delete an object with all its versions, or raise LockedObjectError; idempotent."""
        await self.folder.delete(name)

    async def names(self, folder: str, *, only_current: bool = False) -> list[str]:
        """Return the names of the objects below a folder, relative to it and sorted.

        With `only_current`, those behind a delete marker are left out.
        """
        list_names = self.folder.current_names if only_current else self.folder.names
        return sorted(name.removeprefix(folder) for name in await list_names(folder))

    async def aclose(self) -> None:
        """Close all connections."""
        await self._client.aclose()
