"""What the store knows about standby sites; see docs/design/sites.md."""

from __future__ import annotations

from collections.abc import Sequence
from contextvars import ContextVar
from typing import Final, NamedTuple

from storage.model.container import ContainerRecord
from storage.model.errors import ReadOnlyError
from storage.model.reserved import ACCESS_KEYS, DIRECTORIES, IAM_KEYS, SYSTEM_ACCOUNT, is_reserved

KEY_CONTAINERS: Final = (DIRECTORIES, IAM_KEYS, ACCESS_KEYS)
"""The system's containers that a standby follows, sorted."""

is_following: ContextVar[bool] = ContextVar("is_following", default=False)
"""Whether this task copies from the primary site, and so may write where clients may not."""


class Subject(NamedTuple):
    """An account, a container, or a version of an object."""

    account: str
    container: str = ""
    name: str = ""
    version: bytes = b""

    @property
    def path(self) -> str:
        """Its name in messages."""
        return "/".join(filter(None, (self.account.lstrip("\0"), self.container, self.name)))


def is_selected(accounts: Sequence[str], account: str) -> bool:
    """Return whether an account is among the chosen ones; none stands for all."""
    return account in accounts if accounts else not is_reserved(account)


def is_followed(accounts: Sequence[str], subject: Subject) -> bool:
    """Return whether a standby needs a change. Hidden containers follow from their buckets."""
    if subject.account == SYSTEM_ACCOUNT:
        return subject.container in KEY_CONTAINERS and bool(subject.name)
    return is_selected(accounts, subject.account) and not is_reserved(subject.container)


def require_writable(container: ContainerRecord) -> None:
    """Raise ReadOnlyError if clients write a container at another site."""
    if container.is_read_only and not is_following.get():
        raise ReadOnlyError
