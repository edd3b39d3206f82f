"""Logging in: issues a token to a user who proves their identity.

First, one or more methods prove who the user is. Then the scope is determined. Last, the roster is
used to check that the user has a role there, as for every later use of the token.
"""

from __future__ import annotations

from base64 import urlsafe_b64encode
from collections.abc import Mapping, Sequence
from typing import Any, NamedTuple

from identity.errors import MoreMethodsError, UnknownCallerError, expected
from identity.rbac.roles import RECEIPT
from identity.roster.bearer import Bearer, RefusedBearerError, bearer_of_claim, find_user
from identity.service import trusts, users
from identity.service.authenticator import Authenticator
from identity.service.methods import METHODS, Proof
from identity.service.options import MFA_ENABLED, MFA_RULES
from identity.service.scopes import Scope, find_scope
from identity.service.transaction import Transaction
from identity.tokens.claim import Claim

AUDIT_ID_SIZE_BYTES = 16


class Issued(NamedTuple):
    """A new token.

    Attributes:
        token: the token, which clients send with each request.
        claim: its content.
        bearer: the user with the rights that it gives.
    """

    token: str
    claim: Claim
    bearer: Bearer


async def log_in(
    identity: Authenticator, auth: Mapping[str, Any], address: str, receipt: str = ""
) -> Issued:
    """Return a token for a user who proves their identity.

    Args:
        auth: the request's "auth", already validated.
        address: the client's IP address, by which failed attempts are throttled.
        receipt: the receipt of an earlier login that needed more methods, if any.

    Raises:
        MoreMethodsError: the user must use more methods.
        UnknownCallerError: the proof is wrong, or the user has no role in the scope.
        InvalidError: the request is incomplete or inconsistent.
    """
    credentials: Mapping[str, Any] = auth["identity"]
    names = list(dict.fromkeys(credentials["methods"]))
    for name in names:
        if name not in credentials:
            raise expected(f"{name}", "identity")
        if name not in METHODS:
            raise UnknownCallerError(
                f"there is no method {name!r}",
                "Attempted to authenticate with an unsupported method.",
            )
    proofs = [await METHODS[name](identity, credentials[name], address) for name in names]
    if len({proof.user_id for proof in proofs}) != 1:
        raise UnknownCallerError("the methods do not identify exactly one user")
    proof = _together(proofs)
    if receipt:
        proof = _with_receipt(identity, proof, receipt)
    scope = await identity.read(_admit, proof, auth.get("scope"))
    await identity.catch_up()
    issued = issue(identity, proof, scope)
    if scope.is_counted:
        await identity.write(trusts.record_use, scope.trust_id)
    return issued


def issue(identity: Authenticator, proof: Proof, scope: Scope) -> Issued:
    """Return a token for an authenticated user in a scope.

    Raises:
        UnknownCallerError: the user has no role there.
    """
    now_s = int(identity.now_s())
    audit_id = urlsafe_b64encode(identity.world.random.randbytes(AUDIT_ID_SIZE_BYTES))
    own = audit_id.rstrip(b"=").decode("ascii")
    with identity.roster.view() as view:
        user = find_user(view, proof.user_id)
    # Tokens have a resolution of one second. A new password invalidates all tokens of its own
    # second, but not those issued after the change.
    is_just_changed = user is not None and user.valid_from_s == now_s + 1
    claim = Claim(
        proof.user_id,
        proof.methods,
        scope.target,
        now_s + is_just_changed,
        min(now_s + identity.settings.token_lifetime_s, proof.expires_s or now_s * 2),
        (own, proof.chain) if proof.chain else (own,),
        scope.trust_id,
        proof.application_credential_id,
    )
    with identity.roster.view() as view:
        try:
            bearer = bearer_of_claim(view, claim, now_s)
        except RefusedBearerError as error:
            if not scope.is_default:
                raise UnknownCallerError(str(error)) from error
            bearer = None
    if bearer is None:  # the scope was only a default
        return issue(identity, proof, Scope(""))
    return Issued(identity.tokens.seal(claim), claim, bearer)


def issue_receipt(identity: Authenticator, error: MoreMethodsError) -> tuple[str, Claim]:
    """Return a receipt for the methods that a login has proven so far, and its content."""
    now_s = int(identity.now_s())
    expires_s = now_s + identity.settings.receipt_lifetime_s
    claim = Claim(error.user_id, error.methods, RECEIPT, now_s, expires_s, ())
    return identity.tokens.seal(claim), claim


def _with_receipt(identity: Authenticator, proof: Proof, receipt: str) -> Proof:
    """Add the methods that an earlier login of the same user has proven.

    Raises:
        UnknownCallerError: the receipt is invalid, or belongs to another user.
    """
    try:
        claim = identity.tokens.open(receipt)
    except RefusedBearerError as error:
        raise UnknownCallerError("the receipt was not issued by this cloud") from error
    with identity.roster.view() as view:
        user = find_user(view, claim.user_id)
    is_good = user is not None and user.valid_from_s <= claim.issued_s
    is_theirs = claim.target == RECEIPT and claim.user_id == proof.user_id
    if not (is_good and is_theirs and identity.now_s() < claim.expires_s):
        raise UnknownCallerError("the receipt has expired, or belongs to another user")
    return proof._replace(methods=tuple(dict.fromkeys((*claim.methods, *proof.methods))))


def _together(proofs: Sequence[Proof]) -> Proof:
    """Merge the results of several authentication methods for one user."""
    methods = dict.fromkeys(name for proof in proofs for name in proof.methods)
    ends = [proof.expires_s for proof in proofs if proof.expires_s]
    first = next((proof for proof in proofs if proof.chain or proof.project_id), proofs[0])
    return first._replace(methods=tuple(methods), expires_s=min(ends, default=0))


def _admit(tx: Transaction, proof: Proof, scope: object) -> Scope:
    """Enforce the user's multi-factor rules, and return the scope of the new token.

    Rules that contain only unknown methods are ignored, because they would lock users out.
    """
    options = users.find(tx, proof.user_id).options
    rules = [rule for rule in options.get(MFA_RULES) or () if METHODS.keys() & set(rule)]
    is_bound = options.get(MFA_ENABLED, True) and not proof.application_credential_id
    used = set(proof.methods)
    if is_bound and rules and not any(METHODS.keys() & set(rule) <= used for rule in rules):
        raise MoreMethodsError(proof.user_id, proof.methods, rules)
    return find_scope(tx, proof, scope)
