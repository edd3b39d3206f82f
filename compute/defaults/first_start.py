"""Prepares the default image and key pair, so that two commands create and reach a first server.

    openstack server create --image tiny --flavor m1.nano --key-name atoll --port web web
    ssh -F DATA/ssh_config web

The port and its floating IP come with the default networks (`net.defaults.first_start`).
"""

from __future__ import annotations

from collections.abc import AsyncIterator
from pathlib import Path
from uuid import UUID

import trio
from blake3 import blake3

from atoll.failures import Failure
from atoll.reconciler import Report
from atoll.sql.transaction import SYSTEM
from atoll.web import ServiceContext
from atoll.world import World
from compute.defaults.default_key import INTERVAL_S, DefaultKey
from compute.defaults.names import FIRST_IMAGE, first_image
from compute.facade import Compute
from compute.service.flavors import is_new
from image.facade import Images

IMAGE_DEADLINE_S = 10.0
"""How long the first start waits for the image upload. After that, a duty retries it."""
IMAGE_INTERVAL_S = 60.0
_RETRY_S = 0.2
_CHUNK_SIZE_BYTES = 2**20
_IMAGE_CONTEXT = "atoll 2026 id of the first image"


async def create_defaults(context: ServiceContext, compute: Compute) -> None:
    """Create the default image and key pairs in a new cloud, and write the SSH files in any cloud.

    Defaults that users deleted are not recreated. On cancel: the next start completes the work.
    """
    images, world = context.service(Images), context.world
    first = _FirstImage(images, compute.cloud, world, first_image())
    key = DefaultKey(context, compute)
    if await compute.read(SYSTEM, is_new):
        await first.create()
        await key.create_key_pairs()
        with trio.move_on_after(IMAGE_DEADLINE_S):
            await first.upload_with_retries()
    context.duties.add("compute.first_image", first.upload, interval_s=IMAGE_INTERVAL_S)
    await key.run_once()
    context.duties.add("compute.default_key", key.run_once, interval_s=INTERVAL_S)
    context.exposures.append(key.exposures)


class _FirstImage:
    """The default image. It stays hidden and queued until this machine has its file."""

    def __init__(self, images: Images, cloud: str, world: World, path: Path) -> None:
        digest = blake3(cloud.encode(), derive_key_context=_IMAGE_CONTEXT).digest(16)
        self._id = str(UUID(bytes=digest, version=4))
        self._images = images
        self._world = world
        self._path = path

    async def create(self) -> None:
        """Create the image, hidden and without data."""
        await self._images.create_hidden(self._id, FIRST_IMAGE, "qcow2")

    async def upload(self) -> Report:
        """Upload the image's data, if the image is still queued and its file exists."""
        if not await self._images.is_queued(self._id):
            return {}
        if not self._path.exists():
            return {"missing": str(self._path)}
        await self._images.publish(self._id, self._read())
        return {"brought": 1}

    async def upload_with_retries(self) -> None:
        """Upload the image, retrying until the object store, which is also starting, accepts it."""
        while True:
            try:
                await self.upload()
                return
            except Failure:
                await trio.sleep(_RETRY_S)

    async def _read(self) -> AsyncIterator[bytes]:
        with self._path.open("rb") as file:
            while chunk := await self._world.threads.run(file.read, _CHUNK_SIZE_BYTES):
                yield chunk
