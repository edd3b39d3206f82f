"""Selects the attempts at parts that a completion uses.

Only a listing made after the claim decides, because until then a new attempt deletes older ones.
An attempt never changes, so its record can be read earlier, while the claim is being written.
"""

from __future__ import annotations

from collections.abc import Container
from contextlib import suppress

from storage.model.container import ContainerRecord
from storage.model.errors import StoreError
from storage.model.object import ObjectRecord
from storage.proxy.multipart.parts import Part, Parts, newest
from storage.proxy.multipart.uploads import Upload


class PartSelection:
    """The parts of one completion.

    Args:
        numbers: the part numbers that the request names.

    Attributes:
        uses_all: whether `select` has run, and found no other attempts than those it returned.
    """

    def __init__(
        self, parts: Parts, bucket: ContainerRecord, upload: Upload, numbers: Container[int]
    ) -> None:
        self._parts = parts
        self._bucket = bucket
        self._upload = upload
        self._numbers = numbers
        self._named: list[Part] = []
        self._records: dict[Part, ObjectRecord] = {}
        self.uses_all = False

    async def prefetch(self) -> None:
        """Read the records of the attempts that will probably be selected."""
        with suppress(StoreError):  # `select` tries again
            await self._list()
            await self._read()

    async def select(self) -> dict[int, ObjectRecord]:
        """Return the newest attempt at each named part, by number. The upload must be claimed."""
        count = await self._list()
        await self._read()
        selected = newest({one: self._records[one] for one in self._named if one in self._records})
        self.uses_all = count == len(selected)
        return selected

    async def _list(self) -> int:
        attempts = await self._parts.of_upload(self._bucket, self._upload.key, self._upload.id)
        self._named = [one for one in attempts if one.number in self._numbers]
        return len(attempts)

    async def _read(self) -> None:
        missing = [one for one in self._named if one not in self._records]
        self._records |= await self._parts.records(self._bucket, missing)
