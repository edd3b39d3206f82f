"""Readings and the batches that seal them: what is signed, byte by byte. No database, no clock.

A reading says that a project had amounts of something for a time. Readings have consecutive
numbers and are never changed; a wrong one is withdrawn by another with a negative duration. A batch
has a digest for each of its readings, and a signature over them and the batch before it. So any
changed, removed or inserted reading can be named, and none of an older batch can be replaced.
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
"""In one batch, whose digests then fit into one value of any database."""
_KEY_CONTEXT: Final = "atoll 2026-12 metering: signs readings"


@dataclass(frozen=True, slots=True)
class Reading:
    """What a project had of something for a time.

    Attributes:
        number: consecutive over all readings, from 1.
        resource_id: the thing.
        project_id: who had it.
        at_ms: when the time began, since 1970.
        duration_ms: how long it was; negative if it withdraws another reading, and 0 if it counts
            events, which have no duration.
        amounts: metric → how much, in whole units.
    """

    number: int
    resource_id: str
    project_id: str
    at_ms: int
    duration_ms: int
    amounts: Mapping[str, int]

    def digest(self) -> bytes:
        """Return what a batch keeps of it."""
        facts = (self.number, self.resource_id, self.project_id, self.at_ms, self.duration_ms)
        amounts = sorted(self.amounts.items())
        return blake3(msgpack.packb([VERSION, *facts, amounts])).digest(DIGEST_BYTES)


@dataclass(frozen=True, slots=True)
class Batch:
    """A sealed batch of readings.

    Attributes:
        number: consecutive, from 1.
        first: number of its first reading.
        count: how many readings it has.
        sealed_ms: when it was sealed, since 1970.
        previous: digest of the batch before it; empty for the first one.
        digests: of its readings, one after the other; empty once the readings have been dropped.
        content: digest of `digests`.
        signature: Ed25519, of `digest()`.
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
        """Return what is signed, and what the next batch refers to."""
        fields = (self.number, self.first, self.count, self.sealed_ms, self.previous, self.content)
        return blake3(MAGIC + msgpack.packb([VERSION, *fields])).digest()

    def find_changes(self, readings: Iterable[Reading]) -> Iterator[str]:
        """Yield what is wrong with the readings that are there for this batch."""
        found = {reading.number: reading for reading in readings}
        for index in range(self.count):
            number = self.first + index
            digest = self.digests[index * DIGEST_BYTES : (index + 1) * DIGEST_BYTES]
            reading = found.get(number)
            if reading is None:
                yield f"reading {number} was removed (batch {self.number})"
            elif reading.digest() != digest:
                yield f"reading {number} was changed (batch {self.number})"


class Signer:
    """Signs batches, and tells whether signatures are genuine.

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
        """The key with which anybody can check signatures: 32 bytes in hex."""
        return self._public.public_bytes_raw().hex()

    def seal(self, previous: Batch | None, readings: Sequence[Reading], sealed_ms: int) -> Batch:
        """Return the batch of some readings, which follows another."""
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
        """Return whether this cluster signed a batch, and its digests are those that it signed."""
        from cryptography.exceptions import InvalidSignature

        if batch.digests and blake3(batch.digests).digest() != batch.content:
            return False
        try:
            self._public.verify(batch.signature, batch.digest())
        except InvalidSignature:
            return False
        return True
