"""The interface between the front doors and the sources of users."""

from __future__ import annotations

from typing import NamedTuple, Protocol

ACCOUNT_PREFIX = "AUTH_"
"""The prefix of all storage accounts' names."""


class Identity(NamedTuple):
    """A user with a valid token.

    Attributes:
        user: name, as "account:user".
        account: storage account of the user.
        groups: all names by which an access rule may include the user: the user's own name, the
            tenant, the groups, and the storage account if the user administers it.
        is_reseller_admin: may do anything in any account.
        is_reseller_reader: may read anything in any account.
        expires_s: when the token expires, in seconds since 1970.
        is_account_reader: may read everything in the account.
        own_groups: further names by which access rules of this account, but of no other, may
            include the user.
        domain: id of the account's domain, if there are domains.
    """

    user: str
    account: str
    groups: frozenset[str]
    is_reseller_admin: bool
    is_reseller_reader: bool
    expires_s: int
    is_account_reader: bool = False
    own_groups: frozenset[str] = frozenset()
    domain: str = ""


class Use(NamedTuple):
    """The request for which a token is used.

    Attributes:
        method: the HTTP method.
        service_token: the token of a service that acts for the user, if there is one.
    """

    method: str = ""
    path: str = ""
    service_token: str = ""


ANY_USE = Use()


class Grant(NamedTuple):
    """The result of a successful login.

    Attributes:
        token: must be sent with each request.
        identity: the user that the token stands for.
    """

    token: str
    identity: Identity


class Authenticator(Protocol):
    """Knows users and tokens.

    The methods are async because some implementations ask a service. If the answer is known
    locally, they return it without a checkpoint.

    Attributes:
        token_prefixes: the prefixes of its tokens; it ignores all other tokens.
        challenges: values for the WWW-Authenticate header of a 401, which say where to get tokens.
    """

    token_prefixes: tuple[str, ...]
    challenges: tuple[str, ...]

    async def authenticate(self, user: str, key: str) -> Grant | None:
        """Return a token for a user, or None if the user or the key is wrong.

        Args:
            user: name, as "account:user".
            key: the user's secret.
        """

    async def identify(self, token: str, use: Use = ANY_USE) -> Identity | None:
        """Return the user of a token, or None if it is not valid.

        Args:
            use: the request; some tokens are valid only for certain requests.
        """
