"""The master keys of a node, as its processes and their engines use them."""

from __future__ import annotations

from pathlib import Path

from atoll.config import Config
from atoll.crypto.master_secrets import MasterSecrets
from atoll.world import World
from storage.model.container import ContainerRecord
from storage.proxy.engine import Attributes, Body
from storage.proxy.store import Store
from storage.s3.encryption.asked import Asked
from storage.s3.encryption.keyring import Keyring, read_key_file
from storage.s3.encryption.seal import Mode, place_in
from storage.s3.encryption.sealing import Sealing, Upload


def node_keyring(world: World, data: Path, config: Config) -> Keyring:
    """Return a node's keys; raises KeyFileError or DiskError if the key file cannot be used."""
    path = config.value("s3.kms_key_file")
    kms, encrypts_all = (
        path and read_key_file(path, world),
        config.value("storage.object_encryption"),
    )
    return Keyring(MasterSecrets(world, data), kms, encrypts_all=encrypts_all)


def install_keys(store: Store, keyring: Keyring) -> None:
    """Let an engine read encrypted objects, and encrypt new ones with the cluster's key."""

    def encrypt(
        container: ContainerRecord,
        name: str,
        attributes: Attributes,
        body: Body,
        size_bytes: int | None,
        etag: str | None,
    ) -> Upload:
        place = place_in(container.account, container.name, name)
        sealing = Sealing(Asked(Mode.CLUSTER), place, keyring, store.world)
        return sealing.take(attributes, body, size_bytes, etag)

    store.keys, store.encryption.encrypt = keyring, encrypt


def install_node_keys(store: Store, data: Path) -> None:
    """Install the cluster's key, without the keys of the key file."""
    install_keys(store, Keyring(MasterSecrets(store.world, data)))
