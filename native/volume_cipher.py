"""AES-256-XTS for the data blocks of a volume; see native/src/volume/cipher.h.

Like native/ffi.py, this file calls C, so it checks everything that memory safety needs.
"""

from __future__ import annotations

from array import array
from typing import Final

from typing_extensions import Buffer

from atoll.invariant import invariant
from native._kernels import ffi, lib
from native.volume_log import BLOCK_BYTES, Place

KEY_BYTES: Final = lib.VOLUME_KEY_BYTES
_BYTES: Final = ffi.typeof("uint8_t[]")
_WORDS: Final = ffi.typeof("uint64_t[]")


class VolumeCipher:
    """The cipher of one open volume or snapshot, for one thread at a time.

    Args:
        first_segment: blocks in lower segments are not encrypted.
    """

    def __init__(self, key: bytes, first_segment: int) -> None:
        invariant(len(key) == KEY_BYTES, "an XTS key has two AES-256 keys")
        pointer = lib.volume_cipher_new(ffi.from_buffer(_BYTES, key), first_segment)
        invariant(pointer != ffi.NULL, "OpenSSL accepts the key", first_segment=first_segment)
        self.pointer = ffi.gc(pointer, lib.volume_cipher_free)

    def encrypt(self, at: Place, data: Buffer) -> memoryview:
        """Return the ciphertext of blocks that will be stored from a place on."""
        view = ffi.from_buffer(_BYTES, data)
        (count, rest), out = divmod(len(view), BLOCK_BYTES), bytearray(len(view))
        invariant(not rest, "blocks are whole", size_bytes=len(view))
        failed = lib.volume_encrypt(self.pointer, *at, count, view, ffi.from_buffer(_BYTES, out))
        invariant(not failed, "the segment is an encrypted one", segment=at.segment)
        return memoryview(out)

    def decrypt(self, places: array[int], data: bytearray) -> None:
        """Decrypt verified blocks in place."""
        view, words = ffi.from_buffer(_BYTES, data), ffi.from_buffer(_WORDS, places)
        invariant(len(view) == len(words) * BLOCK_BYTES, "each block has a place")
        lib.volume_decrypt(self.pointer, words, len(words), view)
