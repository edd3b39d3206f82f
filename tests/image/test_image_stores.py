"""The stores that need no server keep the contract. Those of S3 and Ceph are tried elsewhere."""

from functools import partial
from pathlib import Path

import pytest
from identity_cloud import accounts_of, engine_in_memory
from store_contract import DATA, pieces, try_reading, try_store
from web_server import WebServer

from atoll.failures import ForbiddenError
from atoll.world import real_world
from image.settings import ImageSettings
from image.stores.folder import FolderStore
from image.stores.http import HttpStore
from image.stores.own import CONTAINER, OwnStore
from image.web import GuardedNetwork, Web


async def test_the_object_store_with_images_larger_than_its_objects() -> None:
    async with engine_in_memory() as engine:
        account = accounts_of(engine).service("image")
        await try_store(OwnStore(account, 5 * 2**20), partial(account.list, CONTAINER))


async def test_a_folder(tmp_path: Path) -> None:
    world, folder = real_world(), tmp_path / "new"
    await try_store(
        FolderStore(world, folder), partial(world.threads.run, world.disk.entries, folder)
    )


async def test_a_web_server(web: WebServer) -> None:
    world, url = real_world(), web.put("disk", DATA)
    store = HttpStore(Web(world, GuardedNetwork(world.network, ImageSettings(**web.rules))))
    with pytest.raises(ForbiddenError):
        await store.write(url, pieces(b""), 0)
    for web.has_ranges in (True, False):
        await store.delete(url)
        await try_reading(store, url)
