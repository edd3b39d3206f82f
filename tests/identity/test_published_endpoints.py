"""The catalogue follows the configuration, but for what an operator changed or deleted."""

from pathlib import Path
from typing import Any

from tests.identity.identity_cloud import IdentityCloud, open_cloud

PROXY = "https://cloud.example.org"


async def endpoints(cloud: IdentityCloud, type_: str) -> dict[str, Any]:
    """Return the endpoints of a service by interface."""
    (service,) = (await cloud.admin.get(f"/v3/services?type={type_}"))["services"]
    found = (await cloud.admin.get(f"/v3/endpoints?service_id={service['id']}"))["endpoints"]
    return {one["interface"]: one for one in found}


async def test_what_an_operator_changed_stays(tmp_path: Path, database_url: str) -> None:
    settings = {"database.url": database_url}
    async with open_cloud(tmp_path, settings) as cloud:
        known = await endpoints(cloud, "identity")
        own = {"endpoint": {"url": f"{PROXY}/identity/v3"}}
        await cloud.admin.do("PATCH", f"/v3/endpoints/{known['public']['id']}", own, 200)
        await cloud.admin.do("DELETE", f"/v3/endpoints/{known['admin']['id']}")

    moved = {"server.listen": "127.0.0.9:8080", "swift.storage_url": "https://store.example.org/"}
    async with open_cloud(tmp_path, settings | moved) as cloud:
        known = await endpoints(cloud, "identity")
        assert known.keys() == {"public", "internal"}
        assert known["public"]["url"] == f"{PROXY}/identity/v3"
        assert known["internal"]["url"] == "http://127.0.0.9:5000/identity/v3"
        store = await endpoints(cloud, "object-store")
        assert store["public"]["url"] == "https://store.example.org/v1/AUTH_$(project_id)s"
        assert store["internal"]["url"] == "http://127.0.0.9:8080/v1/AUTH_$(project_id)s"


async def test_the_public_address_and_another_region(tmp_path: Path) -> None:
    async with open_cloud(tmp_path):
        pass
    changed = {"control.public_url": PROXY, "s3.region": "elsewhere"}
    async with open_cloud(tmp_path, changed) as cloud:
        (service,) = (await cloud.admin.get("/v3/services?type=identity"))["services"]
        path = f"/v3/endpoints?service_id={service['id']}&region_id=elsewhere"
        found = {one["interface"]: one["url"] for one in (await cloud.admin.get(path))["endpoints"]}
        assert found == {
            "public": f"{PROXY}/identity/v3",
            "internal": "http://127.0.0.1:5000/identity/v3",
            "admin": "http://127.0.0.1:5000/identity/v3",
        }
