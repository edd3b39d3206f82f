"""Makes a fragment durable on a device: in a pack, or first its file and then its entry."""

from __future__ import annotations

from pathlib import Path

from typing_extensions import Buffer

from atoll.world import DiskFullError
from storage.device.payload import build_trailer
from storage.device.space import is_new_data
from storage.model.fragments import Fragment
from storage.model.mutation import PackFragment, PutFragment, Status
from storage.replica.interface import Replica, ReplicaFailedError, Upload, UploadMode

_INDEX = Path("index")


async def pack_fragment(
    device: Replica,
    fragment: Fragment,
    description: dict[str, str],
    archive: Buffer,
    deadline_s: float,
    *,
    may_defer: bool = False,
) -> None:
    """Append a fragment to a pack; see `publish_fragment` and `PackFragment`."""
    trailer, checksum = build_trailer(archive, _describe(fragment, description))
    is_data = is_new_data(description)
    ask = PackFragment(
        fragment._replace(checksum=checksum), memoryview(archive), is_data, may_defer, trailer
    )
    await _commit(device, ask, deadline_s)


async def upload_fragment(
    device: Replica,
    fragment: Fragment,
    description: dict[str, str],
    archive: Buffer,
    deadline_s: float,
) -> None:
    """Create the file of a fragment that is in memory, and publish it; see `publish_fragment`."""
    upload = await device.create_payload(fragment.file_name, UploadMode.UNCACHED)
    try:
        await publish_fragment(device, upload, fragment, description, deadline_s, archive)
    finally:
        upload.abandon()


async def publish_fragment(
    device: Replica,
    upload: Upload,
    fragment: Fragment,
    description: dict[str, str],
    deadline_s: float,
    last: Buffer = b"",
) -> None:
    """Publish a fragment's file and name it in the device's index.

    On cancel: the file, or the file and its entry, may remain; the sweep removes them.

    Args:
        fragment: its entry, still without a checksum.
        description: the description of the object. The file omits what an amendment may change, so
            that a file that is written again is identical.
        deadline_s: for the index.
        last: the data that the upload still lacks.

    Raises:
        DiskFullError: no room.
        DiskError: the disk failed.
        ReplicaFailedError: the device refused.
        DeviceUnavailableError: the request was not sent.
        CommitUnknownError: the device did not answer in time.
    """
    location, _ = await upload.publish(_describe(fragment, description), last)
    await _commit(device, PutFragment(fragment._replace(checksum=location.checksum)), deadline_s)


def _describe(fragment: Fragment, description: dict[str, str]) -> dict[str, str]:
    about = {key: value for key, value in description.items() if key != "content-type"}
    about["fragment"] = f"{fragment.number} of {fragment.data_count}+{fragment.parity_count}"
    about["size"] = str(fragment.size_bytes)
    return about


async def _commit(device: Replica, ask: PutFragment | PackFragment, deadline_s: float) -> None:
    [outcome] = await device.commit([ask], deadline_s)
    if outcome.status == Status.FULL:
        raise DiskFullError("commit", _INDEX, "no room for a fragment")
    if outcome.status != Status.ACCEPTED:
        raise ReplicaFailedError(device.number, f"refused a fragment ({outcome.status})")
