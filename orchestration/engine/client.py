"""The client with which the engine calls other services on behalf of a stack's user."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any, Final
from urllib.parse import quote

import trio

from atoll.aws.internal import AwsError, call_action
from atoll.aws.signer import Credentials
from atoll.client.internal import InternalClient, ServiceError
from atoll.web.operations import Operations, Reply
from identity.facade import GRANT_SESSION_S, Identity
from identity.facade.rights import credentials_of
from identity.protocol import AccessKey
from orchestration.resources.aws.references import PREFIX, find_ec2_id
from orchestration.resources.references import find_id
from orchestration.resources.resource_type import RefusedError
from orchestration.service.trusts import SERVICE_PRINCIPAL, DelegatedAccess, key_of, token_of

TOKEN_LIFE_S: Final = 300.0
"""How long a token is reused. Issuing one is cheap, and picks up revoked roles."""


class ServiceClient:
    """Calls the cloud's services with one user's delegated rights."""

    def __init__(
        self,
        identity: Identity,
        operations: Operations,
        rights: DelegatedAccess,
        token: str = "",
        region: str = "",
    ) -> None:
        """Use `token` until it is due for renewal; without one, issue a token on first use.

        Args:
            region: the name by which requests to AWS's APIs call the region, if it is an alias.
        """
        self.region = region
        self.identity = identity
        self.rights = rights
        self._operations = operations
        self._key: AccessKey | None = None
        self._key_lock = trio.Lock()
        self._token = token
        self._until_s = identity.now_s() + TOKEN_LIFE_S if token else 0.0

    def token(self) -> str:
        """Return a valid token.

        Raises:
            ForbiddenError: the user has lost the roles or deleted the trust.
        """
        now_s = self.identity.now_s()
        if now_s >= self._until_s:
            self._token = token_of(self.identity, self.rights)
            self._until_s = now_s + TOKEN_LIFE_S
        return self._token

    def forget_token(self) -> None:
        """Prepare one retry after a 401: the token may have been revoked, or its key replaced."""
        self._until_s = 0.0

    async def key(self) -> AccessKey:
        """Return the access key for signing S3 and IAM requests; it is created on first use."""
        async with self._key_lock:
            self._key = self._key or await key_of(self.identity, self.rights)
            return self._key

    async def credentials(self) -> Credentials:
        """Return an access key for AWS's APIs, or a session if the rights are IAM's."""
        if self.rights.grant:
            return await credentials_of(self.identity, self.rights, SERVICE_PRINCIPAL)
        key = await self.key()
        return Credentials(key.access, key.secret)

    async def session(self) -> Credentials:
        """Return a session whatever the rights are, so that buckets' policies see aws:CalledVia."""
        iam = await self.identity.iam()
        grant = self.rights.grant or await iam.grant_of_key((await self.key()).access)
        return iam.credentials(grant, GRANT_SESSION_S, SERVICE_PRINCIPAL)

    async def aws(self, service: str, action: str, /, **params: Any) -> dict[str, Any]:
        """Call an action of EC2 or SSM; see `atoll.aws.internal.call_action`.

        Raises:
            RefusedError: the service refused. Its cause is an `AwsError`, which has the code.
        """
        credentials, now_s = await self.credentials(), self.identity.now_s()
        try:
            return await call_action(
                self._operations, credentials, now_s, service, action, params, self.region
            )
        except AwsError as error:
            raise RefusedError(error.status, f"{error.code}: {error}") from error

    async def _internal_client(self, service: str) -> InternalClient:
        if self.rights.grant and service == "orchestration":  # CloudFormation applied the policies
            caller = await self.identity.caller_of_grant(self.rights.grant, service)
            return InternalClient(self._operations.acting_as(caller), "", False)
        return InternalClient(self._operations, self.token(), not self.rights.is_withheld)

    async def request(
        self,
        service: str,
        method: str,
        path: str,
        body: object = None,
        headers: Mapping[str, str] | None = None,
    ) -> Any:
        """Send a request to a service, and return the JSON body of its response."""
        path = quote(path, safe=_SAFE)

        async def send() -> Reply:
            client = await self._internal_client(service)
            return await client.request(service, method, path, body=body, headers=headers)

        try:
            try:
                return (await send()).json
            except ServiceError as error:
                if error.status != 401:
                    raise
            self.forget_token()
            return (await send()).json
        except ServiceError as error:
            message = (
                " ".join(str(error).split())
                or f"The {service} service returned status {error.status}."
            )
            raise RefusedError(error.status, message) from error

    async def find_id(self, collection: str, named: str) -> str:
        """Resolve a name or id to an id; see `references.find_id`."""
        if collection.startswith(PREFIX):
            return await find_ec2_id(self.aws, self.find_id, collection.removeprefix(PREFIX), named)
        return await find_id(self.request, self.rights.project_id, collection, named)


_SAFE: Final = "/?&=%:@!$'()*+,;~#[]"
"""Paths arrive percent-encoded, so only characters that are invalid in a URL are encoded."""
