"""A real cloud with identity, images and volumes, and its administrator as a client."""

import json
import shutil
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any
from urllib.request import Request, urlopen

from tests.cloud.running_cloud import RunningCloud, wait_for

CLIENTS = Path(__file__).parents[2] / ".venv-clients"
PATIENCE_S = 180
FLAGS = (
    *("--registry", "atoll.registry", "--workers", "1"),
    *("--set", "compute.accelerator=tcg"),
    *("--set", "supervisor.ready_deadline_s=300", "--set", "supervisor.silence_s_max=120"),
    *("--set", "identity.guesses_per_minute_max=100000"),
)


class VolumeCloud(RunningCloud):
    """Asks by plain HTTP."""

    def log_in(self) -> None:
        variables, admin = self.credentials(), {"name": "admin", "domain": {"id": "default"}}
        password = {"user": {**admin, "password": variables["OS_PASSWORD"]}}
        auth = {
            "identity": {"methods": ["password"], "password": password},
            "scope": {"project": {**admin, "name": "demo"}},
        }
        self.headers = {"content-type": "application/json", "openstack-api-version": "volume 3.66"}
        url, body = f"{variables['OS_AUTH_URL']}/auth/tokens", json.dumps({"auth": auth}).encode()
        with urlopen(Request(url, body, self.headers), timeout=PATIENCE_S) as answer:
            self.headers["x-auth-token"] = answer.headers["x-subject-token"]
            catalog = json.load(answer)["token"]["catalog"]
        self.urls = {one["type"]: one["endpoints"][0]["url"] for one in catalog}

    def do(self, method: str, path: str, body: object = None, kind: str = "block-storage") -> Any:
        """Return the answer's only member, or all of it."""
        headers = dict(self.headers)
        if isinstance(body, bytes):
            headers["content-type"] = "application/octet-stream"
        data = body if isinstance(body, bytes | None) else json.dumps(body).encode()
        request = Request(f"{self.urls[kind]}/{path}", data, headers, method=method)
        with urlopen(request, timeout=PATIENCE_S) as answer:
            body = json.loads(answer.read() or "{}")
        return next(iter(body.values())) if isinstance(body, dict) and len(body) == 1 else body

    def download(self, path: str, target: Path) -> None:
        """Save a response of the Image API to a file."""
        request = Request(f"{self.urls['image']}/{path}", headers=self.headers)
        with urlopen(request, timeout=PATIENCE_S) as response, target.open("wb") as file:
            shutil.copyfileobj(response, file)

    def image(self, content: bytes, disk_format: str = "raw") -> str:
        asked = {
            "name": "tale",
            "disk_format": disk_format,
            "container_format": "bare",
            "visibility": "public",
        }
        image_id: str = self.do("POST", "v2/images", asked, "image")["id"]
        self.do("PUT", f"v2/images/{image_id}/file", content, "image")
        return image_id

    def first_image(self) -> str:
        """Return the id of the image that a cloud with servers begins with."""
        path = "v2/images?status=active"
        return str(
            wait_for(lambda: self.do("GET", path, kind="image")["images"], PATIENCE_S)[0]["id"]
        )

    def settled(self, path: str) -> Any:
        """Return something once it is in a state that lasts."""
        wait_for(
            lambda: self.do("GET", path)["status"] in ("available", "in-use", "error"), PATIENCE_S
        )
        return self.do("GET", path)

    def make(self, kind: str, **attributes: object) -> Any:
        made = self.settled(f"{kind}s/{self.do('POST', f'{kind}s', {kind: attributes})['id']}")
        assert made["status"] == "available", self.do("GET", "messages")
        return made


@contextmanager
def volume_cloud(data: Path, *more_services: str) -> Iterator[VolumeCloud]:
    cloud = VolumeCloud(data)
    try:
        cloud.start(*FLAGS, "--services", ",".join(("identity", "image", "volume", *more_services)))
        cloud.log_in()
        wait_for(lambda: len(cloud.do("GET", "os-services")) == 2, PATIENCE_S)
        yield cloud
    finally:
        cloud.atoll("down", patience_s=PATIENCE_S)
        cloud.end()
    assert cloud.surprises() == []
