"""Default encryption for objects written through other APIs, whose requests cannot ask for it."""

from __future__ import annotations

from atoll.world import World
from storage.model.container import ContainerRecord
from storage.model.errors import SealedError
from storage.s3.configuration import Configurations, pointer_of
from storage.s3.encryption.asked import Asked
from storage.s3.encryption.default import KIND, default_encryption
from storage.s3.encryption.keyring import Keyring
from storage.s3.encryption.seal import Mode, ObjectAddress
from storage.s3.encryption.sealing import PLAIN, Plain, Sealing
from storage.s3.errors import S3Error


class EncryptionByDefault:
    """Applies a bucket's default encryption to writes that do not ask for encryption.

    Args:
        configurations: the buckets' configuration documents.
        keyring: the master keys.
        world: provides random numbers and threads.
    """

    def __init__(self, configurations: Configurations, keyring: Keyring, world: World) -> None:
        self._configurations = configurations
        self._keyring = keyring
        self._world = world

    async def of_new(self, bucket: ContainerRecord, name: str) -> Plain | Sealing:
        """Return the encryption of a new object. Its ETag is the MD5 of the unencrypted bytes.

        Raises:
            SealedError: the bucket's key does not exist, or is disabled.
        """
        asked = Asked(Mode.CLUSTER) if self._keyring.encrypts_all else None
        if pointer_of(bucket, KIND):
            default = await default_encryption(self._configurations, bucket)
            asked = default.asked if default and default.asked else asked
        if asked is None:
            return PLAIN
        place = ObjectAddress(bucket.account, bucket.name, name)
        try:
            return Sealing(asked, place, self._keyring, self._world, shows_md5=True)
        except S3Error as error:
            raise SealedError(f"{bucket.name}: its master key cannot be used") from error
