"""The default SSH key. It derives from the cluster's secret, so every node has the same one.

A rotation replaces it. Guests still accept the one that they have installed, so the former keys
stay in the data folder.
"""

from __future__ import annotations

from contextlib import suppress
from typing import Final

import trio
from blake3 import blake3
from cryptography.exceptions import UnsupportedAlgorithm
from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey
from cryptography.hazmat.primitives.asymmetric.types import PrivateKeyTypes
from cryptography.hazmat.primitives.serialization import (
    Encoding,
    NoEncryption,
    PrivateFormat,
    PublicFormat,
    load_ssh_private_key,
)

from atoll.crypto.cluster_secret import ClusterSecret
from atoll.exposures import Exposure
from atoll.reconciler import Report
from atoll.sql.transaction import SYSTEM
from atoll.web import ServiceContext
from atoll.world import DiskError, FileTooLargeError, read_file
from compute import model
from compute.defaults.names import FIRST_KEY_PAIR, former_ssh_keys, ssh_config, ssh_key
from compute.facade import Compute
from compute.service import key_pairs, public_keys
from compute.service.transaction import Transaction
from identity.defaults import ADMIN, DEMO
from identity.facade import Identity
from net.defaults.first_start import address_of_first
from net.defaults.names import FIRST_PORT
from net.facade import Net
from storage.processes.bootstrap import write_if_changed

INTERVAL_S: Final = 60.0
_CONTEXT: Final = "atoll 2026 key that logs in to the first server"
_COMMENT: Final = "first server"
_FILE_SIZE_BYTES_MAX: Final = 2**16
_UNREADABLE: Final = (
    OSError,
    DiskError,
    FileTooLargeError,
    ValueError,
    TypeError,
    UnsupportedAlgorithm,
)
_SSH_CONFIG: Final = """\
# SSH settings for the first server. Atoll rewrites this file at each start.
Host {server}
    HostName {address}
    User root
{keys}
    IdentitiesOnly yes
    # The server may still be booting.
    ConnectTimeout 30
    ConnectionAttempts 60
    # Each new server has a new host key, and the traffic never leaves this machine.
    StrictHostKeyChecking no
    UserKnownHostsFile /dev/null
    LogLevel ERROR
"""


class DefaultKey:
    """Its key pairs and files. On cancel: the next call completes the work."""

    def __init__(self, context: ServiceContext, compute: Compute) -> None:
        self._context = context
        self._compute = compute
        self._secret = ClusterSecret(context.data, context.world)
        self._installed_count = 0
        self._lock = trio.Lock()

    async def create_key_pairs(self) -> None:
        """Create the default key pair for the users `admin` and `demo`."""
        text = f"{_public(self._keys()[-1])} {_COMMENT}"
        users = await self._context.service(Identity).default_domain_users()

        def run(tx: Transaction) -> None:
            for name, user_id in users.items():
                if name in (ADMIN, DEMO):
                    key_pairs.ensure(tx, user_id, FIRST_KEY_PAIR, text)

        await self._compute.write(SYSTEM, run)

    async def run_once(self) -> Report:
        """Catch up with the cluster's secret."""
        async with self._lock:
            keys = self._keys()
            if len(keys) != self._installed_count:
                await self._write_files(keys)
                for former in keys[:-1]:
                    await self._compute.write(SYSTEM, _replace, _public(former), _public(keys[-1]))
                self._installed_count = len(keys)
        return {}

    async def exposures(self) -> list[Exposure]:
        """Return the servers that may accept a default key, and users' copies of one."""
        await self.run_once()  # a rotation ends with this call, and need not wait for the duty
        return await self._compute.read(SYSTEM, _find_users, [*map(_public, self._keys())])

    def _keys(self) -> list[Ed25519PrivateKey]:
        """Return the former keys, and last the current one."""
        versions = self._secret.versions()
        return [
            Ed25519PrivateKey.from_private_bytes(
                blake3(version, derive_key_context=_CONTEXT).digest()
            )
            for version in (*versions.retired, versions.accepted[0])
        ]

    async def _write_files(self, keys: list[Ed25519PrivateKey]) -> None:
        """Write the keys and `ssh_config`; new ones only if the default port has a floating IP."""
        data, world = self._context.data, self._context.world
        address, present = (
            await address_of_first(self._context.service(Net)),
            world.disk.entries(data),
        )
        if not address and ssh_key(data).name not in present:
            return
        for number, key in enumerate(keys[:-1], 1):
            if ssh_key(data, number).name not in present:
                world.disk.replace(ssh_key(data, number), _private(key))
        if ssh_key(data).name not in present or self._stored() in map(_public, keys[:-1]):
            world.disk.replace(ssh_key(data), _private(keys[-1]))
        if address:
            paths = (
                str(path).replace("%", "%%") for path in (ssh_key(data), *former_ssh_keys(data))
            )
            lines = "\n".join(f'    IdentityFile "{path}"' for path in paths)
            config = _SSH_CONFIG.format(server=FIRST_PORT, address=address, keys=lines)
            write_if_changed(world, ssh_config(data), config.encode())

    def _stored(self) -> str:
        """Return the public part of the key file, which its owner may have replaced."""
        with suppress(*_UNREADABLE):
            text = read_file(
                self._context.world.disk, ssh_key(self._context.data), _FILE_SIZE_BYTES_MAX
            )
            return _public(load_ssh_private_key(text, None))
        return ""


def _replace(tx: Transaction, old: str, new: str) -> None:
    """Servers get the new key too, because some guests install it again at each boot."""
    pairs, servers = model.key_pairs, model.servers
    old, new = f"{old} {_COMMENT}", f"{new} {_COMMENT}"
    is_default = pairs.c.name == FIRST_KEY_PAIR, pairs.c.public_key == old
    tx.update(pairs, *is_default, public_key=new, fingerprint=public_keys.fingerprint(new))
    tx.update(
        servers, servers.c.key_name == FIRST_KEY_PAIR, servers.c.public_key == old, public_key=new
    )


def _find_users(tx: Transaction, keys: list[str]) -> list[Exposure]:
    pairs, servers, names = model.key_pairs, model.servers, set[str]()
    for key in keys:
        for server in tx.where(servers, servers.c.public_key.contains(key), deleted_at=""):
            names.add(f"server {server['name']} ({server['id']})")
        for pair in tx.where(pairs, pairs.c.public_key.contains(key)):
            if (pair["name"], pair["public_key"]) != (FIRST_KEY_PAIR, f"{key} {_COMMENT}"):
                names.add(f"key pair {pair['name']} of user {pair['user_id']}")
    return [Exposure("SSH key", name) for name in names]


def _public(key: PrivateKeyTypes) -> str:
    return key.public_key().public_bytes(Encoding.OpenSSH, PublicFormat.OpenSSH).decode()


def _private(key: Ed25519PrivateKey) -> bytes:
    return key.private_bytes(Encoding.PEM, PrivateFormat.OpenSSH, NoEncryption())
