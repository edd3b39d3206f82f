"""The rights with which a stack is worked on: those that its user had, for as long as they last.

Whoever creates or changes a stack leaves it a trust: from themselves to themselves, with the roles
of their token. The user sees it (`openstack trust list`) and can delete it, which stops the stack.
Who acts with delegated rights cannot hand them on; then the stack uses the same delegation, and
ends with it.
"""

from __future__ import annotations

from collections.abc import Mapping
from contextlib import suppress
from dataclasses import asdict, dataclass, replace
from typing import Any

from atoll.failures import ForbiddenError, NotFoundError
from atoll.policy import Caller
from identity.errors import UnknownCallerError
from identity.facade import Identity
from identity.rbac.roles import PROJECT
from identity.service import access_keys, trusts
from identity.service.access_keys import Key
from identity.service.login import issue
from identity.service.methods import Proof
from identity.service.scopes import Scope
from identity.service.transaction import Transaction
from identity.tokens.claim import Claim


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


def read_rights(stored: Mapping[str, Any]) -> Rights:
    """Return rights that were kept."""
    return Rights(**stored)


def held_by(caller: Caller) -> Rights:
    """Return the rights of a caller, for as long as a request lasts.

    Raises:
        ForbiddenError: they are for nothing but the caller's own requests.
    """
    claim = caller.facts["claim"]
    if not isinstance(claim, Claim) or claim.access_token_id:
        raise ForbiddenError("Rights that an OAuth consumer has cannot be used for stacks.")
    return Rights(
        user_id=claim.user_id,
        project_id=caller.project_id,
        trust_id=claim.trust_id,
        credential_id=claim.application_credential_id,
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
    ref = {
        "trustor_user_id": held.user_id,
        "trustee_user_id": held.user_id,
        "project_id": caller.project_id,
        "impersonation": True,
        "roles": [{"name": name} for name in sorted(caller.roles)],
    }
    trust = await identity.write(trusts.create, ref, "")
    return replace(held, trust_id=trust["id"], is_own=True)


def token_of(identity: Identity, rights: Rights) -> str:
    """Return a new token with some rights.

    Raises:
        ForbiddenError: they are no more.
    """
    proof = Proof(rights.user_id, ("token",), application_credential_id=rights.credential_id)
    scope = Scope(PROJECT + rights.project_id, rights.trust_id)
    try:
        return issue(identity, proof, scope).token
    except UnknownCallerError as error:
        raise ForbiddenError(f"The stack's user has no rights any more: {error.reason}") from error


async def key_of(identity: Identity, rights: Rights) -> Key:
    """Return an access key with some rights, which is made when it is first needed."""
    delegation = rights.trust_id or rights.credential_id

    def run(transaction: Transaction) -> Key:
        for key in access_keys.keys_of(transaction, rights.user_id):
            if (key.delegation_id, key.project_id) == (delegation, rights.project_id):
                return key
        return access_keys.create_key(transaction, rights.user_id, rights.project_id, delegation)

    key = await identity.write(run)
    await identity.publish()  # somebody else may have made it just now
    return key


async def give_back(identity: Identity, rights: Rights) -> None:
    """Delete a stack's own trust, and its access keys; it is no error if they are gone."""
    if not rights.is_own:
        return

    def run(transaction: Transaction) -> None:
        for key in access_keys.keys_of(transaction, rights.user_id):
            if key.delegation_id == rights.trust_id:
                access_keys.remove(transaction, access_keys.credential_id(key.access))
        with suppress(NotFoundError):
            trusts.delete(transaction, rights.trust_id)

    await identity.write(run)
