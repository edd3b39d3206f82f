"""The shared port: sends each request to the front door that its path and host belong to.

These belong to Swift: `/v1/…`, `/v1.0/…`, `/auth/v1.0`, `/info` and `/healthcheck`, unless the
request has an S3 signature or the host name names a bucket; also the few other paths and hosts that
Swift claims. `/-/…` belongs to the operator; no bucket can have that name. A form or AWS's JSON
posted to `/`, or an action in its query, belongs to AWS's other services, unless the host name
names a bucket. A browser that asks for `/` is sent to the dashboard. `/v20180820/…` with an
account's id in its header belongs to S3 Control, and some paths below `/minio/` to MinIO's APIs.
Everything else belongs to S3.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Final

from atoll.browsers import is_visit, send_redirect
from atoll.http import App, Receive, Scope, Send
from atoll.metrics.access import ScrapeAccess
from atoll.ticking import note_activity
from storage.minio.paths import HEALTH_PATHS, LIVE_PATH, METRICS_PAGES
from storage.minio.paths import PREFIX as MINIO_PREFIX
from storage.model.timestamp import HybridClock
from storage.s3.control import ACCOUNT_HEADER
from storage.s3.control import PREFIX as CONTROL_PREFIX
from storage.swift.operator.view import ENDPOINTS_PATH, RECON_PATH
from storage.swift.web.crossdomain import PATH as CROSS_DOMAIN

METRICS_PATH: Final = b"/-/metrics"
HEALTH_PATH: Final = b"/healthcheck"
_MONITORING_PATHS: Final = HEALTH_PATHS | {HEALTH_PATH, METRICS_PATH, *METRICS_PAGES}
_WITHOUT_CLOCK: Final = (b"", METRICS_PATH, LIVE_PATH)
"""Served even if the clock is off, which a restart would not correct."""
_NOT_READY: Final = b"This node cannot reach enough devices. Ask another one.\n"
VOLUMES_PREFIX: Final = b"/-/volumes/"
SITE_PREFIX: Final = b"/-/site/"
_PREFIXES: Final = (
    SITE_PREFIX,
    b"/v1/",
    b"/v1.0/",
    b"/auth/v1.0/",
    VOLUMES_PREFIX,
    CONTROL_PREFIX,
    MINIO_PREFIX,
)
"""All but S3's, in one tuple, so that S3's requests are tested once."""
_SWIFT_PATHS: Final = frozenset((b"/v1", b"/v1.0", b"/auth/v1.0", b"/info", HEALTH_PATH))
RESERVED_SEGMENTS: Final = frozenset(
    path.split(b"/")[1]
    for path in (*_PREFIXES, *_SWIFT_PATHS, METRICS_PATH, CROSS_DOMAIN, ENDPOINTS_PATH, RECON_PATH)
)
"""A path with any other first segment is S3's, unless its host or headers say otherwise."""
_S3_SCHEMES: Final = (b"AWS ", b"AWS4-")
_ACTION_TYPES: Final = (b"application/x-www-form-urlencoded", b"application/x-amz-json-")
_S3_PARAMETERS: Final = (b"X-Amz-Signature=", b"AWSAccessKeyId=")


def is_monitoring(scope: Scope) -> bool:
    """Tell whether a request is a health check or a scrape, which are answered under any load."""
    return scope["raw_path"] in _MONITORING_PATHS and scope["method"] in ("GET", "HEAD")


class Front:
    """An ASGI application over the front doors.

    Args:
        swift: the Swift front door.
        s3: the S3 front door.
        bucket_of_host: returns the bucket that a Host header names; empty for none.
        exposition: returns the metrics as text.
        swift_claims: tells whether Swift claims a request for any other path.
        iam: IAM, STS and the other services whose requests name an action, if enabled.
        clock: the clock of the node; while it is off, all clients are refused.
        scrape_access: who may read the metrics; by default, only this machine.
        dashboard_url: where browsers are sent; empty if there is no dashboard.
        s3_control: S3 Control, if enabled.
        minio: MinIO's APIs, if enabled; it passes other requests on to S3.
        volumes: the remote API of standalone volumes.
        site: serves a standby site.
        is_ready: tells whether the node can serve most requests; if not, `/healthcheck` fails.
    """

    def __init__(
        self,
        swift: App,
        s3: App,
        bucket_of_host: Callable[[bytes], str],
        exposition: Callable[[], bytes],
        swift_claims: Callable[[Scope], bool] = lambda _scope: False,
        iam: App | None = None,
        clock: HybridClock | None = None,
        scrape_access: ScrapeAccess | None = None,
        dashboard_url: str = "",
        s3_control: App | None = None,
        minio: App | None = None,
        volumes: App | None = None,
        site: App | None = None,
        is_ready: Callable[[], bool] = lambda: True,
    ) -> None:
        self._is_ready = is_ready
        self._swift = swift
        self._volumes = s3 if volumes is None else volumes
        self._site = s3 if site is None else site
        self._s3 = s3
        self._bucket_of_host = bucket_of_host
        self._exposition = exposition
        self._swift_claims = swift_claims
        self._iam = iam
        self._s3_control = s3 if s3_control is None else s3_control
        self._minio = s3 if minio is None else minio
        self._clock = clock
        self._dashboard_url = dashboard_url
        self._scrape_access = ScrapeAccess() if scrape_access is None else scrape_access

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        """Answer one request."""
        path = scope["raw_path"] if scope["type"] == "http" else b""
        if path not in _MONITORING_PATHS:
            note_activity()
        if self._clock is not None and self._clock.drift_ms and path not in _WITHOUT_CLOCK:
            await self._send(send, 503, b"This node's clock is off. Ask another one.\n")
        elif path == HEALTH_PATH and self._fails_health_check(scope):
            await self._send(send, 503, _NOT_READY)
        elif path.startswith(_PREFIXES) or path in _SWIFT_PATHS:
            if path.startswith(CONTROL_PREFIX) and ACCOUNT_HEADER in dict(scope["headers"]):
                door = self._s3_control
            elif path.startswith(CONTROL_PREFIX) and not self._swift_claims(scope):
                door = self._s3
            elif path.startswith(MINIO_PREFIX) and not self._swift_claims(scope):
                door = self._minio
            elif path.startswith(VOLUMES_PREFIX) and not self._swift_claims(scope):
                door = self._s3 if self._is_s3(scope) else self._volumes
            elif path.startswith(SITE_PREFIX) and not self._swift_claims(scope):
                door = self._s3 if self._is_s3(scope) else self._site
            else:
                door = self._s3 if self._is_s3(scope) else self._swift
            await door(scope, receive, send)
        elif path == METRICS_PATH:
            await self._metrics(scope, send)
        elif path and self._swift_claims(scope) and not self._is_s3(scope):
            await self._swift(scope, receive, send)
        elif path == b"/" and self._iam is not None and self._names_action(scope):
            await self._iam(scope, receive, send)
        elif path == b"/" and self._dashboard_url and is_visit(scope) and not self._is_s3(scope):
            await send_redirect(send, self._dashboard_url)
        else:
            await self._s3(scope, receive, send)

    def _fails_health_check(self, scope: Scope) -> bool:
        """Tell whether the node is not ready, unless the path names a bucket or an object."""
        return not (self._is_ready() or self._is_s3(scope) or self._swift_claims(scope))

    def _is_s3(self, scope: Scope) -> bool:
        """Tell whether a request for one of Swift's paths is meant for S3."""
        for name, value in scope["headers"]:
            if name == b"host":
                if self._bucket_of_host(value):
                    return True
            elif name == b"authorization" and value.startswith(_S3_SCHEMES):
                return True
        query = scope["query_string"]
        return bool(query) and any(name in query for name in _S3_PARAMETERS)

    def _names_action(self, scope: Scope) -> bool:
        """Tell whether a request for "/" uses AWS's Query or JSON protocol."""
        headers, method = scope["headers"], scope["method"]
        is_query = method in ("GET", "POST") and b"Action=" in scope["query_string"]
        for name, value in headers:
            if name == b"host" and self._bucket_of_host(value):
                return False
            if method == "POST" and name == b"content-type" and value.startswith(_ACTION_TYPES):
                is_query = True
        return is_query

    async def _metrics(self, scope: Scope, send: Send) -> None:
        if self._scrape_access.allows(scope):
            await self._send(send, 200, self._exposition())
        else:
            await self._send(send, 403, b"See metrics.allowed_networks and metrics.token_file.\n")

    async def _send(self, send: Send, status: int, body: bytes) -> None:
        headers = [
            (b"content-type", b"text/plain; version=0.0.4; charset=utf-8"),
            (b"content-length", str(len(body)).encode()),
        ]
        await send({"type": "http.response.start", "status": status, "headers": headers})
        await send({"type": "http.response.body", "body": body})
