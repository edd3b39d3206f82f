"""Grants: short-lived decisions of the authorizer that a faster path may repeat.

A grant says that one credential may read the objects below one prefix of one bucket. It does not
authenticate: whoever serves a request under a grant still checks the request's signature and time.
See docs/design/native-reads.md.
"""

from __future__ import annotations

from dataclasses import dataclass, field
from typing import NamedTuple, Protocol

from storage.model.container import ContainerRecord


@dataclass(frozen=True, slots=True, eq=False)
class Grant:
    """Permission for GetObject and HeadObject. Grants are compared by identity.

    It covers only objects that exist, have no access control list, are not encrypted, and do
    not refer to other objects by name, because all others need further decisions. The caller may
    see all of such an object's headers. Paths that other APIs on the same port may answer are
    excluded too; see `storage.processes.front.RESERVED_SEGMENTS`.

    Attributes:
        credential: the access key and scope exactly as a Signature Version 4 names them, in a
            header or in a presigned URL. It is empty for requests without any signature.
        signing_key: the key that is derived from the secret for that scope.
        token: the session token that requests must carry. If it is empty, they must carry none.
        host: the value that the Host header must have.
        is_virtual_host: whether the host names the bucket. Otherwise the path begins with it.
        needs_tls: whether it covers only requests that arrive over TLS.
        container: the bucket's record, with its account, name, id and storage policy.
        is_versioned: whether responses have the header x-amz-version-id.
        prefix: what the decoded names of the objects begin with.
        may_read_versions: whether it also covers requests with the parameter versionId.
        user: the caller's name in the access log; empty for anonymous callers.
        tenant: the account whose share of the worker the requests use; see `atoll.fairness`.
        headers: what the bucket's configuration adds to every response, before Content-Length.
    """

    credential: bytes
    signing_key: bytes = field(repr=False)
    token: bytes = field(repr=False)
    host: bytes
    is_virtual_host: bool
    needs_tls: bool
    container: ContainerRecord
    is_versioned: bool
    prefix: str
    may_read_versions: bool
    user: str
    tenant: str
    headers: tuple[tuple[bytes, bytes], ...] = ()


class GrantUse(NamedTuple):
    """What has been served under a grant since it was installed."""

    requests: int
    sent_bytes: int


class GrantTable(Protocol):
    """The grants of whatever serves requests under them. No method waits."""

    def install(self, grant: Grant, expires_s: float) -> bool:
        """Add a grant, or extend one that is installed; return False if it cannot be served.

        Args:
            expires_s: a time of `Clock.monotonic_s`. A request is covered only if the clock is
                before that time at some moment after the request has arrived.
        """

    def remove(self, grant: Grant) -> None:
        """End a grant at once, if it is installed. Requests that have begun may finish."""

    def use_of(self, grant: Grant) -> GrantUse:
        """Return what has been served under an installed grant."""
