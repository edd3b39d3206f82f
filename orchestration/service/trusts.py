"""The rights with which a stack is worked on: those that its user had, for as long as they last.

Whoever creates or changes a stack leaves it a trust: from themselves to themselves, with the roles
of their token. The user sees it (`openstack trust list`) and can delete it, which stops the stack.
Who acts with delegated rights cannot hand them on; then the stack uses the same delegation, and
ends with it.
"""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import asdict, dataclass, replace
from typing import Any

from atoll.failures import ForbiddenError
from atoll.policy import Caller
from identity.errors import UnknownCallerError
from identity.facade import Identity, delegation_of
from identity.protocol import AccessKey, Delegation


@dataclass(frozen=True, slots=True, kw_only=True)
class Rights:
    """Rights in a project.

    Attributes:
        user_id: whose they are.
        project_id: where they hold.
        trust_id: the trust that gives them, if any.
        credential_id: the application credential that gives them, if any.
        is_own: whether the trust was made for the stack, and goes with it.
        is_withheld: whether the user has no administrator's rights where the request came in.
    """

    user_id: str
    project_id: str
    trust_id: str = ""
    credential_id: str = ""
    is_own: bool = False
    is_withheld: bool = False

    def stored(self) -> dict[str, Any]:
        """Return the rights as they are kept."""
        return asdict(self)

    @property
    def delegation(self) -> Delegation:
        """The rights as identity takes them."""
        return Delegation(self.user_id, self.project_id, self.trust_id, self.credential_id)


def read_rights(stored: Mapping[str, Any]) -> Rights:
    """Return rights that were kept."""
    return Rights(**stored)


def held_by(caller: Caller) -> Rights:
    """Return the rights of a caller, for as long as a request lasts.

    Raises:
        ForbiddenError: they are for nothing but the caller's own requests.
    """
    delegation = delegation_of(caller)
    if delegation is None:
        raise ForbiddenError("Rights that an OAuth consumer has cannot be used for stacks.")
    return Rights(
        user_id=delegation.user_id,
        project_id=caller.project_id,
        trust_id=delegation.trust_id,
        credential_id=delegation.application_credential_id,
        is_withheld=caller.is_withheld,
    )


async def hand_over(identity: Identity, caller: Caller) -> Rights:
    """Return the rights of a caller, for a stack; see above.

    Raises:
        ForbiddenError: the caller cannot hand them on.
    """
    held = held_by(caller)
    if held.trust_id or held.credential_id:
        return held
    trust_id = await identity.create_trust(held.delegation, caller.roles)
    return replace(held, trust_id=trust_id, is_own=True)


def token_of(identity: Identity, rights: Rights) -> str:
    """Return a new token with some rights.

    Raises:
        ForbiddenError: they are no more.
    """
    try:
        return identity.issue_token(rights.delegation)
    except UnknownCallerError as error:
        raise ForbiddenError(f"The stack's user has no rights any more: {error.reason}") from error


async def key_of(identity: Identity, rights: Rights) -> AccessKey:
    """Return an access key with some rights, which is made when it is first needed."""
    return await identity.access_key(rights.delegation)


async def give_back(identity: Identity, rights: Rights) -> None:
    """Delete a stack's own trust, and its access keys; it is no error if they are gone."""
    if rights.is_own:
        await identity.delete_trust(rights.user_id, rights.trust_id)
