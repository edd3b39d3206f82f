"""Copies disks and bundles from projects' buckets into images.

What is yet to be copied is in the table of facts, so a copy that a crash interrupts begins anew.
"""

from __future__ import annotations

from collections.abc import Mapping
from functools import partial
from typing import Final

from sqlalchemy import Connection

from atoll.failures import (
    ConflictError,
    Failure,
    InvalidError,
    NotFoundError,
    TooLargeError,
    UnavailableError,
)
from atoll.ids import new_uuid
from atoll.log import get_logger
from atoll.reconciler import Report
from atoll.sql.transaction import Caller
from compute.ec2 import manifests, records
from compute.ec2.account import Account, Ec2
from compute.ec2.errors import Ec2Error
from compute.ec2.records import Fact
from image import service
from image.content import HEAD_SIZE_BYTES, look_into
from image.jobs.bundle import Bundle
from image.service import QUEUED, SAVING

DUTY: Final = "copy_images"
INTERVAL_S: Final = 60.0
PROBLEM_LENGTH_MAX: Final = 255
INTERRUPTED: Final = "The registration was interrupted; register the image again."

log = get_logger(part="ec2")


async def begin_copy(account: Account, bucket: str, name: str, told: Mapping[str, str]) -> str:
    """Create an image that an object is copied into; return the image's id.

    Args:
        account: whose bucket it is.
        bucket: with the object.
        name: of the object: a disk, or the manifest of a bundle.
        told: attributes of the image.

    Raises:
        Refusal: there is no such object, or it is no image that can be used.
    """
    ec2, project_id = account.ec2, account.project_id
    disk_format = await _look(ec2, project_id, bucket, name)
    image_id = new_uuid(ec2.world.random)
    formats = {"disk_format": disk_format, "container_format": "bare"}
    new = {"id": image_id, **formats, **told}

    def wait_for_copy(connection: Connection) -> None:
        records.forget(connection, [image_id], Fact.PROBLEM)
        records.note(connection, project_id, Fact.SOURCE, {image_id: f"{bucket}/{name}"})

    # Images are in another database. A crash between the two must leave none pending for ever.
    await account.note(Fact.PROBLEM, {image_id: INTERRUPTED})
    try:
        await ec2.images.database.write(service.create, account.asker, new, ec2.images.now())
    except (InvalidError, TooLargeError):
        await ec2.database.write(records.forget, [image_id], Fact.PROBLEM)
        raise
    await ec2.database.write(wait_for_copy)
    ec2.duties.trigger(f"ec2.{DUTY}")
    return image_id


async def _look(ec2: Ec2, project_id: str, bucket: str, name: str) -> str | None:
    """Return the disk format of an object, by its first bytes. A bundle's shows only later."""
    if manifests.is_manifest(name):
        await _bundle(ec2, project_id, bucket, name)
        return None
    head = await _head(ec2, project_id, bucket, name, HEAD_SIZE_BYTES)
    try:
        return look_into(head).disk_format or "raw"
    except InvalidError as error:
        raise Ec2Error("InvalidManifest", str(error)) from error


async def _bundle(ec2: Ec2, project_id: str, bucket: str, name: str) -> Bundle:
    """Read a manifest; its keys are stored nowhere else, so each attempt does."""
    data = await _head(ec2, project_id, bucket, name, manifests.SIZE_BYTES_MAX + 1)
    key = await ec2.compute.bundle_key.get()
    return await ec2.world.threads.run(manifests.read_manifest, data, name, key)


async def _head(ec2: Ec2, project_id: str, bucket: str, name: str, size_bytes_max: int) -> bytes:
    buckets = ec2.store.project(project_id)
    try:
        async with buckets.read(bucket, name) as opened:
            size_bytes = min(opened.about.size_bytes, size_bytes_max)
        async with buckets.read(bucket, name, 0, size_bytes) as opened:
            return b"".join([bytes(chunk) async for chunk in opened.chunks])
    except NotFoundError as error:
        told = f"There is no object {bucket}/{name} in the project's buckets."
        raise Ec2Error("InvalidManifest", told) from error
    except InvalidError as error:
        raise Ec2Error("InvalidManifest", str(error)) from error


async def copy_images(ec2: Ec2) -> Report:
    """Copy all objects that are to become images."""
    wanted = await ec2.database.read(records.sources)
    report = {"copied": 0, "failed": 0, "waiting": 0}
    for image_id, (project_id, place) in wanted.items():
        try:
            outcome = await _copy(ec2, project_id, image_id, place)
        except (ConflictError, UnavailableError) as error:  # somebody else copies it, or it waits
            log.debug("an image is not copied yet", image=image_id, reason=str(error))
            outcome = "waiting"
        report[outcome] += 1
    return report


async def _copy(ec2: Ec2, project_id: str, image_id: str, place: str) -> str:
    """Copy an object into its image, if the image waits for that; return what came of it."""
    asker, problem = Caller(project_id=project_id), ""
    bucket, _, name = place.partition("/")
    try:
        status = (await ec2.images.database.read(service.get, asker, image_id))["status"]
    except NotFoundError:
        status = ""  # it was deleted meanwhile
    if status == SAVING:
        return "waiting"
    if status == QUEUED:
        try:
            if manifests.is_manifest(name):
                bundle = await _bundle(ec2, project_id, bucket, name)
                await ec2.images.data.copy_bundle(asker, image_id, bucket, bundle)
            else:
                await ec2.images.data.copy_object(asker, image_id, bucket, name)
        except (ConflictError, UnavailableError):
            raise
        except Failure as failure:
            problem = str(failure)[:PROBLEM_LENGTH_MAX]
            log.info("an object became no image", image=image_id, reason=problem)
    await ec2.database.write(partial(_end, project_id, image_id, problem))
    return "failed" if problem else "copied"


def _end(project_id: str, image_id: str, problem: str, connection: Connection) -> None:
    records.forget(connection, [image_id], Fact.SOURCE)
    if problem:
        records.note(connection, project_id, Fact.PROBLEM, {image_id: problem})
