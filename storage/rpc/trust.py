"""Which key the other side of a connection has proved, sans-IO.

When the cluster's key is replaced, both sides repeat their proofs with the new one. So connections
between members go on, with their transfers, and all others end when the old key is retired.
"""

from __future__ import annotations

from atoll.crypto.cluster_secret import Derived
from storage.rpc.hello import CALLER, SERVER, is_proven, prove

ANOTHER_KEY = "it has another cluster key"
RETIRED_KEY = "its cluster key was retired"


class Trust:
    """The proofs of one connection. Methods raise ConnectionRefusedError to end it."""

    def __init__(self, keys: Derived[bytes], caller_hello: bytes, server_hello: bytes) -> None:
        self._keys = keys
        self._hellos = caller_hello, server_hello
        self._offered = self._proven = b""

    def offer(self) -> bytes | None:
        """Return the caller's proof of the current key, unless it was offered before."""
        key = self._keys.current
        if key == self._offered:
            return None
        self._offered = key
        return prove(key, CALLER, *self._hellos)

    def answer(self, proof: object) -> bytes:
        """Verify the caller's proof; return the server's proof of the same key."""
        self._verify(CALLER, proof)
        return prove(self._proven, SERVER, *self._hellos)

    def confirm(self, proof: object) -> None:
        """Verify the server's proof."""
        self._verify(SERVER, proof)

    @property
    def is_valid(self) -> bool:
        """Whether the other side's key is still accepted."""
        return self._proven in self._keys.accepted

    def check(self) -> None:
        """End the connection unless `is_valid`."""
        if not self.is_valid:
            raise ConnectionRefusedError(RETIRED_KEY)

    def _verify(self, role: bytes, proof: object) -> None:
        for key in self._keys.accepted:
            if is_proven(proof, prove(key, role, *self._hellos)):
                self._proven = key
                return
        raise ConnectionRefusedError(ANOTHER_KEY)
