"""Resource types for Cinder: volumes, their attachments, and volume types."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from functools import partial
from typing import Any, Final
from urllib.parse import quote

from atoll.failures import ConflictError, InvalidError
from orchestration.errors import StackValidationFailed
from orchestration.resources.marks import MARK, find_marked
from orchestration.resources.properties import BOOLEAN, INTEGER, LIST, MAP, Property
from orchestration.resources.resource_type import Job, RefusedError, ResourceType
from orchestration.resources.rest import (
    DESCRIPTION,
    Api,
    Field,
    Links,
    RestType,
    delete_if_present,
    described,
    request_fields,
    unless_missing,
)
from orchestration.resources.unmarked import Unmarked
from orchestration.template.values import as_text

_SERVICE: Final = "volume"
_VERSION: Final = {"openstack-api-version": "volume 3.47"}
"""3.42 extends attached volumes, and 3.47 creates volumes from backups."""
_SOURCES: Final = ("image", "imageRef", "snapshot_id", "source_volid", "backup_id")
_BUSY: Final = ("creating", "downloading", "extending", "detaching", "retyping", "restoring-backup")
_BACKUPS: Final = Api(
    service=_SERVICE, path="/v3/{project_id}/backups", member="backup", members="backups"
)


def volumes_of(job: Job) -> str:
    """Return the path of a project's volumes."""
    return f"/v3/{job.project_id}/volumes"


def check_growth(name: str, former: Mapping[str, Any], properties: Mapping[str, Any]) -> None:
    """Check that the size in the property `name` does not decrease.

    Raises:
        StackValidationFailed: the volume would shrink.
    """
    old, new = former.get(name), properties.get(name)
    if isinstance(old, int) and isinstance(new, int) and new < old:
        raise StackValidationFailed(f"A volume cannot shrink, from {old} GiB to {new} GiB.", name)


class Volume(ResourceType):
    """OS::Cinder::Volume."""

    type = "OS::Cinder::Volume"
    about = "A volume."
    survives_failed_creation = True
    can_snapshot = True
    aliases: Mapping[str, str] = {"imageRef": "image"}
    properties: Mapping[str, Property] = {
        "name": Property(about="Its name.", is_updatable=True),
        "description": Property(default="", about="Its description.", is_updatable=True),
        "size": Property(
            type=INTEGER,
            is_updatable=True,
            about="Its size in GiB, which can grow.",
        ),
        "image": Property(names="image", about="The source image."),
        "imageRef": Property(names="image", about="The same as image."),
        "backup_id": Property(names="backup", is_immutable=True, about="The source backup."),
        "read_only": Property(type=BOOLEAN, is_updatable=True),
        "multiattach": Property(
            type=BOOLEAN, about="Only false: that is up to its type.", choices=(False,)
        ),
        "scheduler_hints": Property(type=MAP, about="Such as same_host."),
        "snapshot_id": Property(names="snapshot", about="The source snapshot."),
        "source_volid": Property(names="volume", about="The source volume."),
        "volume_type": Property(about="Its type.", is_updatable=True),
        "availability_zone": Property(about="Its availability zone."),
        "metadata": Property(type=MAP, default={}, about="Its metadata.", is_updatable=True),
    }
    attributes: Mapping[str, str] = {
        "name": "Its name.",
        "display_name": "Its name.",
        "size": "Its size in GiB.",
        "status": "Its status.",
        "bootable": "Whether servers can boot from it.",
        "availability_zone": "Its availability zone.",
        "volume_type": "Its type.",
        "created_at": "Its creation time.",
        "attachments": "Its attachments to servers.",
        "attachments_list": "The same as attachments.",
        "metadata_values": "Its metadata.",
        "metadata": "Its metadata.",
        "display_description": "Its description.",
        **described("snapshot_id", "source_volid", "encrypted", "multiattach"),
    }

    def validate(self, properties: Mapping[str, Any]) -> None:
        """Check that the volume has at most one source, and a size if the source gives none."""
        sources, size = [name for name in _SOURCES if properties.get(name)], properties.get("size")
        if len(sources) > 1:
            raise StackValidationFailed(f"A volume has one source, not {' and '.join(sources)}.")
        if size is None and set(sources) <= {"image", "imageRef"}:
            raise StackValidationFailed("Property size not assigned")
        if isinstance(size, int) and size < 1:
            raise StackValidationFailed("A volume has at least 1 GiB.", "size")

    async def create(self, job: Job) -> str:
        """Create the volume, with the unique `job.mark` in its metadata."""
        names = ("size", "volume_type", "availability_zone", *_SOURCES[2:])
        body = {name: job[name] for name in names if job[name] is not None}
        body |= self._names(job)
        if image := job["image"] or job["imageRef"]:
            body["imageRef"] = image
        request = {"volume": body, "OS-SCH-HNT:scheduler_hints": job["scheduler_hints"] or {}}
        created = await job.ask(_SERVICE, "POST", volumes_of(job), request, _VERSION)
        return str(created["volume"]["id"])

    async def find(self, job: Job) -> str:
        """Search for a volume with the unique `job.mark` in its metadata."""
        return await find_marked(job, _SERVICE, f"{volumes_of(job)}/detail", "volumes")

    async def settle(self, job: Job) -> bool:
        """Extend the volume if it is too small; return whether it is ready.

        Raises:
            ConflictError: the volume is in an error state.
        """
        volume = await self._get(job)
        status = volume["status"]
        if status.startswith("error"):
            raise ConflictError(f"The volume went to status {status}: {await self._reason(job)}")
        if volume["size"] < (job["size"] or 0):
            if status in ("available", "in-use"):
                path, body = f"{volumes_of(job)}/{job.id}/action", {"new_size": job["size"]}
                await job.ask(_SERVICE, "POST", path, {"os-extend": body}, _VERSION)
            return False
        if servers := job.memory.get("servers"):  # an earlier release detached it to extend it
            return await self._reattach(job, status, servers)
        if status in _BUSY:
            return False
        if (job["read_only"] or False) != (job.former.get("read_only") or False):
            body = {"readonly": bool(job["read_only"])}
            path = f"{volumes_of(job)}/{job.id}/action"
            await job.ask(_SERVICE, "POST", path, {"os-update_readonly_flag": body})
        return True

    async def snapshot(self, job: Job, name: str) -> Mapping[str, Any] | None:
        """Back up the volume, even while it is attached.

        Raises:
            ConflictError: the backup failed.
        """
        backups = await _BACKUPS.search(job, {"name": name})
        if not backups:
            fields = {"volume_id": job.id, "name": name, "force": True}
            await _BACKUPS.send(job, "POST", fields=fields)
            return None
        backup = await _BACKUPS.send(job, "GET", backups[0]["id"])
        if backup["status"].startswith("error"):
            raise ConflictError(f"Backup {backup['id']} failed: {backup['fail_reason']}")
        return {"backup_id": backup["id"]} if backup["status"] == "available" else None

    async def delete_snapshot(self, job: Job, name: str) -> bool:
        """Delete the backup, and return whether it is gone."""
        backups = await _BACKUPS.search(job, {"name": name})
        for listed in backups:
            backup = await unless_missing(_BACKUPS.send(job, "GET", listed["id"]))
            if backup and backup["status"] not in ("creating", "restoring", "deleting"):
                await _BACKUPS.send(job, "DELETE", backup["id"])
        return not backups

    def restore(self, properties: Mapping[str, Any], data: Mapping[str, Any]) -> Mapping[str, Any]:
        """Make the backup the volume's only source."""
        return {k: v for k, v in properties.items() if k not in _SOURCES} | dict(data)

    async def _reattach(self, job: Job, status: str, servers: list[str]) -> bool:
        """Reattach the volume to its servers; return False to be polled again."""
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
        """Reject changes of immutable properties, and a smaller size."""
        super().check_update(names, former, properties)
        check_growth("size", former, properties)

    async def update(self, job: Job) -> None:
        """Update the type, name, description and metadata; `settle` extends the volume.

        Raises:
            InvalidError: the volume would shrink.
        """
        volume = await self._get(job)
        names, size = self.changes(job.former, job.properties), volume["size"]
        if "size" in names and (job["size"] or size) < size:
            raise InvalidError(f"A volume cannot shrink, from {size} GiB to {job['size']} GiB.")
        if "volume_type" in names:
            await self._retype(job, volume["volume_type"])
        await job.ask(_SERVICE, "PUT", f"{volumes_of(job)}/{job.id}", {"volume": self._names(job)})

    async def _retype(self, job: Job, current: str) -> None:
        """Change the type. Like Heat, never migrate the volume for that."""
        types, desired = f"/v3/{job.project_id}/types", job["volume_type"]
        if not desired:
            desired = (await job.ask(_SERVICE, "GET", f"{types}/default"))["volume_type"]["name"]
        listed = (await job.ask(_SERVICE, "GET", types))["volume_types"]
        if current != next((one["name"] for one in listed if one["id"] == desired), desired):
            body = {"os-retype": {"new_type": desired, "migration_policy": "never"}}
            await job.ask(_SERVICE, "POST", f"{volumes_of(job)}/{job.id}/action", body)

    async def check_health(self, job: Job) -> None:
        """Fail if the volume is broken or being deleted; a failed extension loses no data."""
        status = (await self._get(job))["status"]
        if status in ("error", "deleting", "error_deleting"):
            raise ConflictError(f"Volume {job.id} has status {status}.")

    async def show(self, job: Job) -> Mapping[str, Any]:
        """Return Cinder's view of the volume, without the internal `job.mark`."""
        response = await self._get(job)
        metadata = {k: v for k, v in response["metadata"].items() if k != MARK}
        return {
            **response,
            "metadata": metadata,
            "display_description": response["description"],
            "metadata_values": metadata,
            "display_name": response["name"],
            "attachments_list": response["attachments"],
        }

    async def delete(self, job: Job) -> bool:
        """Delete the volume, and return whether it is gone."""
        status = (await self._get(job))["status"]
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

    async def _get(self, job: Job) -> dict[str, Any]:
        response = await job.ask(_SERVICE, "GET", f"{volumes_of(job)}/{job.id}")
        volume: dict[str, Any] = response["volume"]
        return volume

    async def _reason(self, job: Job) -> str:
        path = f"/v3/{job.project_id}/messages?resource_uuid={job.id}"
        messages = (await job.ask(_SERVICE, "GET", path))["messages"]
        return messages[0]["user_message"] if messages else "Cinder reported no reason"


class VolumeAttachment(Unmarked):
    """OS::Cinder::VolumeAttachment."""

    type = "OS::Cinder::VolumeAttachment"
    about = "Attaches a volume to a server."
    properties: Mapping[str, Property] = {
        "instance_uuid": Property(names="server", is_required=True, about="The server."),
        "volume_id": Property(names="volume", is_required=True, about="The volume."),
        "mountpoint": Property(about="The device name, such as /dev/vdc."),
    }
    attributes: Mapping[str, str] = {"device": "The device name in the guest."}

    async def add(self, job: Job) -> str:
        """Attach the volume."""
        body = {"volumeId": job["volume_id"]}
        if job["mountpoint"]:
            body["device"] = job["mountpoint"]
        await job.ask("compute", "POST", self._path(job), {"volumeAttachment": body})
        return str(job["volume_id"])

    async def existing(self, job: Job) -> str:
        """Return the volume's id if it is attached to the server."""
        return str(job["volume_id"]) if await self._get(job) else ""

    async def settle(self, job: Job) -> bool:
        """Return whether the volume is attached.

        Raises:
            ConflictError: the attachment failed.
        """
        response = await job.ask(_SERVICE, "GET", f"{volumes_of(job)}/{job['volume_id']}")
        status = response["volume"]["status"]
        if status in ("available", "error") and not await self._get(job):
            raise ConflictError(f"The volume could not be attached; its status is {status}")
        return bool(status == "in-use")

    async def check_health(self, job: Job) -> None:
        """Fail if somebody has detached the volume."""
        if not await self._get(job):
            raise ConflictError(f"Volume {job.id} is no longer attached to the server.")

    async def show(self, job: Job) -> Mapping[str, Any]:
        """Return Nova's view of the attachment."""
        return await self._get(job)

    async def delete(self, job: Job) -> bool:
        """Detach the volume, and return whether the detachment has finished."""
        if not await self._get(job):
            response = await job.ask(_SERVICE, "GET", f"{volumes_of(job)}/{job['volume_id']}")
            return response["volume"]["status"] not in ("detaching", "in-use")
        if not job.memory.get("is_leaving"):
            await delete_if_present(job, "compute", f"{self._path(job)}/{job['volume_id']}")
            await job.note(is_leaving=True)
        return False

    async def _get(self, job: Job) -> dict[str, Any]:
        path = f"{self._path(job)}/{job['volume_id']}"
        try:
            response: dict[str, Any] = await job.ask("compute", "GET", path)
        except RefusedError as error:
            if error.status != 404:
                raise
            return {}
        attachment: dict[str, Any] = response["volumeAttachment"]
        return attachment

    def _path(self, job: Job) -> str:
        return f"/v2.1/servers/{job['instance_uuid']}/os-volume_attachments"


_TYPES: Final = Api(
    service=_SERVICE,
    path="/v3/{project_id}/types",
    member="volume_type",
    members="volume_types",
    filters=False,
)


def _type_path(job: Job, rest: str) -> str:
    return f"{_TYPES.path_for(job)}/{job.id}/{rest}"


async def _set_spec(job: Job, key: str) -> None:
    body = {"extra_specs": {key: as_text(job["metadata"][key])}}
    await job.ask(_SERVICE, "POST", _type_path(job, "extra_specs"), body)


async def _delete_spec(job: Job, key: str) -> None:
    await job.ask(_SERVICE, "DELETE", _type_path(job, f"extra_specs/{quote(key, safe='')}"))


async def _send_access(action: str, job: Job, project_id: str) -> None:
    await job.ask(_SERVICE, "POST", _type_path(job, "action"), {action: {"project": project_id}})


async def _projects_with_access(job: Job) -> list[Any]:
    if job["is_public"]:
        return []
    listed = await job.ask(_SERVICE, "GET", _type_path(job, "os-volume-type-access"))
    return [one["project_id"] for one in listed["volume_type_access"]]


class _VolumeType(RestType):
    def validate(self, properties: Mapping[str, Any]) -> None:
        """Check that only a private type lists projects."""
        if properties.get("projects") and properties["is_public"] is True:
            raise StackValidationFailed("This requires is_public: false.", "projects")

    async def candidates(self, job: Job, identity: Mapping[str, Any]) -> list[Mapping[str, Any]]:
        """Return all types, including private ones."""
        return await self.api.search(job, {"is_public": "None"})


VOLUME_TYPE: Final = _VolumeType(
    type="OS::Cinder::VolumeType",
    about="A volume type. Only administrators may create one.",
    api=_TYPES,
    identity=("name",),
    properties={
        "name": Property(is_required=True, is_updatable=True, about="Its name."),
        "description": DESCRIPTION,
        "is_public": Field(
            key="os-volume-type-access:is_public", type=BOOLEAN, default=True, is_updatable=True
        ),
        "metadata": Field(
            type=MAP,
            is_updatable=True,
            about="Its extra specs.",
            links=Links(add=_set_spec, remove=_delete_spec),
        ),
        "projects": Field(
            type=LIST,
            entries=Property(names="project"),
            is_updatable=True,
            about="The projects that may use it, if it is not public.",
            links=Links(
                add=partial(_send_access, "addProjectAccess"),
                remove=partial(_send_access, "removeProjectAccess"),
                current=_projects_with_access,
            ),
        ),
    },
)


class EncryptedVolumeType(Unmarked):
    """OS::Cinder::EncryptedVolumeType."""

    type = "OS::Cinder::EncryptedVolumeType"
    about = "The encryption settings of a volume type."
    had_no_record = False
    properties: Mapping[str, Property] = {
        "volume_type": Field(names="volume_type", is_required=True, is_sent=False),
        "provider": Property(is_required=True, is_updatable=True),
        "control_location": Property(
            default="front-end", choices=("front-end", "back-end"), is_updatable=True
        ),
        "cipher": Property(is_updatable=True),
        "key_size": Property(type=INTEGER, is_updatable=True),
    }

    async def existing(self, job: Job) -> str:
        """Return the type's id if it has encryption settings."""
        return str(job["volume_type"]) if await self.show(job) else ""

    async def add(self, job: Job) -> str:
        """Set the type's encryption."""
        await job.ask(_SERVICE, "POST", self._path(job), self._body(job))
        return str(job["volume_type"])

    async def update(self, job: Job) -> None:
        """Replace the settings."""
        await job.ask(_SERVICE, "PUT", f"{self._path(job)}/provider", self._body(job))

    async def show(self, job: Job) -> Mapping[str, Any]:
        """Return the settings."""
        return dict(await job.ask(_SERVICE, "GET", self._path(job)) or {})

    async def delete(self, job: Job) -> bool:
        """Remove the settings."""
        return await delete_if_present(job, _SERVICE, f"{self._path(job)}/provider")

    def _path(self, job: Job) -> str:
        return f"{_TYPES.path_for(job)}/{job['volume_type'] or job.id}/encryption"

    def _body(self, job: Job) -> dict[str, Any]:
        values = {name: job[name] for name in self.properties}
        return {"encryption": request_fields(self.properties, values)}


TYPES: Final = (Volume, VolumeAttachment, VOLUME_TYPE, EncryptedVolumeType)
