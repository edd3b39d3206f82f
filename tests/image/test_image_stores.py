"""The stores that need no server keep the contract. Those of S3 and Ceph are tried elsewhere."""

import hashlib
from functools import partial
from pathlib import Path

import pytest

from atoll.config import Config
from atoll.failures import ForbiddenError
from atoll.jobs.job import Site
from atoll.world import real_world
from image.jobs.handlers import take
from image.protocol import CONTAINER
from image.settings import ImageSettings
from image.stores.downloader import GuardedNetwork, Web
from image.stores.folder import FolderStore
from image.stores.http import HttpStore
from image.stores.object_store import OwnStore
from storage.settings import StorageSettings
from tests.identity.identity_cloud import accounts_of, engine_in_memory
from tests.image.store_contract import DATA, pieces, try_reading, try_store
from tests.image.web_server import WebServer


async def test_the_object_store_with_images_larger_than_its_objects() -> None:
    async with engine_in_memory() as engine:
        account = accounts_of(engine).service("image")
        store = OwnStore(account, StorageSettings(object_size_bytes_max=5 * 2**20))
        await try_store(store, partial(account.list, CONTAINER))


@pytest.mark.slow
@pytest.mark.parametrize("part_mib", [5, 7])
async def test_the_hashes_of_an_unannounced_size(
    tmp_path: Path, web: WebServer, part_mib: int
) -> None:
    data, limit = bytes(range(251)) * 25_000, {"object_size_bytes_max": part_mib * 2**20}
    names = ("md5", "sha256", "sha512")
    order = {"url": web.put("disk", data), "target": ("store", "a"), "algorithms": names}
    async with engine_in_memory() as engine:
        config = Config({"storage": limit, "image": web.rules})
        site = Site(config, tmp_path, real_world(), accounts_of(engine))
        taken = await take(site, order | {"size_max": len(data)})
    assert taken["sums"] == {name: hashlib.new(name, data).hexdigest() for name in names}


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
