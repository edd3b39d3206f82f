"""A client of a cloud's Images API."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any, Final

import trio

from atoll.client.session import CloudError, Session
from atoll.console import Progress
from atoll.http.client import HttpAnswer
from atoll.world import World

POLL_S: Final = 0.25
_PATCH: Final = {"Content-Type": "application/openstack-images-v2.1-json-patch"}


class Glance:
    """One user's session. Methods raise CloudError. On cancel: a request may have been executed.

    Attributes:
        session: also serves for requests to other APIs.
        project_id: the user's project, known after `log_in`.
        url: the API's endpoint, known after `log_in`.
    """

    def __init__(self, world: World, variables: Mapping[str, str]) -> None:
        """Use the `OS_*` variables; raises OperatorError if they are incomplete."""
        self.session = Session(world, variables)
        self.project_id = ""
        self.url = variables.get("OS_IMAGE_ENDPOINT_OVERRIDE", "").rstrip("/")

    async def log_in(self) -> None:
        """Get a token, and look up the API's endpoint."""
        await self.session.log_in()
        self.project_id = self.session.project_id
        self.url = self.url or self.session.endpoint("image")

    async def send(
        self, method: str, path: str, headers: Mapping[str, str], body: bytes = b""
    ) -> HttpAnswer:
        """Send bytes, and return the successful response."""
        return await self.session.send(method, self.url + path, headers, body)

    async def request(self, method: str, path: str, body: object = None) -> Any:
        """Send JSON, and return JSON."""
        headers = _PATCH if method == "PATCH" else None
        return await self.session.request(method, self.url + path, body, headers)

    async def own_images(self) -> list[dict[str, Any]]:
        """Return the project's images, hidden ones too."""
        images = []
        for hidden in ("false", "true"):
            page: Any = {"next": f"/v2/images?owner={self.project_id}&os_hidden={hidden}"}
            while "next" in page:
                page = await self.request("GET", page["next"])
                images += page["images"]
        return images

    async def wait_for_import(self, image_id: str, bar: Progress | None = None) -> None:
        """Wait until an import finishes, or raise its error. The cloud enforces the deadline."""
        while True:
            task = (await self.request("GET", f"/v2/images/{image_id}/tasks"))["tasks"][-1]
            if task["status"] == "success":
                return
            if task["status"] == "failure":
                raise CloudError(task["message"], 400)
            if bar and (progress := task.get("atoll:progress")):
                bar.update(done=progress["bytes"], total=progress["total_bytes"])
            await trio.sleep(POLL_S)
