"""The seal: describes an object's encryption and is stored with the object.

It contains everything except the master key. The data key is encrypted with AES-256-GCM. The key
for that is derived from the master key for this object only. The encrypted data key is bound to the
object's place, so it cannot be decrypted in another place.
"""

from __future__ import annotations

import hmac
import json
from base64 import b64decode, b64encode
from collections.abc import Mapping
from enum import StrEnum
from typing import Any, NamedTuple

from storage.model.errors import PayloadLostError
from storage.model.master_keys import FINGERPRINT
from storage.model.object import SEAL, ObjectRecord
from storage.model.reserved import bucket_of_parts, is_reserved
from storage.proxy.multipart.parts import upload_of

VERSION = 1
_NONCE = bytes(12)  # safe, because each key is used only once
_WRAPPING = b"atoll data key of "
_CHECKING = b"atoll customer key of "


class Mode(StrEnum):
    """Who has the master key.

    The values are those of x-amz-server-side-encryption, if it has one.
    """

    CLUSTER = "AES256"
    """SSE-S3: the cluster has it."""
    KMS = "aws:kms"
    """SSE-KMS: it is in the key file."""
    CUSTOMER = "SSE-C"
    """The customer has it, and sends it with every request."""


class ObjectAddress(NamedTuple):
    """The address of an object. A part has the address of its future object.

    Attributes:
        account: storage account.
        bucket: name of the container.
        key: name of the object.
    """

    account: str
    bucket: str
    key: str


class Seal(NamedTuple):
    """Describes an object's encryption. That of a multipart object describes its parts.

    Attributes:
        mode: who has the master key.
        object_id: random id that is unique to this payload.
        kms_key: id of the master key, as given by the client; empty for other modes.
        key_version: version of the master key, from 1; 0 for a customer's key.
        context: the encryption context: JSON in Base64, as sent by the client; empty for none.
        bucket_key: whether the client, or the bucket, asked for a bucket key.
        check: check value by which a customer's key is recognized.
        wrapped_key: the encrypted data key; empty if the parts have their own.
        bucket: the bucket that the data key is bound to, if the object was moved out of it.
        fingerprint: of the master key, unless that is a customer's; releases up to 0.3.0 omit it.
    """

    mode: Mode
    object_id: bytes
    kms_key: str = ""
    key_version: int = 0
    context: str = ""
    bucket_key: bool = False
    check: bytes = b""
    wrapped_key: bytes = b""
    bucket: str = ""
    fingerprint: str = ""

    def to_system(self) -> dict[str, str]:
        """Return the system metadata that stores the seal."""
        fields: dict[str, object] = {
            "v": VERSION,
            "mode": self.mode,
            "id": self.object_id.hex(),
            "kms_key": self.kms_key,
            "kms_version": self.key_version,
            "context": self.context,
            "bucket_key": self.bucket_key,
            "check": b64encode(self.check).decode("ascii"),
            "key": b64encode(self.wrapped_key).decode("ascii"),
            "bucket": self.bucket,
            FINGERPRINT: self.fingerprint,
        }
        kept = {name: value for name, value in fields.items() if value}
        return {SEAL: json.dumps(kept, separators=(",", ":"))}

    def wrap(self, master: bytes, place: ObjectAddress, data_key: bytes) -> Seal:
        """Return the seal with the encrypted data key.

        Args:
            master: the master key.
            place: the object's place.
            data_key: the key that encrypts only this payload.
        """
        from cryptography.hazmat.primitives.ciphers.aead import AESGCM  # imported only when used

        wrapping = AESGCM(_derive(master, _WRAPPING, self.object_id))
        return self._replace(wrapped_key=wrapping.encrypt(_NONCE, data_key, self._bound(place)))

    def unwrap(self, master: bytes, place: ObjectAddress) -> bytes:
        """Return the data key.

        Raises:
            PayloadLostError: the stored data key was not encrypted with this master key for this
                place.
        """
        from cryptography.exceptions import InvalidTag
        from cryptography.hazmat.primitives.ciphers.aead import AESGCM

        wrapping = AESGCM(_derive(master, _WRAPPING, self.object_id))
        try:
            return wrapping.decrypt(_NONCE, self.wrapped_key, self._bound(place))
        except InvalidTag as error:
            raise PayloadLostError(f"the data key of {place.key!r} does not open") from error

    def check_of(self, customer_key: bytes) -> bytes:
        """Return the check value by which a customer's key is recognized.

        It does not reveal the key.
        """
        return _derive(customer_key, _CHECKING, self.object_id)

    def _bound(self, place: ObjectAddress) -> bytes:
        """Return the data that the encrypted data key is bound to."""
        place = place._replace(bucket=self.bucket) if self.bucket else place
        facts = (VERSION, self.mode, self.kms_key, self.context, *place)
        return json.dumps(facts).encode()


def seal_of(system: Mapping[str, str]) -> Seal | None:
    """Return the seal in an object's system metadata, or None if the object is not encrypted.

    Raises:
        PayloadLostError: the format is unknown.
    """
    text = system.get(SEAL)
    if text is None:
        return None
    fields: dict[str, Any] = json.loads(text)
    if fields["v"] != VERSION:
        raise PayloadLostError(f"encryption form {fields['v']} is unknown")
    return Seal(
        Mode(fields["mode"]),
        bytes.fromhex(fields["id"]),
        fields.get("kms_key", ""),
        fields.get("kms_version", 0),
        fields.get("context", ""),
        fields.get("bucket_key", False),
        b64decode(fields.get("check", "")),
        b64decode(fields.get("key", "")),
        fields.get("bucket", ""),
        fields.get(FINGERPRINT, ""),
    )


def address_of(record: ObjectRecord) -> ObjectAddress:
    """Return the place that an object's encrypted data key is bound to."""
    return place_in(record.account, record.container, record.name)


def place_in(account: str, container: str, name: str) -> ObjectAddress:
    """Return the place of an object or part with this stored name."""
    if is_reserved(container):
        return ObjectAddress(account, bucket_of_parts(container) or container, upload_of(name)[0])
    return ObjectAddress(account, container, name)


def _derive(key: bytes, purpose: bytes, object_id: bytes) -> bytes:
    return hmac.digest(key, purpose + object_id, "sha256")
