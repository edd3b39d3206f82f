"""The ids and names by which clients see the owners of buckets and objects."""

from __future__ import annotations

from functools import lru_cache
from hashlib import sha256

from atoll.aws.xml import Fragment, element
from storage.auth.authenticator import ACCOUNT_PREFIX
from storage.model.container import ContainerRecord
from storage.s3.errors import S3Error
from storage.s3.policy.accounts import AccountText, account_text, spellings

ACCOUNTS_KNOWN_MAX = 4096


@lru_cache(maxsize=ACCOUNTS_KNOWN_MAX)
def canonical_id(account: str) -> str:
    """Return a storage account's canonical user id: 64 hexadecimal digits."""
    return sha256(account.encode()).hexdigest()


def display_name(account: str) -> str:
    """Return a storage account's name without its prefix."""
    return account.removeprefix(ACCOUNT_PREFIX)


def id_of(account: str) -> AccountText:
    """Return a storage account's id, as used in policies and ARNs."""
    return account_text(display_name(account))


@lru_cache(maxsize=ACCOUNTS_KNOWN_MAX)
def owner_content(account: str) -> Fragment:
    """Return the content of an XML element that names an owner or initiator."""
    name = display_name(account)
    return Fragment(element("ID", canonical_id(account)) + element("DisplayName", name))


def check_owner(container: ContainerRecord, expected: bytes | None) -> None:
    """Refuse a bucket whose owner is not the one that the client expects, if it expects one.

    Raises:
        S3Error: AccessDenied.
    """
    if expected is not None and expected.decode("latin-1") not in spellings(
        id_of(container.account)
    ):
        raise S3Error("AccessDenied")
