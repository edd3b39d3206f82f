"""Creates and reads tokens with the keys in the roster, and follows the rotation of keys."""

from __future__ import annotations

from atoll.crypto.cluster_secret import Versions
from identity.roster.bearer import Bearer, RefusedBearerError, bearer_of_claim
from identity.roster.entries import EntryKind, entry_key, unpack_fields
from identity.roster.file import RosterFile, RosterView
from identity.tokens.claim import Claim
from identity.tokens.encryption import TokenSealer


class Tokens:
    """Creates and validates the cloud's tokens, with the keys in a roster."""

    def __init__(self, roster: RosterFile) -> None:
        self.roster = roster

    def seal(self, claim: Claim) -> str:
        """Return a token with a claim.

        Raises:
            RefusedBearerError: there are no keys yet.
        """
        with self.roster.view() as view:
            return _sealer(view).seal(claim)

    def open(self, token: str) -> Claim:
        """Return the claim of a token, whether or not it is still valid.

        Raises:
            RefusedBearerError: none of our keys made the token.
        """
        with self.roster.view() as view:
            return _open(view, token)

    def identify(self, token: str, now_s: float) -> tuple[Claim, Bearer]:
        """Return a token's claim and its bearer.

        Raises:
            RefusedBearerError: it is not valid, or no longer.
        """
        with self.roster.view() as view:
            claim = _open(view, token)
            return claim, bearer_of_claim(view, claim, now_s)

    def has_retired_keys(self, versions: Versions) -> bool:
        """Return whether the keys are older than the last rotation of the cluster's secret."""
        with self.roster.view() as view:
            if not versions.retired or view.find(EntryKind.TOKEN_KEYS, _read_keys) is None:
                return False
            return view.get(entry_key(EntryKind.REVOCATION, retirement_id(versions))) is None


def retirement_id(versions: Versions) -> str:
    """Return the id of the revocation which records that the keys were replaced."""
    return f"cluster secret {len(versions.retired)}"


def _open(view: RosterView, token: str) -> Claim:
    claim = _sealer(view).open(token)
    if claim is None:
        raise RefusedBearerError("the token was not encrypted with a current key")
    return claim


def _sealer(view: RosterView) -> TokenSealer:
    sealer = view.find(EntryKind.TOKEN_KEYS, _read_keys)
    if sealer is None:
        raise RefusedBearerError("there are no keys for tokens yet")
    return sealer


def _read_keys(data: bytes) -> TokenSealer:
    return TokenSealer([str(key) for key in unpack_fields(data)])
