"""The RSA key with which users encrypt EC2 bundles. It is created on first use and stored sealed.

It must never sign anything, because users choose what it decrypts. That is why it is separate from
the certificate authority's key.
"""

from __future__ import annotations

from dataclasses import dataclass
from typing import Final, cast

from cryptography.hazmat.primitives import serialization
from cryptography.hazmat.primitives.asymmetric.rsa import RSAPrivateKey, generate_private_key
from sqlalchemy import Connection, insert, select

from atoll.crypto.sealer import Sealer
from atoll.sql import Database
from atoll.world import Threads
from compute.model import bundle_keys

_ABOUT: Final = b"PKCS 8, version 1"


@dataclass(slots=True)
class BundleKey:
    """Loads or creates the cloud's bundle key.

    Attributes:
        sealer: encrypts the key, so that the database alone does not reveal it.
    """

    database: Database
    sealer: Sealer
    threads: Threads
    _key: RSAPrivateKey | None = None

    async def get(self) -> RSAPrivateKey:
        """Return the key. On cancel: it is stored, or the next call creates it."""
        if self._key is None:
            sealed = await self.database.read(_find)
            sealed = sealed or await self.database.write(_keep, await self.threads.run(self._make))
            self._key = await self.threads.run(self._open, sealed)
        return self._key

    def _make(self) -> bytes:
        form = serialization.Encoding.DER, serialization.PrivateFormat.PKCS8
        plain = generate_private_key(65537, 3072).private_bytes(*form, serialization.NoEncryption())
        return self.sealer.seal(plain, _ABOUT)

    def _open(self, sealed: bytes) -> RSAPrivateKey:
        key = serialization.load_der_private_key(self.sealer.open(sealed, _ABOUT), None)
        return cast(RSAPrivateKey, key)


def _find(connection: Connection) -> bytes | None:
    return connection.scalar(select(bundle_keys.c.sealed))


def _keep(connection: Connection, sealed: bytes) -> bytes:
    """Store a new key and return it, unless another process stored one first."""
    if first := _find(connection):
        return first
    connection.execute(insert(bundle_keys).values(id=1, sealed=sealed))
    return sealed
