"""Finds the account whose share a waiting request uses. It grants nothing: the APIs authenticate.

Credentials are verified, because otherwise anybody who has seen a key's id could use up its
account's share. Requests without valid ones, such as those with temporary URLs, have one share.
"""

from __future__ import annotations

from typing import Final

import trio

from atoll.fairness.shares import NO_TENANT
from atoll.http import Scope
from storage.auth.authenticator import Authenticator, Use
from storage.auth.keys import AccessKey
from storage.model.errors import StoreError
from storage.s3.access.authentication import TOKEN_SCHEME, find_key
from storage.s3.app import S3App
from storage.s3.errors import S3Error
from storage.s3.signing.request import SignedRequest
from storage.s3.signing.scheme import Claim, read_claim

KEYS_MAX: Final = 4096
LOOKUPS_MAX: Final = 32
"""A key's lookup may read from the store, and runs without a slot."""
LOOKUP_DEADLINE_S: Final = 2.0


class Tenants:
    """Identifies the senders of requests to both APIs."""

    def __init__(self, s3: S3App, tokens: Authenticator) -> None:
        self._s3 = s3
        self._tokens = tokens
        self._keys: dict[str, AccessKey] = {}
        self._lookups = 0

    async def identify(self, scope: Scope) -> str:
        """Return the account of a request's sender."""
        try:
            return await self._account(scope)
        except (S3Error, StoreError, trio.TooSlowError):  # the API reports what is wrong
            return NO_TENANT

    async def _account(self, scope: Scope) -> str:
        method = scope["method"]
        request = SignedRequest(method, scope["raw_path"], scope["query_string"], scope["headers"])
        headers = request.values
        token = headers.get(b"x-auth-token") or headers.get(b"x-storage-token")
        if headers.get(b"authorization", b"").startswith(TOKEN_SCHEME):
            token = headers[b"authorization"].removeprefix(TOKEN_SCHEME)
        if token:
            use = Use(method, scope["path"], "")
            identity = await self._tokens.identify(token.decode("latin-1"), use)
            return NO_TENANT if identity is None else identity.account
        claim = read_claim(request, allow_v2=self._s3.services.settings.signature_v2)
        key = None if claim is None else await self._key(claim)
        if claim is None or key is None:
            return NO_TENANT
        bucket = self._s3.addressing.bucket_of_host(headers.get(b"host", b""))
        request.host_bucket = bucket.encode("latin-1")
        try:
            claim.check_signature(request, key.secret)
        except S3Error:
            self._keys.pop(claim.access_key, None)  # its secret may have changed
            raise
        return key.identity.account

    async def _key(self, claim: Claim) -> AccessKey | None:
        key, services = self._keys.get(claim.access_key), self._s3.services
        if key is not None or self._lookups >= LOOKUPS_MAX:
            return key
        self._lookups += 1
        try:
            with trio.fail_after(LOOKUP_DEADLINE_S):
                key = await find_key(
                    services.keys, services.sessions, claim.access_key, claim.token
                )
        finally:
            self._lookups -= 1
        if len(self._keys) >= KEYS_MAX:
            self._keys.clear()
        self._keys[claim.access_key] = key
        return key
