"""The RSA key for which users encrypt their bundles. It is made when first needed, and kept sealed.

It must never sign: users choose what it decrypts. So it is not the key of the authority.
"""

from __future__ import annotations

from dataclasses import dataclass
from typing import Final, cast

from cryptography.hazmat.primitives import serialization
from cryptography.hazmat.primitives.asymmetric.rsa import RSAPrivateKey, generate_private_key
from sqlalchemy import Connection, insert, select

from atoll.sealer import Sealer
from atoll.sql import Database
from atoll.world import Threads
from compute.model import bundle_keys

_ABOUT: Final = b"PKCS 8, version 1"


@dataclass(slots=True)
class BundleKey:
    """The key of one cloud.

    Attributes:
        database: of the compute service.
        sealer: hides the key from whoever has only the database.
        threads: make and check the key.
    """

    database: Database
    sealer: Sealer
    threads: Threads
    _key: RSAPrivateKey | None = None

    async def get(self) -> RSAPrivateKey:
        """Return the key. On cancel: it is stored, or the next call makes one."""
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
    """Of two keys that were made at once, the first counts."""
    if first := _find(connection):
        return first
    connection.execute(insert(bundle_keys).values(id=1, sealed=sealed))
    return sealed
