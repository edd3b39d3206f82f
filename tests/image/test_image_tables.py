"""The tables in all three databases, and what the first version left in them."""

import hashlib
from pathlib import Path

import pytest
from sqlalchemy import insert

from atoll.sql import DatabaseSettings
from atoll.sql.migration import upgrade
from atoll.sql.opening import open_engines
from atoll.world import real_world
from image.declaration import SERVICE
from image.model import SCHEMA, images
from image.service.attributes import check
from tests.identity.identity_cloud import open_cloud
from tests.image.image_calls import DATA, bring, names
from tests.image.store_contract import pieces


@pytest.mark.long
async def test_an_image_of_the_first_version(tmp_path: Path, database_url: str) -> None:
    row = check({"id": "00000000-0000-4000-8000-000000000000", "name": "old", "owner": "demo"})
    del row["tags"]
    row |= dict.fromkeys(("created_at", "updated_at"), "2026-12-24T05:00:00Z")
    row |= {"status": "active", "data": "bytes", "size": len(DATA), "extra": {"a": "b"}}
    row |= {"checksum": "0" * 32, "os_hash_algo": "sha512"}
    row["os_hash_value"] = hashlib.sha512(DATA).hexdigest()
    engines = open_engines(SCHEMA, DatabaseSettings(url=database_url), tmp_path, real_world())
    upgrade(engines, SCHEMA, "0001")
    with engines.writer.begin() as connection:
        connection.execute(insert(images).values(row))
    engines.dispose()
    stores = {"folder": {"kind": "file", "folder": tmp_path / "folder"}}
    settings = {"database.url": database_url, "image.stores": stores}
    async with open_cloud(tmp_path, settings, image=SERVICE) as cloud:
        admin = cloud.admin_of("image")
        await cloud.apps["image"].state.data.account.write("data", "bytes", pieces(DATA))
        image = await admin.get(f"/v2/images/{row['id']}")
        assert await bring(admin, image, {"name": "copy-image"}, all_stores=True) == ""
        assert (await admin.ask("GET", image["file"])).body == DATA
        assert await names(admin, "?a=b&size_min=1") == ["old"]
        assert (await admin.get("/v2/metadefs/namespaces"))["namespaces"]
        await admin.do("DELETE", image["self"])
