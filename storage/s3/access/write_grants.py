"""Remembers below which prefixes an access key may write, so that policies are not evaluated again.

The proof is that of the grants for native reads. But these grants need no expiry: each request
still looks up its key and its bucket, and a grant applies only while both records are unchanged.
"""

from __future__ import annotations

from typing import Final

from storage.auth.keys import AccessKey
from storage.model.container import ContainerRecord

ACTIONS: Final = frozenset(("s3:PutObject", "s3:DeleteObject"))
"""These do not depend on an object's own access control list."""
GRANTS_MAX: Final = 1024
PROOFS_MAX: Final = 16
"""A proof costs more than a decision, and for some policies none succeeds."""


class WriteGrant:
    """What is proven about one action of one key in one bucket.

    Attributes:
        prefixes: the action is allowed for all names that begin with one of these.
        decisions: how many requests the policies had to allow, because no prefix covered them.
    """

    def __init__(self, key: AccessKey, container: ContainerRecord) -> None:
        self.key = key
        self.container = container
        self.prefixes: tuple[str, ...] = ()
        self.decisions = 0

    @property
    def wants_proof(self) -> bool:
        """Whether to try a proof for the last of those requests. The first may be the only one."""
        return 1 < self.decisions <= 1 + PROOFS_MAX


class WriteGrants:
    """The grants of one authorizer."""

    def __init__(self) -> None:
        self._grants: dict[tuple[str, bytes, str, str], WriteGrant] = {}

    def find(
        self, key_id: str, key: AccessKey, container: ContainerRecord, action: str, scheme: str
    ) -> WriteGrant:
        """Return the grant for a request's records. A new one covers nothing."""
        selector = (key_id, container.id, action, scheme)
        grant = self._grants.get(selector)
        if grant is None or (grant.key, grant.container) != (key, container):
            if len(self._grants) >= GRANTS_MAX:
                self._grants.clear()
            grant = self._grants[selector] = WriteGrant(key, container)
        grant.key, grant.container = key, container  # identical objects are compared faster
        return grant
