"""Applies the operator's rate limits to S3; `storage.ratelimit` implements them for both APIs."""

from __future__ import annotations

from atoll.http.admission import RETRY_AFTER
from storage.ratelimit.limiter import RateExceededError
from storage.ratelimit.limits import AccountRefusedError, Kind, RateLimits
from storage.s3.access.authorization import Authorizer, Resource
from storage.s3.errors import S3Error
from storage.s3.operations import Level, Operation
from storage.s3.request import Request

_KINDS = {
    "CreateBucket": Kind.CONTAINER,
    "DeleteBucket": Kind.CONTAINER,
    "PostObject": Kind.OBJECT,
    "DeleteObjects": Kind.OBJECT,
    "ListObjects": Kind.LISTING,
    "ListObjectsV2": Kind.LISTING,
    "ListObjectVersions": Kind.LISTING,
    "ListMultipartUploads": Kind.LISTING,
}
_DELETIONS = frozenset(("s3:DeleteObject", "s3:DeleteObjectVersion"))


class RateLimitedAuthorizer:
    """Makes a request wait for its turn once it is authorized.

    So callers without permission cannot use up an account's budget. A request takes one turn,
    however many permissions it needs; DeleteObjects takes one for each object.
    """

    def __init__(self, authorizer: Authorizer, limits: RateLimits) -> None:
        self._authorizer = authorizer
        self._limits = limits

    async def authorize(self, request: Request, action: str, resource: Resource) -> None:
        """Check that the request may perform the action, and wait for its turn.

        Raises:
            S3Error: the authorizer's errors; SlowDown if the wait would be too long;
                AllAccessDisabled if the operator has blocked the account.
        """
        await self._authorizer.authorize(request, action, resource)
        container = resource.container
        owner = request.identity if container is None else container
        if owner is None or (request.has_taken_turn and action not in _DELETIONS):
            return
        request.has_taken_turn = True
        try:
            await self._limits.admit(_kind(request.operation), owner.account, container)
        except RateExceededError:
            raise S3Error("SlowDown", headers=(RETRY_AFTER,)) from None
        except AccountRefusedError:
            raise S3Error("AllAccessDisabled") from None


def _kind(operation: Operation) -> Kind:
    """Return the kind of an operation, as the limits distinguish them."""
    if operation.name in _KINDS:
        return _KINDS[operation.name]
    if operation.method in ("GET", "HEAD"):
        return Kind.OTHER_READ
    return Kind.OBJECT if operation.level is Level.OBJECT else Kind.OTHER_WRITE
