"""Lets a service's own engine read encrypted objects, and buckets that are being imported."""

from __future__ import annotations

from atoll.log import get_logger
from atoll.world import DiskError
from storage.importer.fall_through import FallThrough
from storage.node.running import Running
from storage.s3.encryption.keyring import KeyFileError, open_keyring
from storage.s3.settings import S3Settings

log = get_logger()


def prepare_reads(running: Running) -> None:
    """Load the master keys anew, because a reload that disables one does not reach this process."""
    store, cluster, world = running.node.store, running.node.cluster, running.world
    key_file = running.config[S3Settings].kms_key_file
    try:
        keyring = open_keyring(cluster.encryption_secrets, key_file, world)
    except (KeyFileError, DiskError) as error:  # only the objects under its keys are refused
        log.warning("cannot read the KMS keys", reason=str(error))
        keyring = open_keyring(cluster.encryption_secrets, None, world)
    store.keys = keyring
    if isinstance(store.imports, FallThrough):
        store.imports.set_keyring(keyring)
    else:
        store.imports = FallThrough(store, keyring, running.node.secret)
