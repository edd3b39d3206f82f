"""Resumable multipart uploads. Only the object store records which parts have arrived."""

from __future__ import annotations

from dataclasses import dataclass

from atoll.failures import ConflictError, InvalidError, TooLargeError
from atoll.jobs.job import JobData
from atoll.json_types import Json
from atoll.object_store import PARTS_MAX
from atoll.sql.transaction import SYSTEM
from image.model import ImageRow, LocationRow
from image.protocol import CONTAINER
from image.service import locations, uploads
from image.service.images import UPLOADING
from image.service.locations import State
from image.service.transaction import Transaction
from image.service.transfers import PART_SIZE_BYTES, Data, JobRunner
from image.settings import OWN_STORE


@dataclass(frozen=True, slots=True)
class Parts:
    """Multipart uploads. Methods take an image that the caller may change.

    They raise ConflictError if the image has no such upload. On cancel: they may be repeated.
    """

    data: Data

    async def begin(self, image: ImageRow, size_bytes: int, part_size_bytes: int | None) -> None:
        """Start a multipart upload, unless one with the same sizes is in progress.

        Raises:
            TooLargeError: the size exceeds a limit or a quota.
            InvalidError: there would be too many parts.
        """
        data, part_size_bytes_min = self.data, -(-size_bytes // PARTS_MAX)
        if image["status"] == UPLOADING:
            location = await self._find(image)
            has_other_parts = part_size_bytes not in (None, location["part_size"])
            if size_bytes != location["size"] or has_other_parts:
                sizes = f"{location['size']} bytes in parts of {location['part_size']}"
                raise ConflictError(f"The image waits for {sizes}.")
            return
        if size_bytes > data.settings.size_bytes_max:
            raise TooLargeError(f"An image has at most {data.settings.size_bytes_max} bytes.")
        part_size_bytes = part_size_bytes or max(PART_SIZE_BYTES, part_size_bytes_min)
        if part_size_bytes < part_size_bytes_min:
            raise InvalidError(f"An upload has at most {PARTS_MAX} parts; choose larger ones.")
        location = data.new_location(image["id"], OWN_STORE)
        location |= {"state": State.PARTS.value, "size": size_bytes, "part_size": part_size_bytes}
        limits = await data.limits(image["owner"])
        async with data.undoing(location):
            location["upload_id"] = await data.account.multipart(CONTAINER, location["id"]).begin()
            await data.runner.write(SYSTEM, uploads.claim, location, UPLOADING, limits)

    async def show(self, image: ImageRow) -> Json:
        """Return the uploaded parts and the numbers of the missing ones."""
        location = await self._find(image)
        multipart = self.data.account.multipart(CONTAINER, location["id"])
        uploaded = await multipart.parts(location["upload_id"] or "")
        return {
            "size": location["size"],
            "part_size": location["part_size"],
            "parts": [
                {"number": number, "size": part.size_bytes, "md5": part.etag}
                for number, part in uploaded.items()
            ],
            "missing": [number for number in _numbers(location) if number not in uploaded],
        }

    async def put(self, image: ImageRow, number: int, run_job: JobRunner, params: JobData) -> None:
        """Store a part atomically; raises InvalidError if its number, size or checksum is wrong."""
        location = await self._find(image)
        if number not in _numbers(location):
            raise InvalidError(f"The parts have the numbers 1 to {len(_numbers(location))}.")
        part_size_bytes = location["part_size"] or 0
        size_bytes = min(part_size_bytes, location["size"] - (number - 1) * part_size_bytes)
        if params["size"] not in (None, size_bytes):
            raise InvalidError(f"Part {number} has {size_bytes} bytes, not {params['size']}.")
        states = (State.PARTS, State.PARTS)
        await self.data.runner.write(SYSTEM, locations.move, location["id"], *states)
        part = {"name": location["id"], "upload_id": location["upload_id"], "number": number}
        await run_job("image.take_part", {**params, **part, "size": size_bytes})

    async def check_whole(self, image: ImageRow) -> None:
        """Raise ConflictError unless the image is staged completely, in parts or in one piece."""
        location = await self.data.runner.read(SYSTEM, uploads.staged, image["id"])
        if location["state"] == State.PARTS and (missing := (await self.show(image))["missing"]):
            raise ConflictError(f"Parts are missing: {len(missing)}, from number {missing[0]} on.")

    async def abort(self, image: ImageRow) -> None:
        """Delete the staged data, and return the image to the status "queued"."""

        def run(tx: Transaction) -> None:
            uploads.abandon(tx, uploads.staged(tx, image["id"]))

        await self.data.runner.write(SYSTEM, run)
        await self.data.remove(image["id"])

    async def _find(self, image: ImageRow) -> LocationRow:
        location = await self.data.runner.read(SYSTEM, uploads.staged, image["id"])
        if location["state"] != State.PARTS:
            raise ConflictError("All of the image is staged already.")
        return location


def _numbers(location: LocationRow) -> range:
    return range(1, -(-location["size"] // (location["part_size"] or 1)) + 1)
