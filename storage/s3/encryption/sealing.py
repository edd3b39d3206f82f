"""Encrypts what a request writes, between the handler and the engine."""

from __future__ import annotations

from collections.abc import Mapping
from functools import partial
from typing import NamedTuple

from atoll.world import World
from storage.proxy.engine import Attributes, Body
from storage.s3.encryption.asked import CONTEXT, Asked, seal_headers
from storage.s3.encryption.customer import CustomerKey
from storage.s3.encryption.keyring import Keyring
from storage.s3.encryption.payload import EncryptedBody
from storage.s3.encryption.seal import Mode, ObjectAddress, Seal
from storage.s3.encryption.segments import (
    KEY_SIZE_BYTES,
    OBJECT_ID_SIZE_BYTES,
    SegmentCipher,
    stored_size,
)
from storage.s3.errors import Header


class Upload(NamedTuple):
    """The arguments with which the engine stores a new object; see `Engine.put_object`."""

    attributes: Attributes
    body: Body
    size_bytes: int | None
    etag: str | None


class Plain:
    """No encryption.

    Attributes:
        headers: the response's headers about the encryption.
    """

    headers: tuple[Header, ...] = ()

    def take(
        self,
        attributes: Attributes,
        body: Body,
        size_bytes: int | None,
        etag: str | None = None,
    ) -> Upload:
        """Return an upload unchanged."""
        return Upload(attributes, body, size_bytes, etag)

    def for_parts(self) -> Mapping[str, str]:
        """Return the system metadata that describes the encryption of an upload's parts."""
        return {}


class Sealing:
    """The encryption of one new object, or of one part.

    Args:
        asked: the requested encryption.
        place: the object's place.
        keyring: the master keys.
        world: provides random numbers and threads.
        shows_md5: whether the ETag is always the MD5 of the unencrypted bytes, whatever the master
            key.

    Attributes:
        headers: the response's headers about the encryption.

    Raises:
        S3Error: KMS.NotFoundException or KMS.DisabledException.
    """

    def __init__(
        self,
        asked: Asked,
        place: ObjectAddress,
        keyring: Keyring,
        world: World,
        *,
        shows_md5: bool = False,
    ) -> None:
        object_id = world.random.randbytes(OBJECT_ID_SIZE_BYTES)
        version = keyring.newest_version(asked.mode, asked.kms_key)
        seal = Seal(asked.mode, object_id, asked.kms_key, version, asked.context, asked.bucket_key)
        if asked.customer is not None:
            seal = seal._replace(check=seal.check_of(asked.customer.secret))
        self._seal = seal
        self._shows_md5 = shows_md5 or asked.mode is Mode.CLUSTER
        self._customer: CustomerKey | None = asked.customer
        self._place = place
        self._keyring = keyring
        self._world = world
        context = [(CONTEXT, asked.context.encode("ascii"))] if asked.context else []
        self.headers = (*seal_headers(seal, asked.customer), *context)

    def take(
        self,
        attributes: Attributes,
        body: Body,
        size_bytes: int | None,
        etag: str | None = None,
    ) -> Upload:
        """Return an upload in its encrypted form.

        Args:
            attributes: the object's attributes, without those of the encryption.
            body: the unencrypted body.
            size_bytes: announced length of the body, if any.
            etag: MD5 in hexadecimal that the body must have, if announced.
        """
        data_key = self._world.random.randbytes(KEY_SIZE_BYTES)
        if self._customer is None:
            seal = self._keyring.wrap(self._seal, self._place, data_key)
        else:
            seal = self._seal.wrap(self._customer.secret, self._place, data_key)
        encrypted = EncryptedBody(
            body,
            SegmentCipher(data_key, seal.object_id),
            self._world.threads,
            etag,
            shows_md5=self._shows_md5,
            final_seal=partial(self._final_seal, seal, data_key),
        )
        size_bytes = None if size_bytes is None else stored_size(size_bytes)
        sealed = attributes._replace(system={**attributes.system, **seal.to_system()})
        return Upload(sealed, encrypted, size_bytes, None)

    def _final_seal(self, seal: Seal, data_key: bytes) -> Mapping[str, str]:
        """Return a new seal if the master key was rotated during the upload."""
        if self._keyring.newest_version(seal.mode, seal.kms_key) == seal.key_version:
            return {}
        return self._keyring.wrap(seal, self._place, data_key).to_system()

    def for_parts(self) -> Mapping[str, str]:
        """Return the system metadata that describes the encryption of an upload's parts."""
        return self._seal.to_system()


PLAIN = Plain()
