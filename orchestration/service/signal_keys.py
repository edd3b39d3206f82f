"""Signs signal URLs. Guests and alarms keep them, so each resource stays with one secret.

After a rotation, a new resource's id ends with a hash that names the version of the secret. An id
without such a hash belongs to the first version.
"""

from __future__ import annotations

from typing import Final

from blake3 import blake3

from atoll.crypto.cluster_secret import Derived, Secret

_CONTEXT: Final = "atoll 2026 addresses at which stacks take signals"
_MARK_DIGITS: Final = 10


class SignalKeys:
    """The keys of all versions of the cluster's secret."""

    def __init__(self, secret: Secret) -> None:
        self._keys = Derived(secret, lambda key: blake3(key, derive_key_context=_CONTEXT).digest())

    def bind(self, random_id: str) -> str:
        """Return the id of a new resource, whose URL no earlier secret can sign."""
        key = self._keys.current
        return random_id if key == self._keys.known[-1] else _marked(random_id, key)

    def code(self, resource_id: str) -> str:
        """Return the signature in a resource's URL."""
        *later, first = self._keys.known
        key = next((key for key in later if _marked(resource_id, key) == resource_id), first)
        return blake3(resource_id.encode(), key=key).hexdigest(16)


def _marked(id_: str, key: bytes) -> str:
    start = id_[:-_MARK_DIGITS]
    return start + blake3(f"mark {start}".encode(), key=key).hexdigest(_MARK_DIGITS // 2)
