"""Encrypts small secrets, for the store and for clients to keep (AES-256-GCM, NIST SP 800-38D)."""

from __future__ import annotations

from contextlib import suppress

from blake3 import blake3

from atoll.crypto.cluster_secret import (
    Derived,
    Secret,
)
from atoll.world import Random

NONCE_BYTES = 12


class UnsealError(Exception):
    """The bytes were not sealed by this cluster for this purpose and subject."""


class Sealer:
    """Seals data so that only processes with the cluster's secret can read or create it.

    Args:
        secret: the cluster's secret.
        context: the purpose; data sealed for one purpose cannot be opened for another.
        random: provides nonces.
    """

    def __init__(self, secret: Secret, context: str, random: Random) -> None:
        self._keys = Derived(secret, lambda key: blake3(key, derive_key_context=context).digest())
        self._random = random

    def seal(self, data: bytes, about: bytes) -> bytes:
        """Return encrypted data. It is bound to its subject `about`, which is not part of it."""
        from cryptography.hazmat.primitives.ciphers.aead import AESGCM  # imported only when used

        nonce = self._random.randbytes(NONCE_BYTES)
        return nonce + AESGCM(self._keys.current).encrypt(nonce, data, about)

    def open(self, sealed: bytes, about: bytes) -> bytes:
        """Return stored data, with whichever version of the secret it was sealed.

        Raises:
            UnsealError: it was changed, or sealed by another cluster or for another purpose or
                subject.
        """
        return _open(self._keys.known, sealed, about)

    def open_credential(self, sealed: bytes, about: bytes) -> bytes:
        """Like `open`, for what comes from the network: a retired secret does not count."""
        return _open(self._keys.accepted, sealed, about)


def _open(keys: list[bytes], sealed: bytes, about: bytes) -> bytes:
    from cryptography.exceptions import InvalidTag  # imported only when it is used
    from cryptography.hazmat.primitives.ciphers.aead import AESGCM

    nonce, body = sealed[:NONCE_BYTES], sealed[NONCE_BYTES:]
    for key in keys:
        with suppress(InvalidTag, ValueError):  # ValueError: too short to be sealed data
            return AESGCM(key).decrypt(nonce, body, about)
    raise UnsealError("the seal is broken")
