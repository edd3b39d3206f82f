"""Encrypts secrets for one recipient, with HPKE (RFC 9180).

The recipient's key exists only in memory. So whoever records the traffic learns nothing, even with
all files of all nodes. An envelope does not authenticate its sender.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from atoll.crypto.sealer import UnsealError
from atoll.world import Random

if TYPE_CHECKING:  # cryptography is slow to import
    from cryptography.hazmat.primitives.hpke import Suite

_INFO = b"atoll 2026 envelope"


class Recipient:
    """A new key pair."""

    def __init__(self, random: Random) -> None:
        from cryptography.hazmat.primitives.asymmetric.x25519 import X25519PrivateKey

        self._key = X25519PrivateKey.from_private_bytes(random.randbytes(32))
        self.public_key = self._key.public_key().public_bytes_raw()

    def open(self, envelope: bytes) -> bytes:
        """Return the content of an envelope; raises UnsealError."""
        from cryptography.exceptions import InvalidTag

        try:
            return _suite().decrypt(envelope, self._key, _INFO)
        except (InvalidTag, ValueError) as error:
            raise UnsealError("the envelope is damaged, or for another recipient") from error


def seal_for(public_key: bytes, data: bytes) -> bytes:
    """Return an envelope; raises ValueError if the key is malformed."""
    from cryptography.hazmat.primitives.asymmetric.x25519 import X25519PublicKey

    return _suite().encrypt(data, X25519PublicKey.from_public_bytes(public_key), _INFO)


def _suite() -> Suite:
    from cryptography.hazmat.primitives.hpke import AEAD, KDF, KEM, Suite

    return Suite(KEM.X25519, KDF.HKDF_SHA256, AEAD.AES_256_GCM)
