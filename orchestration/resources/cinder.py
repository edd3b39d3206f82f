"""Volumes, and the servers that have them."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Any, Final

from atoll.failures import ConflictError, InvalidError
from orchestration.errors import StackValidationFailed
from orchestration.resources.marks import MARK, find_marked
from orchestration.resources.neutron import gone
from orchestration.resources.properties import MAP, WHOLE, Property
from orchestration.resources.resource_type import Job, Kind, RefusedError
from orchestration.resources.unmarked import Unmarked

_SERVICE: Final = "volume"
_ONLINE_EXTEND: Final = {"openstack-api-version": "volume 3.42"}


def volumes_of(job: Job) -> str:
    """Return the path of a project's volumes."""
    return f"/v3/{job.project_id}/volumes"


def check_growth(name: str, former: Mapping[str, Any], properties: Mapping[str, Any]) -> None:
    """Check that the property that is a volume's size does not shrink.

    Raises:
        StackValidationFailed: it does.
    """
    old, new = former.get(name), properties.get(name)
    if isinstance(old, int) and isinstance(new, int) and new < old:
        raise StackValidationFailed(f"A volume cannot shrink, from {old} GiB to {new} GiB.", name)


class Volume(Kind):
    """OS::Cinder::Volume."""

    type = "OS::Cinder::Volume"
    about = "A volume."
    survives_failed_creation = True
    properties: Mapping[str, Property] = {
        "name": Property(about="Its name.", is_updatable=True),
        "description": Property(default="", about="What it is for.", is_updatable=True),
        "size": Property(
            type=WHOLE,
            is_updatable=True,
            about="Its size in GiB, which can grow.",
        ),
        "image": Property(names="image", about="The image that it begins with."),
        "snapshot_id": Property(names="snapshot", about="The snapshot that it begins with."),
        "source_volid": Property(names="volume", about="The volume that it begins with."),
        "volume_type": Property(about="Its type.", is_updatable=True),
        "availability_zone": Property(about="Where it lies."),
        "metadata": Property(type=MAP, default={}, about="For people.", is_updatable=True),
    }
    attributes: Mapping[str, str] = {
        "name": "Its name.",
        "display_name": "Its name.",
        "size": "Its size in GiB.",
        "status": "What it is doing.",
        "bootable": "Whether servers can start from it.",
        "availability_zone": "Where it lies.",
        "volume_type": "Its type.",
        "created_at": "When it was made.",
        "attachments": "The servers that have it.",
        "attachments_list": "The same.",
        "metadata_values": "Its metadata.",
    }

    async def create(self, job: Job) -> str:
        """Ask for the volume, with metadata by which it is found again."""
        names = ("size", "snapshot_id", "source_volid", "volume_type", "availability_zone")
        asked = {name: job[name] for name in names if job[name] is not None}
        asked |= self._names(job)
        if job["image"]:
            asked["imageRef"] = job["image"]
        made = await job.ask(_SERVICE, "POST", volumes_of(job), {"volume": asked})
        return str(made["volume"]["id"])

    async def find(self, job: Job) -> str:
        """Look for the metadata."""
        return await find_marked(job, _SERVICE, f"{volumes_of(job)}/detail", "volumes")

    async def settle(self, job: Job) -> bool:
        """Return whether the volume can be used.

        Raises:
            ConflictError: it never will; the error says why.
        """
        volume = await self._look(job)
        status = volume["status"]
        if status.startswith("error"):
            raise ConflictError(f"The volume went to status {status}: {await self._reason(job)}")
        if volume["size"] < (job["size"] or 0):
            if status in ("available", "in-use"):
                path, body = f"{volumes_of(job)}/{job.id}/action", {"new_size": job["size"]}
                await job.ask(_SERVICE, "POST", path, {"os-extend": body}, _ONLINE_EXTEND)
            return False
        if servers := job.memory.get("servers"):  # an earlier release detached it to extend it
            return await self._return(job, status, servers)
        return status not in ("creating", "downloading", "extending", "detaching")

    async def _return(self, job: Job, status: str, servers: list[str]) -> bool:
        """Give the volume back to the servers that had it; return whether they have it."""
        if status == "available":
            for server in servers:
                path = f"/v2.1/servers/{server}/os-volume_attachments"
                body = {"volumeAttachment": {"volumeId": job.id}}
                await job.ask("compute", "POST", path, body)
        elif status == "in-use":
            await job.note(servers=[])
        return False

    def check_update(
        self, names: Sequence[str], former: Mapping[str, Any], properties: Mapping[str, Any]
    ) -> None:
        """Also refuse a smaller size."""
        super().check_update(names, former, properties)
        check_growth("size", former, properties)

    async def update(self, job: Job) -> None:
        """Change type, names and metadata; `settle` extends the volume.

        Raises:
            InvalidError: it is to shrink.
        """
        volume = await self._look(job)
        names, size = self.changes(job.former, job.properties), volume["size"]
        if "size" in names and (job["size"] or size) < size:
            raise InvalidError(f"A volume cannot shrink, from {size} GiB to {job['size']} GiB.")
        if "volume_type" in names:
            await self._retype(job, volume["volume_type"])
        await job.ask(_SERVICE, "PUT", f"{volumes_of(job)}/{job.id}", {"volume": self._names(job)})

    async def _retype(self, job: Job, current: str) -> None:
        """Change the type. Like Heat, never migrate the volume for that."""
        types, wanted = f"/v3/{job.project_id}/types", job["volume_type"]
        if not wanted:
            wanted = (await job.ask(_SERVICE, "GET", f"{types}/default"))["volume_type"]["name"]
        listed = (await job.ask(_SERVICE, "GET", types))["volume_types"]
        if current != next((one["name"] for one in listed if one["id"] == wanted), wanted):
            body = {"os-retype": {"new_type": wanted, "migration_policy": "never"}}
            await job.ask(_SERVICE, "POST", f"{volumes_of(job)}/{job.id}/action", body)

    async def check_health(self, job: Job) -> None:
        """Fail if the volume is broken or being deleted; a failed extension loses no data."""
        status = (await self._look(job))["status"]
        if status in ("error", "deleting", "error_deleting"):
            raise ConflictError(f"Volume {job.id} has status {status}.")

    async def show(self, job: Job) -> Mapping[str, Any]:
        """Return what Cinder shows."""
        shown = await self._look(job)
        metadata = {k: v for k, v in shown["metadata"].items() if k != MARK}
        return {
            **shown,
            "metadata": metadata,
            "metadata_values": metadata,
            "display_name": shown["name"],
            "attachments_list": shown["attachments"],
        }

    async def delete(self, job: Job) -> bool:
        """Delete the volume, and return whether it is gone."""
        status = (await self._look(job))["status"]
        if status == "error_deleting" and job.memory.get("is_leaving"):
            raise ConflictError(f"The volume cannot be deleted: {await self._reason(job)}")
        if status != "deleting":
            await job.ask(_SERVICE, "DELETE", f"{volumes_of(job)}/{job.id}")
            await job.note(is_leaving=True)
        return False

    def _names(self, job: Job) -> dict[str, Any]:
        metadata = {name: str(value) for name, value in job["metadata"].items()}
        return {
            "name": job["name"] or job.full_name,
            "description": job["description"],
            "metadata": {**metadata, MARK: job.mark},
        }

    async def _look(self, job: Job) -> dict[str, Any]:
        shown = await job.ask(_SERVICE, "GET", f"{volumes_of(job)}/{job.id}")
        volume: dict[str, Any] = shown["volume"]
        return volume

    async def _reason(self, job: Job) -> str:
        path = f"/v3/{job.project_id}/messages?resource_uuid={job.id}"
        told = (await job.ask(_SERVICE, "GET", path))["messages"]
        return told[0]["user_message"] if told else "Cinder does not say why"


class VolumeAttachment(Unmarked):
    """OS::Cinder::VolumeAttachment: a server has a volume."""

    type = "OS::Cinder::VolumeAttachment"
    about = "A volume in a server."
    properties: Mapping[str, Property] = {
        "instance_uuid": Property(names="server", is_required=True, about="The server."),
        "volume_id": Property(names="volume", is_required=True, about="The volume."),
        "mountpoint": Property(about="Where the guest is to see it, such as /dev/vdc."),
    }
    attributes: Mapping[str, str] = {"device": "Where the guest sees it."}

    async def add(self, job: Job) -> str:
        """Attach the volume."""
        asked = {"volumeId": job["volume_id"]}
        if job["mountpoint"]:
            asked["device"] = job["mountpoint"]
        await job.ask("compute", "POST", self._path(job), {"volumeAttachment": asked})
        return str(job["volume_id"])

    async def existing(self, job: Job) -> str:
        """Look whether the server has it."""
        return str(job["volume_id"]) if await self._look(job) else ""

    async def settle(self, job: Job) -> bool:
        """Return whether the guest has the volume.

        Raises:
            ConflictError: it never will.
        """
        shown = await job.ask(_SERVICE, "GET", f"{volumes_of(job)}/{job['volume_id']}")
        status = shown["volume"]["status"]
        if status in ("available", "error") and not await self._look(job):
            raise ConflictError(f"The volume could not be attached; its status is {status}")
        return bool(status == "in-use")

    async def show(self, job: Job) -> Mapping[str, Any]:
        """Return what Nova shows."""
        return await self._look(job)

    async def delete(self, job: Job) -> bool:
        """Detach the volume, and return whether it is free."""
        if not await self._look(job):
            shown = await job.ask(_SERVICE, "GET", f"{volumes_of(job)}/{job['volume_id']}")
            return shown["volume"]["status"] not in ("detaching", "in-use")
        if not job.memory.get("is_leaving"):
            await gone(job, "compute", f"{self._path(job)}/{job['volume_id']}")
            await job.note(is_leaving=True)
        return False

    async def _look(self, job: Job) -> dict[str, Any]:
        path = f"{self._path(job)}/{job['volume_id']}"
        try:
            shown: dict[str, Any] = await job.ask("compute", "GET", path)
        except RefusedError as error:
            if error.status != 404:
                raise
            return {}
        attachment: dict[str, Any] = shown["volumeAttachment"]
        return attachment

    def _path(self, job: Job) -> str:
        return f"/v2.1/servers/{job['instance_uuid']}/os-volume_attachments"


KINDS: Final = (Volume, VolumeAttachment)
