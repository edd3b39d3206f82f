"""Keeps the latest state of single files in the store; see `write_through`.

    latest/<file>            the file, compressed and encrypted; its metadata may name a base
    latest/<file>/<random>   a base: an earlier state, which serves as the compression's dictionary

So a change of a large file uploads only its difference from the base. Several processes may write.
Each replaces the first object conditionally, and refers only to the base that this object named or
to a new one. So whoever succeeds may delete all other bases that it had listed before.
"""

from __future__ import annotations

from collections.abc import Callable
from contextlib import suppress
from dataclasses import dataclass

from atoll.crypto.sealer import Sealer
from atoll.failures import NotFoundError
from atoll.object_store import Account, ConditionError, StoredObject, once, read_whole
from atoll.world import World, wall_ms
from atoll.zstd import zstd

CONTAINER = "latest"
WHOLE_BYTES_MAX = 1024 * 1024
"""A smaller file needs no base."""
_MAGIC = b"ATOLLSQL\x01"
_WINDOW_LOG = 30
_BASES_MAX = 100


@dataclass(slots=True)
class _Base:
    """A stored base. A new one is due once the differences have cost as many bytes as it did."""

    name: str = ""
    image: bytes = b""
    budget_bytes: int = 0


class LatestFiles:
    """One process's access to the files; one task at a time may use it."""

    def __init__(self, account: Account, sealer: Sealer, world: World) -> None:
        self._account = account
        self._sealer = sealer
        self._world = world
        self._bases: dict[str, _Base] = {}

    async def put(self, name: str, read: Callable[[], bytes | None]) -> None:
        """Store what a blocking function returns, unless that is None. On cancel: done or not."""
        while True:
            head = None  # it is read first, so that another process's later state is never replaced
            with suppress(NotFoundError):
                async with self._account.read(CONTAINER, name) as opened:
                    head = opened.about
            if (image := await self._world.threads.run(read)) is None:
                return None
            with suppress(ConditionError):
                return await self._replace(name, image, head)

    async def get(self, name: str, since_ms: int) -> bytes | None:
        """Return a file if it was stored since a moment; raises ValueError for another format."""
        with suppress(NotFoundError):
            stored, data = await read_whole(self._account, CONTAINER, name)
            if int(stored.metadata["time-ms"]) < since_ms:
                return None
            image = b""
            if base := stored.metadata.get("base"):
                image = self._unpack(base, (await read_whole(self._account, CONTAINER, base))[1])
            return self._unpack(name, data, image)
        return None

    async def _replace(self, name: str, image: bytes, head: StoredObject | None) -> None:
        account, world = self._account, self._world
        time_ms, named = wall_ms(world.clock), head.metadata.get("base", "") if head else ""
        base, obsolete = self._bases.get(name, _Base()), list[StoredObject]()
        is_current = base.name == named and base.budget_bytes > 0
        if not is_current and (named or base.name or len(image) > WHOLE_BYTES_MAX):
            obsolete += await account.list(CONTAINER, prefix=f"{name}/", limit=_BASES_MAX)
            key = f"{name}/{world.random.randbytes(8).hex()}"
            data = await world.threads.run(self._pack, key, image, b"")
            await account.write(CONTAINER, key, once(data))
            base = self._bases[name] = _Base(key, image, len(data))
        data = await world.threads.run(self._pack, name, image, base.image)
        base.budget_bytes -= len(data)
        await account.write(
            CONTAINER,
            name,
            once(data),
            metadata={"time-ms": str(time_ms), **({"base": base.name} if base.name else {})},
            condition=lambda stored: (stored and stored.etag) == (head and head.etag),
        )
        for stored in obsolete:
            await account.delete(CONTAINER, stored.name)

    def _pack(self, name: str, image: bytes, base: bytes) -> bytes:
        parameter = zstd.CompressionParameter
        options: dict[int, int] = {
            parameter.compression_level: 1,
            parameter.enable_long_distance_matching: bool(base),
            parameter.window_log: _WINDOW_LOG,
        }
        packed = zstd.compress(image, options=options, zstd_dict=_dictionary(base))
        return _MAGIC + self._sealer.seal(packed, name.encode())

    def _unpack(self, name: str, data: bytes, base: bytes = b"") -> bytes:
        if not data.startswith(_MAGIC):
            raise ValueError(f"the latest {name} was stored by another version of Atoll")
        packed = self._sealer.open(data.removeprefix(_MAGIC), name.encode())
        options: dict[int, int] = {zstd.DecompressionParameter.window_log_max: _WINDOW_LOG}
        return zstd.decompress(packed, _dictionary(base), options)


def _dictionary(base: bytes) -> tuple[zstd.ZstdDict, int] | None:
    return zstd.ZstdDict(base, is_raw=True).as_prefix if base else None
