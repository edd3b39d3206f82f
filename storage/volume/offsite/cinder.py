"""What the commands need from Cinder's API: finding a volume, and adopting a restored disk."""

from __future__ import annotations

from typing import Any, Final
from urllib.parse import quote

from atoll.client.session import CloudError, Session
from atoll.errors import OperatorError
from storage.volume.model import CINDER_POOL
from storage.volume.offsite.model import BackupSubject

_HEADERS: Final = {"OpenStack-API-Version": "volume 3.21"}
_BACK_END: Final = "@store"


class CinderClient:
    """Cinder, for an administrator who has logged in. Methods raise OperatorError."""

    def __init__(self, session: Session) -> None:
        self._session = session
        self._url = session.endpoint("block-storage")

    async def _request(self, method: str, path: str, body: object = None) -> Any:
        return await self._session.request(method, f"{self._url}/{path}", body, _HEADERS)

    async def subject(self, reference: str) -> BackupSubject:
        """Return the volume of any project that has an id, or is the only one with a name."""
        quoted = quote(reference, safe="")
        try:
            volumes = [(await self._request("GET", f"volumes/{quoted}"))["volume"]]
        except CloudError as error:
            if error.status != 404:
                raise
            path = f"volumes/detail?all_tenants=1&name={quoted}"
            volumes = (await self._request("GET", path))["volumes"]
        if len(volumes) != 1:
            ids = ", ".join(volume["id"] for volume in volumes)
            raise OperatorError(
                f"several Cinder volumes are named {reference!r}: {ids}"
                if volumes
                else f"Cinder has no volume {reference!r}"
            )
        (volume,) = volumes
        if "provider_id" not in volume:
            raise OperatorError("only an administrator can schedule backups of Cinder volumes")
        host = volume["os-vol-host-attr:host"] or ""
        if not volume["provider_id"] or not host.partition("#")[0].endswith(_BACK_END):
            raise OperatorError(f"the volume {volume['id']} has no disk on the store back end")
        return BackupSubject(
            pool=CINDER_POOL,
            id=volume["id"],
            disk=volume["provider_id"],
            name=volume["name"] or "",
            description=volume["description"] or "",
            project_id=volume["os-vol-tenant-attr:tenant_id"],
            is_bootable=volume["bootable"] == "true",
            metadata=volume["metadata"],
            image_metadata=volume.get("volume_image_metadata", {}),
        )

    async def store_host(self) -> str:
        """Return a back end that can adopt a disk of the block store."""
        for service in (await self._request("GET", "os-services"))["services"]:
            if service["host"].endswith(_BACK_END) and service["state"] == "up":
                return str(service["host"])
        raise OperatorError("no store back end of Cinder is up; see openstack volume service list")

    async def adopt(self, host: str, disk: str, name: str, subject: BackupSubject) -> str:
        """Create a volume from a disk, in the session's project; return its id."""
        volume = {
            "host": host,
            "ref": {"source-name": disk},
            "name": name,
            "description": subject.description,
            "bootable": subject.is_bootable,
            "metadata": subject.metadata,
        }
        response = await self._request("POST", "manageable_volumes", {"volume": volume})
        return str(response["volume"]["id"])

    async def set_image_metadata(self, volume_id: str, metadata: dict[str, str]) -> None:
        """Set the properties of the image that a volume came from."""
        body = {"os-set_image_metadata": {"metadata": metadata}}
        await self._request("POST", f"volumes/{volume_id}/action", body)
