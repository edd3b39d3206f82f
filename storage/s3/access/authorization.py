"""The interface of authorization; `gate` implements it."""

from __future__ import annotations

from typing import TYPE_CHECKING, NamedTuple, Protocol

from storage.model.container import ContainerRecord
from storage.model.object import ObjectRecord

if TYPE_CHECKING:
    from storage.s3.request import Request


class Resource(NamedTuple):
    """The resource that a request acts on.

    Attributes:
        container: the bucket's container; None for the service, and for a bucket that does not
            exist.
        bucket: name, or empty.
        key: name of the object, or empty.
        version: the version of the object, if the request names one.
        prefix: the prefix of a listing, if it is not a parameter of the request.
        is_new: the request creates the object, so a stored one of this name does not count.
        record: the object, if the caller has read it already.
    """

    container: ContainerRecord | None = None
    bucket: str = ""
    key: str = ""
    version: bytes | None = None
    prefix: str | None = None
    is_new: bool = False
    record: ObjectRecord | None = None

    @property
    def arn(self) -> str:
        """Its ARN, which policies use."""
        if not self.bucket:
            return "arn:aws:s3:::*"
        return (
            f"arn:aws:s3:::{self.bucket}/{self.key}" if self.key else f"arn:aws:s3:::{self.bucket}"
        )

    @property
    def alias(self) -> Resource | None:
        """The object that an import's source may return instead: MinIO strips leading slashes."""
        if self.key.startswith("/") and self.container is not None and self.container.is_importing:
            return self._replace(key=self.key.lstrip("/"), record=None)
        return None

    @property
    def arns(self) -> list[str]:
        """Its ARN and that of its alias. A denial of either applies."""
        alias = self.alias
        return [self.arn] if alias is None else [self.arn, alias.arn]


class Authorizer(Protocol):
    """Decides whether a request may do something."""

    async def authorize(self, request: Request, action: str, resource: Resource) -> None:
        """Check that the request may perform the action.

        Args:
            request: the request.
            action: its name in policies, such as "s3:GetObject".
            resource: the resource to act on.

        Raises:
            S3Error: AccessDenied.
        """
