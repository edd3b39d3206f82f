"""Lets a service's own engine read encrypted objects, and buckets that are being imported."""

from __future__ import annotations

from atoll.crypto.master_secrets import MasterSecrets
from atoll.log import get_logger
from atoll.world import DiskError
from storage.importer.fall_through import FallThrough
from storage.node.running import Running
from storage.s3.encryption.keyring import KeyFileError, Keyring
from storage.s3.encryption.node_keys import node_keyring

log = get_logger()


def prepare_reads(running: Running) -> None:
    """Load the master keys anew, because a reload that disables one does not reach this process."""
    store, world = running.node.store, running.world
    try:
        keyring = node_keyring(world, running.data, running.config)
    except (KeyFileError, DiskError) as error:  # only the objects under its keys are refused
        log.warning("cannot read the KMS keys", reason=str(error))
        keyring = Keyring(MasterSecrets(world, running.data))
    store.keys = keyring
    if isinstance(store.imports, FallThrough):
        store.imports.set_keyring(keyring)
    else:
        store.imports = FallThrough(store, keyring, running.node.secret)
