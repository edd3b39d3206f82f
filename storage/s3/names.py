"""Bucket names and their owners. Names are unique in the whole cluster.

An object in one of the cluster's own containers claims a name. The bucket's container has a mark in
its metadata, so most requests need not read the claim. A crash between any two steps is harmless: a
claim without a container is invalid and may be taken over, and a container without a mark is not a
bucket yet.
"""

from __future__ import annotations

import re
from ipaddress import AddressValueError, IPv4Address
from typing import Final, NamedTuple

from storage.auth.authenticator import Identity
from storage.model.container import BUCKET_OWNER, ContainerRecord
from storage.model.errors import (
    ContainerMissingError,
    ObjectMissingError,
    PreconditionFailedError,
    ReadOnlyError,
)
from storage.model.object import ObjectRecord
from storage.model.reserved import BUCKET_NAMES, SYSTEM_ACCOUNT
from storage.proxy.engine import Attributes, BytesBody, Engine
from storage.proxy.system_containers import ensure_container
from storage.s3.errors import S3Error

OWNER: Final = BUCKET_OWNER
"""Marks the container that owns its bucket name. The value is the owner's user name."""

FOREIGN_KNOWN_MAX: Final = 1024
_NAME: Final = re.compile(r"[a-z0-9][a-z0-9.-]{1,61}[a-z0-9]")
_NO_LABEL: Final = re.compile(r"\.[.-]|-\.")
"""Sequences that no host name contains. Bucket names must be valid host names."""

_ADDRESSABLE: Final = re.compile(r"[A-Za-z0-9._-]{1,255}")
_RESERVED_PREFIXES: Final = ("xn--", "sthree-", "amzn-s3-demo-")
_RESERVED_SUFFIXES: Final = ("-s3alias", "--ol-s3", ".mrap", "--x-s3", "--table-s3")


def is_bucket_name(name: str) -> bool:
    """Tell whether a new bucket may have this name ("Bucket naming rules" in the S3 User Guide)."""
    if not _NAME.fullmatch(name) or _NO_LABEL.search(name):
        return False
    if name.startswith(_RESERVED_PREFIXES) or name.endswith(_RESERVED_SUFFIXES):
        return False
    try:
        IPv4Address(name)
    except AddressValueError:
        return True
    return False


def is_addressable(name: str) -> bool:
    """Tell whether S3 clients can address a bucket of this name, by the oldest and widest rule."""
    return _ADDRESSABLE.fullmatch(name) is not None


def missing_bucket(name: str) -> S3Error:
    """Return the error for a bucket that does not exist."""
    code = "NoSuchBucket" if is_bucket_name(name) else "InvalidBucketName"
    return S3Error(code, BucketName=name)


def is_marked(container: ContainerRecord) -> bool:
    """Tell whether a container is known to own its bucket name."""
    held = container.metadata.get(OWNER)
    return held is not None and bool(held[0])


class Claim(NamedTuple):
    """The claim on a bucket name.

    Attributes:
        account: the storage account that has the name.
        owner: the name of the owning user.
        write_id: write id of the claim's object.
    """

    account: str
    owner: str
    write_id: bytes


class BucketNames:
    """Finds buckets, and claims and releases their names.

    Args:
        engine: the store's engine.
    """

    def __init__(self, engine: Engine) -> None:
        self._engine = engine
        self._foreign: dict[tuple[str, str], ContainerRecord] = {}  # by caller's account and name

    async def find(
        self, name: str, identity: Identity | None, *, for_object: bool = False
    ) -> ContainerRecord | None:
        """Return a bucket's container, or None if there is no such bucket.

        If the caller owns a container that was created through another API, the first request for
        it claims its name.

        Args:
            identity: the caller's identity, if known.
            for_object: whether the request is for objects; see `Engine.request_container`.
        """
        look = self._engine.request_container if for_object else self._engine.container
        asked = ("" if identity is None else identity.account, name)
        known = self._foreign.get(asked)
        if known is not None:
            # A name cannot change hands while the container that has its claim is unchanged.
            if await look(known.account, name) == known:
                return known
            self._foreign.pop(asked, None)
        own = None
        if identity is not None:
            own = await look(identity.account, name)
            if own is not None and is_marked(own):
                return own
        if not is_addressable(name):
            return None
        claim = await self._claim(name)
        if claim is not None:
            found = await look(claim.account, name)
            if found is not None:
                if not is_marked(found):
                    await self._adopt(name, claim.account, claim.owner)
                elif await self._claim(name) == claim:  # so it had the claim in this state
                    if len(self._foreign) >= FOREIGN_KNOWN_MAX:
                        self._foreign.clear()
                    self._foreign[asked] = found
                return found
        if own is None or identity is None:
            return None
        await self._adopt(name, identity.account, identity.user)
        return await self._engine.container(identity.account, name)

    async def _adopt(self, name: str, account: str, owner: str) -> None:
        """Take a name, unless another request takes it for the same account just now."""
        try:
            await self._engine.check_writable(account)
            await self.take(name, account, owner)
        except ReadOnlyError:
            return  # its own account can read it without a claim
        except S3Error:
            if await self.claim_of(name, account) is None:
                raise

    async def take(self, name: str, account: str, owner: str) -> None:
        """Claim a name for an existing container, and mark the container.

        The claim is written again even if the account already has it. So if another request is
        about to release or take over the old claim, it finds that the claim was replaced.

        Raises:
            S3Error: BucketAlreadyExists, another account has the name; OperationAborted, the claim
                changed meanwhile.
            ContainerMissingError: the container was deleted.
        """
        held = await self._claim(name)
        if held is not None and await self._is_others(held, name, account):
            raise S3Error("BucketAlreadyExists", BucketName=name)
        written = await self._write(name, account, owner, held)
        await self._engine.update_container(account, name, {OWNER: owner})
        current = await self._claim(name)
        if current is None or current.write_id != written:
            if current is None or current.account != account:
                await self._engine.update_container(account, name, {OWNER: ""})
            raise S3Error("OperationAborted", BucketName=name)

    async def _write(self, name: str, account: str, owner: str, held: Claim | None) -> bytes:
        """Write a claim that replaces the existing one; return its write id."""

        def is_unchanged(current: ObjectRecord | None, /) -> None:
            expected = None if held is None else held.write_id
            if (None if current is None else current.write_id) != expected:
                raise PreconditionFailedError("the name changed hands")

        container = await ensure_container(self._engine, SYSTEM_ACCOUNT, BUCKET_NAMES)
        attributes = Attributes("", {}, {"account": account, "owner": owner})
        try:
            record = await self._engine.put_object(
                container, name, attributes, BytesBody(), size_bytes=0, condition=is_unchanged
            )
        except PreconditionFailedError:
            raise S3Error("OperationAborted", BucketName=name) from None
        return record.write_id

    async def claim_of(self, name: str, account: str) -> Claim | None:
        """Return an account's claim on a name, or None."""
        held = await self._claim(name)
        return held if held is not None and held.account == account else None

    async def is_others(self, name: str, account: str) -> bool:
        """Tell whether another account's bucket has a name."""
        held = await self._claim(name)
        return held is not None and await self._is_others(held, name, account)

    async def _is_others(self, claim: Claim, name: str, account: str) -> bool:
        """Tell whether a claim prevents an account from using a name.

        A claim without a container is invalid: a crash left it behind, or the container was deleted
        through another API.
        """
        if claim.account == account:
            return False
        return await self._engine.container(claim.account, name) is not None

    async def release(self, name: str, claim: Claim) -> None:
        """Release a name, unless the claim was replaced meanwhile."""
        container = await self._engine.container(SYSTEM_ACCOUNT, BUCKET_NAMES)
        if container is None:
            return

        def is_same(current: ObjectRecord | None, /) -> None:
            if current is not None and current.write_id != claim.write_id:
                raise PreconditionFailedError("the name changed hands")

        try:
            await self._engine.delete_object(container, name, is_same)
        except (ObjectMissingError, PreconditionFailedError, ContainerMissingError):
            return  # the name was already released, or was claimed again

    async def _claim(self, name: str) -> Claim | None:
        record = (await self._engine.look_up(SYSTEM_ACCOUNT, BUCKET_NAMES, name)).record
        if record is None:
            return None
        return Claim(record.system["account"], record.system["owner"], record.write_id)
