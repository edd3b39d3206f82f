"""The master keys of a node, as its processes and their engines use them."""

from __future__ import annotations

from functools import partial
from pathlib import Path

from atoll.config import Config
from atoll.master_secrets import MasterSecrets
from atoll.world import World
from storage.model.container import ContainerRecord
from storage.model.errors import OutcomeUnknownError, StoreError
from storage.model.object import SEAL, ObjectRecord
from storage.proxy.engine import Attributes, Body, trailer_of
from storage.proxy.store import Store
from storage.s3.encryption.asked import Asked
from storage.s3.encryption.keyring import Keyring, read_key_file
from storage.s3.encryption.seal import Mode, place_in, seal_of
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
    store.encryption.renew_seal = partial(_renew_seal, store)


async def _renew_seal(
    store: Store, container: ContainerRecord, record: ObjectRecord, body: Body
) -> None:
    """Make sure that no count of an old version misses a write that is acknowledged.

    The fence before a count does not wait for services, agents and commands. If the version is
    still current after the commit, such a count begins later, and finds the record.
    """
    try:
        while isinstance(keys := store.keys, Keyring) and keys.is_outdated(record):
            # The body has the data key, so this works even if the old version is erased.
            record = record._replace(system={**record.system, **trailer_of(body).system})
            record.system[SEAL] = keys.rewrap(record) or record.system[SEAL]
            seal_for = partial(_newer_seal, record)
            await store.reseal(container, record.name, record.version_id, seal_for)
    except StoreError as error:
        raise OutcomeUnknownError(f"the master key rotated during the write: {error}") from error


def _newer_seal(ours: ObjectRecord, stored: ObjectRecord) -> str | None:
    """Return our seal, unless the object has been overwritten or rewrapped."""
    new, old = seal_of(ours.system), seal_of(stored.system)
    if (
        new is None
        or old is None
        or (ours.write_id, new.object_id) != (stored.write_id, old.object_id)
    ):
        return None
    return ours.system[SEAL] if new.key_version > old.key_version else None


def install_node_keys(store: Store, data: Path) -> None:
    """Install the cluster's key, without the keys of the key file."""
    install_keys(store, Keyring(MasterSecrets(store.world, data)))
