"""Uploads in parts, which go on after any break. The object store alone knows which have come."""

from __future__ import annotations

from dataclasses import dataclass

from sqlalchemy import Connection

from atoll.failures import ConflictError, InvalidError, TooLargeError
from atoll.jobs.job import Order
from atoll.json_types import Json
from atoll.object_store import PARTS_MAX
from atoll.sql.transaction import SYSTEM
from image.service import locations, uploads
from image.service.images import UPLOADING
from image.service.locations import State
from image.service.transfers import PART_SIZE_BYTES, Carry, Data
from image.settings import OWN_STORE
from image.stores.object_store import CONTAINER


@dataclass(frozen=True, slots=True)
class Parts:
    """The uploads in parts. Methods take an image that the caller may change.

    They raise ConflictError if it has no such upload. On cancel: they may be repeated.
    """

    data: Data

    async def begin(self, image: Json, size_bytes: int, part_size_bytes: int | None) -> None:
        """Have an image wait for its parts, unless it waits for just these.

        Raises:
            TooLargeError: they would be over a limit or a quota.
            InvalidError: they would be too many.
        """
        data, part_size_bytes_min = self.data, -(-size_bytes // PARTS_MAX)
        if image["status"] == UPLOADING:
            held = await self._find(image)
            if size_bytes != held["size"] or part_size_bytes not in (None, held["part_size"]):
                sizes = f"{held['size']} bytes in parts of {held['part_size']}"
                raise ConflictError(f"The image waits for {sizes}.")
            return
        if size_bytes > data.settings.size_bytes_max:
            raise TooLargeError(f"An image has at most {data.settings.size_bytes_max} bytes.")
        part_size_bytes = part_size_bytes or max(PART_SIZE_BYTES, part_size_bytes_min)
        if part_size_bytes < part_size_bytes_min:
            raise InvalidError(f"An upload has at most {PARTS_MAX} parts; choose larger ones.")
        location = data.new_location(image["id"], OWN_STORE)
        location |= {"state": State.PARTS, "size": size_bytes, "part_size": part_size_bytes}
        limits = await data.limits(image["owner"])
        async with data.undoing(location):
            location["upload_id"] = await data.account.multipart(CONTAINER, location["id"]).begin()
            await data.database.write(uploads.claim, location, UPLOADING, limits, data.now())

    async def show(self, image: Json) -> Json:
        """Return which parts have come, and which have not."""
        held = await self._find(image)
        found = await self.data.account.multipart(CONTAINER, held["id"]).parts(held["upload_id"])
        return {
            "size": held["size"],
            "part_size": held["part_size"],
            "parts": [
                {"number": number, "size": part.size_bytes, "md5": part.etag}
                for number, part in found.items()
            ],
            "missing": [number for number in _numbers(held) if number not in found],
        }

    async def put(self, image: Json, number: int, carry: Carry, told: Order) -> None:
        """Store a part, whole or not at all.

        Raises:
            InvalidError: there is no such part, or it has another size or checksum.
        """
        held = await self._find(image)
        if number not in _numbers(held):
            raise InvalidError(f"The parts have the numbers 1 to {len(_numbers(held))}.")
        size_bytes = min(held["part_size"], held["size"] - (number - 1) * held["part_size"])
        if told["size"] not in (None, size_bytes):
            raise InvalidError(f"Part {number} has {size_bytes} bytes, not {told['size']}.")
        states = (State.PARTS, State.PARTS)
        await self.data.database.write(locations.move, held["id"], *states, self.data.now())
        part = {"name": held["id"], "upload_id": held["upload_id"], "number": number}
        await carry("image.take_part", {**told, **part, "size": size_bytes})

    async def check_whole(self, image: Json) -> None:
        """Raise ConflictError unless all of an image is staged, in parts or in one piece."""
        held = await self.data.database.read(uploads.staged, SYSTEM, image["id"])
        if held["state"] == State.PARTS and (missing := (await self.show(image))["missing"]):
            raise ConflictError(f"Parts are missing: {len(missing)}, from number {missing[0]} on.")

    async def abort(self, image: Json) -> None:
        """Remove what is staged; the image is queued again."""

        def run(connection: Connection, now: str) -> None:
            uploads.abandon(connection, uploads.staged(connection, SYSTEM, image["id"]), now)

        await self.data.database.write(run, self.data.now())
        await self.data.remove(image["id"])

    async def _find(self, image: Json) -> Json:
        held = await self.data.database.read(uploads.staged, SYSTEM, image["id"])
        if held["state"] != State.PARTS:
            raise ConflictError("All of the image is staged already.")
        return held


def _numbers(location: Json) -> range:
    return range(1, -(-location["size"] // location["part_size"]) + 1)
