"""The signed format of the ledger: readings, and the batches that seal them. No I/O.

A reading records a project's usage of a resource during a time span. Readings are numbered
consecutively and never changed; a wrong one is cancelled by another with a negative duration. A
batch holds a digest of each of its readings, and a signature over these and the previous batch. So
verification can name every changed, removed or inserted reading.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from typing import Final

import msgpack
from blake3 import blake3

VERSION: Final = 1
MAGIC: Final = b"atoll readings"
DIGEST_BYTES: Final = 16
READINGS_MAX: Final = 2000
"""Readings in one batch, so that its digests fit into one column of any database."""
_KEY_CONTEXT: Final = "atoll 2026-12 metering: signs readings"


@dataclass(frozen=True, slots=True)
class Reading:
    """A project's usage of one resource during a time span.

    Attributes:
        number: consecutive over all readings, from 1.
        at_ms: the start of the span, since 1970.
        duration_ms: negative if the reading cancels an earlier one, and 0 if it counts events.
        amounts: the amount of each metric, in whole units.
    """

    number: int
    resource_id: str
    project_id: str
    at_ms: int
    duration_ms: int
    amounts: Mapping[str, int]

    def digest(self) -> bytes:
        """Return the digest that the reading's batch stores."""
        fields = (self.number, self.resource_id, self.project_id, self.at_ms, self.duration_ms)
        amounts = sorted(self.amounts.items())
        return blake3(msgpack.packb([VERSION, *fields, amounts])).digest(DIGEST_BYTES)


@dataclass(frozen=True, slots=True)
class Batch:
    """A signed batch of readings.

    Attributes:
        number: consecutive, from 1.
        first: the number of its first reading.
        sealed_ms: when it was signed, since 1970.
        previous: the digest of the previous batch; empty for the first one.
        digests: its readings' digests, concatenated; empty once the readings have expired.
        content: the digest of `digests`.
        signature: the Ed25519 signature of `digest()`.
    """

    number: int
    first: int
    count: int
    sealed_ms: int
    previous: bytes
    digests: bytes
    content: bytes
    signature: bytes = b""

    @property
    def last(self) -> int:
        """Number of its last reading."""
        return self.first + self.count - 1

    def digest(self) -> bytes:
        """Return the digest that is signed, and that the next batch refers to."""
        fields = (self.number, self.first, self.count, self.sealed_ms, self.previous, self.content)
        return blake3(MAGIC + msgpack.packb([VERSION, *fields])).digest()

    def find_changes(self, readings: Iterable[Reading]) -> Iterator[str]:
        """Yield a message for each of the batch's readings that is missing or changed."""
        by_number = {reading.number: reading for reading in readings}
        for index in range(self.count):
            number = self.first + index
            digest = self.digests[index * DIGEST_BYTES : (index + 1) * DIGEST_BYTES]
            reading = by_number.get(number)
            if reading is None:
                yield f"reading {number} was removed (batch {self.number})"
            elif reading.digest() != digest:
                yield f"reading {number} was changed (batch {self.number})"


class Signer:
    """Signs batches, and verifies their signatures.

    Args:
        secret: the cluster's secret, from which the key is derived.
    """

    def __init__(self, secret: bytes) -> None:
        from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey

        seed = blake3(secret, derive_key_context=_KEY_CONTEXT).digest()
        self._key = Ed25519PrivateKey.from_private_bytes(seed)
        self._public = self._key.public_key()

    @property
    def public_key(self) -> str:
        """The public key for verifying signatures: 32 bytes in hex."""
        return self._public.public_bytes_raw().hex()

    def seal(self, previous: Batch | None, readings: Sequence[Reading], sealed_ms: int) -> Batch:
        """Return the signed batch of readings that follows `previous`."""
        digests = b"".join(reading.digest() for reading in readings)
        batch = Batch(
            number=previous.number + 1 if previous else 1,
            first=readings[0].number,
            count=len(readings),
            sealed_ms=sealed_ms,
            previous=previous.digest() if previous else b"",
            digests=digests,
            content=blake3(digests).digest(),
        )
        return replace(batch, signature=self._key.sign(batch.digest()))

    def is_genuine(self, batch: Batch) -> bool:
        """Return whether a batch has this cluster's signature, and its digests are unchanged."""
        from cryptography.exceptions import InvalidSignature

        if batch.digests and blake3(batch.digests).digest() != batch.content:
            return False
        try:
            self._public.verify(batch.signature, batch.digest())
        except InvalidSignature:
            return False
        return True
