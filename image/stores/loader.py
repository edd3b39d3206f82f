"""Opens the image stores and the downloader that the settings describe."""

from __future__ import annotations

from typing import Final
from urllib.parse import urlsplit

from atoll.control.settings import ControlSettings
from atoll.failures import UnavailableError
from atoll.jobs.job import Site
from image.protocol import SERVICE
from image.settings import CACHE, ImageSettings, StoreSettings
from image.stores.downloader import GuardedNetwork, Web
from image.stores.folder import FolderStore
from image.stores.http import HttpStore
from image.stores.interface import Store
from image.stores.object_store import OwnStore
from image.stores.s3 import S3Store
from storage.data_folder import StorageFolder
from storage.placement.first_rings import is_complete
from storage.placement.rings import read_rings
from storage.services.declaration import public_url
from storage.settings import StorageSettings

CACHE_FOLDER: Final = "image-cache"
"""Relative to the data folder."""


def open_store(site: Site, name: str) -> Store:
    """Return a store.

    Raises:
        UnavailableError: it is no longer in the settings.
    """
    if name == CACHE:
        return FolderStore(site.world, site.data / CACHE_FOLDER)
    match site.config[ImageSettings].all_stores.get(name):
        case StoreSettings(kind="atoll"):
            return OwnStore(site.store.service(SERVICE), site.config[StorageSettings])
        case StoreSettings(kind="file", folder=folder) if folder:
            return FolderStore(site.world, folder)
        case StoreSettings(kind="s3", url=url):
            return S3Store(site.world, url)
        case StoreSettings(kind="rbd") as settings:
            from image.stores.rbd import RbdStore  # importing cffi loads a C parser

            return RbdStore(site.world, settings)
        case StoreSettings(kind="http"):
            return HttpStore(open_web(site))
    raise UnavailableError(f"The store {name} is not in image.stores.")


def open_web(site: Site) -> Web:
    """Return a downloader that refuses the cloud's own public names and nodes."""
    world, config, rings = site.world, site.config, StorageFolder(site.data).rings
    urls = (config[ControlSettings].public_url, public_url(config))
    own = {urlsplit(url).hostname or "" for url in urls}
    if is_complete(world.disk, rings):
        own |= {device.node for device in read_rings(world.disk, rings).devices.values()}
    return Web(world, GuardedNetwork(world.network, config[ImageSettings], sorted(own - {""})))
