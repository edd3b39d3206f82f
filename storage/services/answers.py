"""Between the engine and services: deadlines, errors and objects, as services know them."""

from __future__ import annotations

import hashlib
from collections.abc import AsyncIterable, Iterator, Mapping
from contextlib import contextmanager
from dataclasses import replace
from typing import Final

import trio

from atoll.failures import (
    ConflictError,
    Failure,
    ForbiddenError,
    InvalidError,
    TooLargeError,
    UnavailableError,
)
from atoll.object_store import ConditionError, StoredObject
from storage.model.errors import (
    BodyIncompleteError,
    BodyTooLargeError,
    EtagMismatchError,
    LockedError,
    PreconditionFailedError,
    QuotaExceededError,
    SealedError,
    StoreError,
)
from storage.model.object import ObjectRecord
from storage.model.timestamp import seconds
from storage.proxy.multipart.errors import MultipartError
from storage.proxy.payloads.hashing import Hashes, Result

ANSWER_DEADLINE_S: Final = 60.0
"""For each answer of the store, and for each chunk in either direction."""

_FAILURES: Final[Mapping[type[StoreError], type[Failure]]] = {
    EtagMismatchError: InvalidError,
    LockedError: ConflictError,
    MultipartError: ConflictError,
    PreconditionFailedError: ConditionError,
    SealedError: ForbiddenError,
    BodyTooLargeError: TooLargeError,
    QuotaExceededError: TooLargeError,
}
"""All others mean that the store cannot do it now."""


@contextmanager
def translating() -> Iterator[None]:
    """Tell what goes wrong in the store as services tell it."""
    try:
        yield
    except StoreError as error:
        kinds = (kind for known, kind in _FAILURES.items() if isinstance(error, known))
        raise next(kinds, UnavailableError)(f"The store says: {error}.") from error


@contextmanager
def answering(deadline_s: float | None = None) -> Iterator[None]:
    """Wait no longer than an answer may take."""
    with translating():
        try:
            with trio.fail_after(ANSWER_DEADLINE_S if deadline_s is None else deadline_s):
                yield
        except trio.TooSlowError as error:
            raise UnavailableError("The store does not answer.") from error


class ChunkBody:
    """What a service writes, as the engine takes it in."""

    def __init__(self, chunks: AsyncIterable[bytes], *, with_sha256: bool = False) -> None:
        self._chunks = aiter(chunks)
        self._own_sha256 = hashlib.sha256() if with_sha256 else None
        self._sha256: Result | None = self._own_sha256

    def hand_over(self, hashes: Hashes) -> None:
        """Have the engine hash, unless it sees only ciphertext; see `Hashes.take_over`."""
        if self._own_sha256:
            self._own_sha256, self._sha256 = None, hashes.add_sha256()

    def describe(self, record: ObjectRecord) -> StoredObject:
        """Return the attributes of the object that this has become."""
        return replace(describe(record), sha256=self._sha256.digest().hex() if self._sha256 else "")

    async def receive(self) -> bytes:
        """Return the next bytes; none at the end."""
        with trio.move_on_after(ANSWER_DEADLINE_S):
            async for chunk in self._chunks:
                if chunk:
                    if self._own_sha256:
                        self._own_sha256.update(chunk)
                    return chunk
            return b""
        raise BodyIncompleteError(f"no bytes came within {ANSWER_DEADLINE_S:g} s")


def describe(record: ObjectRecord) -> StoredObject:
    """Return the attributes of an object."""
    return StoredObject(
        name=record.name,
        size_bytes=record.size_bytes,
        etag=record.etag,
        content_type=record.content_type,
        modified_s=seconds(record.modified),
        metadata=record.metadata,
        write_id=record.write_id.hex(),
    )
