"""Creates the buckets of the setting `provision.buckets`."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final

import trio

from atoll.errors import RefusedError
from atoll.log import get_logger
from storage.auth.authenticator import Identity
from storage.model.errors import (
    OUTAGES,
    ContainerMissingError,
    ReadOnlyError,
    StoreError,
    UnavailableError,
)
from storage.s3.access.gate import POLICY
from storage.s3.access.granting import block_of
from storage.s3.access.publisher import Publisher
from storage.s3.buckets import Buckets
from storage.s3.errors import S3Error
from storage.s3.marks import REGION
from storage.s3.policy.anonymous import ACTIONS, anonymous_statements, policy_document
from storage.s3.services import Services

RETRY_PAUSE_S_MAX: Final = 1.0
_APPLIED: Final = "x-s3-provisioned-access"
"""In a bucket's metadata: the access last applied, so that a restart does not apply it again."""

log = get_logger(part="s3")


async def provide_buckets(services: Services, owner: Identity, buckets: Sequence[str]) -> None:
    """Create the missing buckets. It waits for a quorum until it is cancelled.

    On cancel: it can be repeated.

    Raises:
        RefusedError: a bucket cannot be created.
    """
    accesses: dict[str, str] = {}
    for bucket in buckets:
        name, _, access = bucket.partition(":")
        accesses[name] = access or accesses.get(name, "")
    for name, access in accesses.items():
        while True:
            try:
                await _provide(services, owner, name, access)
                break
            except ReadOnlyError:
                return  # a standby has the buckets of its primary
            except (S3Error, StoreError) as error:
                is_race = isinstance(error, S3Error) and error.code == "OperationAborted"
                if not (is_race or isinstance(error, (*OUTAGES, ContainerMissingError))):
                    raise RefusedError(f"cannot create the bucket {name}: {error}") from error
                log.warning("cannot create a bucket; will retry", bucket=name, reason=str(error))
            await trio.sleep(services.world.random.random() * RETRY_PAUSE_S_MAX)


async def _provide(services: Services, owner: Identity, name: str, access: str) -> None:
    await Buckets(services).add(owner, name, {REGION: services.settings.region})
    bucket = await services.engine.container(owner.account, name)
    if bucket is None:
        raise UnavailableError("another request deleted it")
    if access == bucket.values.get(_APPLIED, ""):
        return
    policy = await services.configurations.get(bucket, POLICY, bytes)
    if policy is not None and policy not in [_policy(name, one) for one in ACTIONS]:
        log.warning("the bucket has its own policy; its configured access is ignored", bucket=name)
        return
    publisher = Publisher(services.engine, services.configurations)
    if access not in ACTIONS:
        await publisher.delete_policy(bucket)
    elif block_of(bucket).policy:
        log.warning("Block Public Access is on; the bucket's access is unchanged", bucket=name)
        return
    else:
        await publisher.put_policy(bucket, _policy(name, access))
    await services.engine.update_container(
        owner.account, name, {_APPLIED: access}, bucket.is_same_generation
    )


def _policy(name: str, access: str) -> bytes:
    return policy_document(anonymous_statements(name, access))
