"""Passes requests for EC2, CloudFormation and the other AWS services to the control process."""

from __future__ import annotations

from pathlib import Path
from typing import Final

from atoll.aws.routing import RELAY_HEADER, refuse_service, send_error, signed_service, vouch_for
from atoll.config import Config, ServerSettings
from atoll.control.addresses import address_of_services
from atoll.control.location import has_home, settle
from atoll.crypto.certificates import trust_in
from atoll.crypto.cluster_secret import Secret, versions_of
from atoll.http import App, Receive, Scope, Send
from atoll.http.admission import SHED
from atoll.http.body import read_body
from atoll.http.client import HttpAnswer, HttpClient, HttpFailedError
from atoll.log import get_logger
from atoll.world import World

BODY_BYTES_MAX: Final = 2**20
RESPONSE_BYTES_MAX: Final = 64 * 2**20
TIMEOUT_S: Final = 300.0
"""Longer than the deadline of any action, so that the service reports a timeout itself."""
_OF_STORE: Final = frozenset(("", "iam", "sts", "s3"))
_OF_CONNECTION: Final = frozenset(
    ("connection", "date", "expect", "host", "keep-alive", "transfer-encoding")
)

log = get_logger(part="relay")


class Relay:
    """The ASGI application for AWS's Query and JSON protocols.

    Args:
        iam: serves IAM and STS, and refuses requests without a signature.
        secret: the cluster's secret.
        data: the node's folder, which notes where services that have moved now run.
    """

    def __init__(
        self, iam: App, config: Config, secret: Secret, world: World, data: Path | None = None
    ) -> None:
        self._iam = iam
        self._config = config
        self._data = data if has_home(config) else None
        self._url = address_of_services(config)
        self._certificate = config[ServerSettings].tls_certificate
        self._secret = secret
        self._world = world

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        """Serve one request. On cancel: it is unknown whether the service acted."""
        service = signed_service(scope)
        if service in _OF_STORE:
            await self._iam(scope, receive, send)
        elif not self._url:
            await refuse_service(scope, send, service)
        elif SHED in scope:
            await send_error(
                scope, send, 503, "ServiceUnavailable", "Please reduce your request rate."
            )
        elif (body := await read_body(receive, BODY_BYTES_MAX)) is None:
            message = f"The request must not be longer than {BODY_BYTES_MAX} bytes."
            await send_error(scope, send, 413, "RequestEntityTooLarge", message)
        else:
            try:
                await _send_response(send, await self._forward(scope, body))
            except HttpFailedError as error:
                log.warning("the services do not respond", service=service, reason=str(error))
                message = f"The service {service} does not respond; try again."
                await send_error(scope, send, 503, "ServiceUnavailable", message)

    async def _forward(self, scope: Scope, body: bytes) -> HttpAnswer:
        headers = [(name.decode(), value.decode("latin-1")) for name, value in scope["headers"]]
        dropped = _OF_CONNECTION | {"content-length", RELAY_HEADER.decode()}
        passed = [
            (name, value)
            for name, value in headers
            # Control trusts these headers from this machine, but they are the client's.
            if name not in dropped and not name.startswith("x-forwarded-")
        ]
        voucher = vouch_for(scope, versions_of(self._secret).current)
        passed.append((RELAY_HEADER.decode(), voucher.decode()))
        query = scope["query_string"].decode("latin-1")
        if self._data is not None:
            self._url = address_of_services(settle(self._config, self._world.disk, self._data))
        # A new connection each time: on a stale one, a change could neither fail nor be repeated.
        client = HttpClient(
            self._world,
            self._url,
            TIMEOUT_S,
            trust_in(self._certificate),
            answer_size_bytes_max=RESPONSE_BYTES_MAX,
        )
        client.host = dict(headers).get("host", client.host)  # the signature covers it
        try:
            return await client.request(
                scope["method"], f"/?{query}" if query else "/", passed, body
            )
        finally:
            await client.aclose()


async def _send_response(send: Send, response: HttpAnswer) -> None:
    headers = [
        (name.encode("latin-1"), value.encode("latin-1"))
        for name, value in response.headers.items()
        if name not in _OF_CONNECTION
    ]
    await send({"type": "http.response.start", "status": response.status, "headers": headers})
    await send({"type": "http.response.body", "body": response.body})
