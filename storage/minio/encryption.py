"""The encryption of admin requests and responses with the caller's secret key. It blocks.

A message is a salt, the number of a cipher suite, a nonce, and fragments that are sealed one by
one. Source: the format of `madmin.EncryptData`, as MinIO's Python SDK describes it.
"""

from __future__ import annotations

from collections.abc import Iterator
from hashlib import pbkdf2_hmac
from struct import Struct
from typing import Final, TypeAlias

from cryptography.exceptions import InvalidTag
from cryptography.hazmat.primitives.ciphers.aead import AESGCM, ChaCha20Poly1305
from cryptography.hazmat.primitives.kdf.argon2 import Argon2id

from atoll.world import Random
from storage.minio.errors import invalid

_Cipher: TypeAlias = AESGCM | ChaCha20Poly1305
_HEADER: Final = Struct("32sB8s")
_FRAGMENT_BYTES: Final = 16 * 1024
_TAG_BYTES: Final = 16
ARGON2_AES, ARGON2_CHACHA, PBKDF2_AES = range(3)


def encrypt(data: bytes, secret: str, random: Random, suite: int = ARGON2_AES) -> bytes:
    """Return a message; every client supports the default suite."""
    salt, nonce = random.randbytes(32), random.randbytes(8)
    cipher = _cipher(suite, secret, salt)
    sealed = (cipher.encrypt(*one) for one in _fragments(cipher, nonce, data, _FRAGMENT_BYTES))
    return _HEADER.pack(salt, suite, nonce) + b"".join(sealed)


def decrypt(message: bytes, secret: str) -> bytes:
    """Return the content of a message; raises AdminError."""
    if len(message) < _HEADER.size + _TAG_BYTES:
        raise invalid("The body is too short to be an encrypted message.")
    salt, suite, nonce = _HEADER.unpack_from(message)
    cipher = _cipher(suite, secret, salt)
    fragments = _fragments(cipher, nonce, message[_HEADER.size :], _FRAGMENT_BYTES + _TAG_BYTES)
    try:
        return b"".join(cipher.decrypt(*one) for one in fragments)
    except InvalidTag:
        raise invalid("The body is not encrypted with the caller's secret key.") from None


def _cipher(suite: int, secret: str, salt: bytes) -> _Cipher:
    if suite == PBKDF2_AES:
        return AESGCM(pbkdf2_hmac("sha256", secret.encode(), salt, 8192))
    if suite not in (ARGON2_AES, ARGON2_CHACHA):
        raise invalid(f"The body names the unknown cipher suite {suite}.")
    argon2 = Argon2id(salt=salt, length=32, iterations=1, lanes=4, memory_cost=64 * 1024)
    key = argon2.derive(secret.encode())
    return AESGCM(key) if suite == ARGON2_AES else ChaCha20Poly1305(key)


def _fragments(
    cipher: _Cipher, nonce: bytes, data: bytes, size_bytes: int
) -> Iterator[tuple[bytes, bytes, bytes]]:
    """Yield each fragment between its nonce and its associated data, which marks the last one."""
    tag = cipher.encrypt(nonce + bytes(4), b"", None)
    for number, start in enumerate(range(0, len(data) or 1, size_bytes), 1):
        end = start + size_bytes
        flag = b"\x80" if end >= len(data) else b"\0"
        yield nonce + number.to_bytes(4, "little"), data[start:end], flag + tag
