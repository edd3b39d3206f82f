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
from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey
from cryptography.hazmat.primitives.serialization import (
    Encoding,
    NoEncryption,
    PrivateFormat,
    PublicFormat,
)

from atoll.cluster import secret_of
from atoll.failures import Failure
from atoll.reconciler import Report
from atoll.sql.transaction import SYSTEM
from atoll.web import ServiceContext
from atoll.world import World
from compute.defaults.names import FIRST_IMAGE, FIRST_KEY_PAIR, first_image, ssh_config, ssh_key
from compute.facade import Compute
from compute.service import key_pairs
from compute.service.flavors import is_new
from compute.service.transaction import Transaction
from identity.defaults import ADMIN, DEMO
from identity.facade import Identity
from image.facade import Images
from net.defaults.first_start import address_of_first
from net.defaults.names import FIRST_PORT
from net.facade import Net
from storage.processes.bootstrap import write_if_changed

IMAGE_DEADLINE_S = 10.0
"""How long the first start waits for the image upload. After that, a duty retries it."""
IMAGE_INTERVAL_S = 60.0
_RETRY_S = 0.2
_CHUNK_SIZE_BYTES = 2**20
_KEY_CONTEXT = "atoll 2026 key that logs in to the first server"
_IMAGE_CONTEXT = "atoll 2026 id of the first image"
_SSH_CONFIG = """\
# SSH settings for the first server. Atoll rewrites this file at each start.
Host {server}
    HostName {address}
    User root
    IdentityFile "{key}"
    IdentitiesOnly yes
    # The server may still be booting.
    ConnectTimeout 30
    ConnectionAttempts 60
    # Each new server has a new host key, and the traffic never leaves this machine.
    StrictHostKeyChecking no
    UserKnownHostsFile /dev/null
    LogLevel ERROR
"""


async def create_defaults(context: ServiceContext, compute: Compute) -> None:
    """Create the default image and key pairs in a new cloud, and write the SSH files in any cloud.

    Defaults that users deleted are not recreated. On cancel: the next start completes the work.
    """
    images, world = context.service(Images), context.world
    first = _FirstImage(images, compute.cloud, world, first_image())
    key = _first_key(secret_of(context.data, world))
    if await compute.read(SYSTEM, is_new):
        await first.create()
        await _create_key_pairs(context.service(Identity), compute, key)
        with trio.move_on_after(IMAGE_DEADLINE_S):
            await first.upload_with_retries()
    context.duties.add("compute.first_image", first.upload, interval_s=IMAGE_INTERVAL_S)
    await _write_ssh_files(context, key)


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


def _first_key(secret: bytes) -> Ed25519PrivateKey:
    """Derive the default SSH key from the cloud's secret, so that every node has the same one."""
    seed = blake3(secret, derive_key_context=_KEY_CONTEXT).digest()
    return Ed25519PrivateKey.from_private_bytes(seed)


async def _create_key_pairs(identity: Identity, compute: Compute, key: Ed25519PrivateKey) -> None:
    """Create the default key pair for the users `admin` and `demo`."""
    public = key.public_key().public_bytes(Encoding.OpenSSH, PublicFormat.OpenSSH).decode()
    users = await identity.default_domain_users()

    def run(tx: Transaction) -> None:
        for name, user_id in users.items():
            if name in (ADMIN, DEMO):
                key_pairs.ensure(tx, user_id, FIRST_KEY_PAIR, f"{public} first server")

    await compute.write(SYSTEM, run)


async def _write_ssh_files(context: ServiceContext, key: Ed25519PrivateKey) -> None:
    """Write the private key and `ssh_config`, if the default port still has its floating IP."""
    address = await address_of_first(context.service(Net))
    if not address:
        return
    path = ssh_key(context.data)
    if path.name not in context.world.disk.entries(context.data):
        text = key.private_bytes(Encoding.PEM, PrivateFormat.OpenSSH, NoEncryption())
        context.world.disk.replace(path, text)
    file = str(path).replace("%", "%%")
    config = _SSH_CONFIG.format(server=FIRST_PORT, address=address, key=file)
    write_if_changed(context.world, ssh_config(context.data), config.encode())
