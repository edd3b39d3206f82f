"""Determines who signed a request, and which checks of the body the signature requires."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final

from atoll.aws.sigv4 import header_names
from atoll.world import Clock, wall_s
from storage.auth.keys import AccessKey, Keys, Sessions, TokenExpiredError, TokenKeys
from storage.s3.access.acl_request import ACL_HEADERS
from storage.s3.body import UNSIGNED, BodyTerms
from storage.s3.errors import S3Error
from storage.s3.request import Request
from storage.s3.settings import S3Settings
from storage.s3.signing.payload import Payload, read_payload
from storage.s3.signing.request import SignedRequest
from storage.s3.signing.scheme import Claim, read_claim
from storage.s3.signing.v4 import ClaimV4

_CONTENT_SHA256: Final = b"x-amz-content-sha256"
TOKEN_SCHEME: Final = b"Keystone "
_READS: Final = frozenset(("GET", "HEAD"))


class Authentication:
    """Authenticates callers.

    Args:
        keys: finds access keys.
        sessions: finds the keys of sessions, whose requests carry tokens.
        settings: the region, and the accepted kinds of signatures.
        clock: provides physical time.
        tokens: know the tokens that are accepted in the place of a signature.
    """

    def __init__(
        self,
        keys: Keys,
        sessions: Sessions,
        settings: S3Settings,
        clock: Clock,
        tokens: Sequence[TokenKeys] = (),
    ) -> None:
        self._tokens = tokens
        self._keys = keys
        self._sessions = sessions
        self._allow_v2 = settings.signature_v2
        self._region = settings.aws_region.required
        self._is_like_minio = settings.minio_compatibility
        self._clock = clock

    async def identify(self, request: Request) -> None:
        """Check a request's signature, and set the request's identity, access key and body terms.

        Raises:
            S3Error: the signature is malformed, wrong, expired, or made with an unknown key. A
                request without a signature is anonymous.
        """
        await self.verify(request, self.claim_of(request))

    def claim_of(self, request: Request) -> Claim | None:
        """Return the unverified claim of a request's signature; None if it has no signature."""
        if request.headers.get(b"authorization", b"").startswith(TOKEN_SCHEME):
            return None
        return read_claim(request.signed, allow_v2=self._allow_v2)

    async def verify(self, request: Request, claim: Claim | None) -> None:
        """Do the rest of `identify` after `claim_of`."""
        signed = request.signed
        if claim is None:
            authorization = request.headers.get(b"authorization", b"")
            if authorization.startswith(TOKEN_SCHEME):
                await self._by_token(request, authorization[len(TOKEN_SCHEME) :].decode("latin-1"))
            else:
                request.body_terms = body_terms(signed, None)
            return
        found = await find_key(self._keys, self._sessions, claim.access_key, claim.token)
        if self._is_like_minio and isinstance(claim, ClaimV4) and claim.is_presigned:
            _adjust_presigned_headers(signed, claim)
        claim.check_terms(signed, int(wall_s(self._clock)), self._region)
        claim.check_signature(signed, found.secret)
        hoisted = claim.hoisted()
        if hoisted:
            request.headers = {**hoisted, **request.headers}
        request.access_key, request.claim = found, claim
        request.identity = found.identity
        request.scope["atoll"]["user"] = found.identity.user
        request.body_terms = body_terms(signed, claim, found.secret)

    async def _by_token(self, request: Request, token: str) -> None:
        key = await find_token_key(self._tokens, token)
        request.access_key, request.identity = key, key.identity
        request.scope["atoll"]["user"] = key.identity.user
        request.body_terms = body_terms(request.signed, None)


def _adjust_presigned_headers(signed: SignedRequest, claim: ClaimV4) -> None:
    """Accept what MinIO does: signed headers that are only in the query, and an unsigned ACL.

    The ACL is dropped, because whoever holds the URL must not decide who may read the object.
    """
    names = header_names(claim.signed_headers)
    for name in ACL_HEADERS.difference(names):
        signed.values.pop(name, None)
    for name, value in claim.hoisted().items():
        if name in names:
            signed.values.setdefault(name, value)


async def find_token_key(sources: Sequence[TokenKeys], token: str) -> AccessKey:
    """Return a key with a token's rights; raises S3Error if the token is not valid."""
    for source in sources:
        key = await source.key_of(token)
        if key is not None:
            return key
    raise S3Error("InvalidToken")


async def find_key(keys: Keys, sessions: Sessions, access_key: str, token: str) -> AccessKey:
    """Return the key that a request claims to be signed with.

    Args:
        keys: finds the keys of users.
        sessions: finds the keys of sessions.
        access_key: the id of the key.
        token: the session's token, empty without a session.

    Raises:
        S3Error: InvalidAccessKeyId, InvalidToken, ExpiredToken.
    """
    if not token:
        found = await keys.find(access_key)
        if found is None:
            raise S3Error("InvalidAccessKeyId", AWSAccessKeyId=access_key)
        return found
    try:
        found = await sessions.open(access_key, token)
    except TokenExpiredError:
        raise S3Error("ExpiredToken") from None
    if found is None:
        raise S3Error("InvalidToken")
    return found


def body_terms(signed: SignedRequest, claim: Claim | None, secret: str = "") -> BodyTerms:
    """Return a body's encoding and the hash that x-amz-content-sha256 requires.

    A version 4 signature in the header Authorization covers x-amz-content-sha256. Other requests
    may contain the header, too. For writes it is then checked; for reads it is ignored.

    Args:
        signed: the request.
        claim: the claim of its signature; None if it is anonymous.
        secret: the secret that it is signed with.

    Raises:
        S3Error: InvalidArgument, the value is invalid; InvalidRequest, it says that chunks are
            signed, but the request has no version 4 signature.
    """
    v4 = claim if isinstance(claim, ClaimV4) else None
    if v4 is not None and not v4.is_presigned:
        value = v4.content_sha256
    elif signed.method in _READS:
        return UNSIGNED
    else:
        value = signed.values.get(_CONTENT_SHA256) or (v4.content_sha256 if v4 else b"")
    payload = read_payload(value) if value else Payload.UNSIGNED
    if payload is Payload.HASHED:
        return BodyTerms(payload, value)
    if not payload.has_signed_chunks:
        return BodyTerms(payload)
    if v4 is None:
        text = "Signed chunks need a request that is signed with AWS4-HMAC-SHA256."
        raise S3Error("InvalidRequest", text)
    return BodyTerms(payload, seed=v4.seed(secret))
