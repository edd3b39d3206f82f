"""A node's own key, which never leaves it. Whoever has stolen another node cannot sign with it."""

from __future__ import annotations

from pathlib import Path

from blake3 import blake3

from atoll.errors import OperatorError
from atoll.world import DiskError, FileTooLargeError, World, read_file

FILE_NAME = "signing-key"
_KEY_BYTES = 32
_FINGERPRINT_BYTES = 12


class SigningKey:
    """The Ed25519 key in a data folder, created if it is missing. Blocks; raises OperatorError."""

    def __init__(self, world: World, data: Path) -> None:
        from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey

        disk, path = world.disk, data / FILE_NAME
        try:
            with disk.locked(data):
                if FILE_NAME not in disk.entries(data):
                    disk.replace(path, world.random.randbytes(_KEY_BYTES))
            self._key = Ed25519PrivateKey.from_private_bytes(read_file(disk, path, _KEY_BYTES))
        except (FileTooLargeError, ValueError) as error:
            raise OperatorError(f"{path} is damaged; delete it") from error
        except (DiskError, OSError) as error:
            raise OperatorError(f"cannot use {path}: {error}") from error
        self._public_key = self._key.public_key().public_bytes_raw()
        self.fingerprint = _fingerprint(self._public_key)

    def sign(self, message: bytes) -> bytes:
        """Return the public key, followed by the signature."""
        return self._public_key + self._key.sign(message)


def signer_of(message: bytes, signature: bytes) -> str:
    """Return the fingerprint of the key that signed a message; raises ValueError."""
    from cryptography.exceptions import InvalidSignature
    from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PublicKey

    public_key = signature[:_KEY_BYTES]
    try:
        Ed25519PublicKey.from_public_bytes(public_key).verify(signature[_KEY_BYTES:], message)
    except InvalidSignature as error:
        raise ValueError("the signature is wrong") from error
    return _fingerprint(public_key)


def _fingerprint(public_key: bytes) -> str:
    return blake3(public_key).digest(_FINGERPRINT_BYTES).hex("-", 2)
