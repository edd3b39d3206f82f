"""Moves a data key from one site's master key to the other's. The ciphertext is copied as it is."""

from __future__ import annotations

from storage.model.errors import SealedError
from storage.model.object import ObjectRecord
from storage.s3.encryption.keyring import Keyring
from storage.s3.encryption.seal import Mode, ObjectAddress, address_of, seal_of
from storage.s3.errors import S3Error


def data_key_of(keyring: Keyring, record: ObjectRecord) -> bytes:
    """Return the data key of a version or part; empty if there is none, or only a customer's."""
    seal = seal_of(record.system)
    if seal is None or seal.mode is Mode.CUSTOMER or not seal.wrapped_key:
        return b""
    return seal.unwrap(keyring.master(seal), address_of(record))


def resealed(
    keyring: Keyring, record: ObjectRecord, data_key: bytes, place: ObjectAddress
) -> dict[str, str]:
    """Return the system metadata that seals the copy of a record here; raises SealedError."""
    if (seal := seal_of(record.system)) is None:
        return {}
    if seal.mode is Mode.CUSTOMER:
        bucket = seal.bucket or address_of(record).bucket
        return seal._replace(bucket="" if bucket == place.bucket else bucket).to_system()
    try:
        seal = seal._replace(key_version=keyring.newest_version(seal.mode, seal.kms_key))
        if seal.wrapped_key:
            seal = keyring.wrap(seal, place, data_key)
    except S3Error as error:
        raise SealedError(f"this site needs an enabled KMS key {seal.kms_key!r}") from error
    return seal.to_system()
