"""Creates and reads tokens with the keys in the roster, and follows the rotation of keys."""

from __future__ import annotations

from identity.roster.bearer import Bearer, RefusedBearerError, bearer_of_claim
from identity.roster.entries import EntryKind, unpack_fields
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
