"""What services declare of their quotas, and what operators make of it."""

from pathlib import Path

from tests.atoll.library.api import SERVICE as LIBRARY
from tests.identity.identity_cloud import open_cloud


async def test_a_declared_quota_is_an_operators_to_change(
    tmp_path: Path, database_url: str
) -> None:
    settings = {"database.url": database_url}
    async with open_cloud(tmp_path, settings, library=LIBRARY) as cloud:
        admin, identity = cloud.admin, cloud.identity
        (registered,) = (await admin.get("/v3/registered_limits"))["registered_limits"]
        assert (registered["resource_name"], registered["default_limit"]) == ("books", 100)
        own = {"service_id": registered["service_id"], "resource_name": "books"}
        limit = {**own, "project_id": "demo", "resource_limit": 3}
        await admin.do("POST", "/v3/limits", {"limits": [limit]}, 201)
        assert await identity.quotas("library", "demo") == {"books": 3}
        assert await identity.quotas("library", "another") == {"books": 100}
        path, change = f"/v3/registered_limits/{registered['id']}", {"default_limit": 200}
        await admin.do("PATCH", path, {"registered_limit": change}, 200)

    async with open_cloud(tmp_path, settings, library=LIBRARY) as cloud:
        assert await cloud.identity.quotas("library", "another") == {"books": 200}
        assert await cloud.identity.quotas("image", "another") == {}
