"""The paths below /minio/: health checks, metrics and the admin API. The rest is a bucket."""

from __future__ import annotations

from functools import cached_property
from typing import Final

from atoll.http.asgi import App, Receive, Scope, Send
from storage.auth.keys import Keys
from storage.minio.cluster import ClusterView
from storage.minio.paths import HEALTH_PATHS
from storage.model.errors import StoreError
from storage.s3.app import S3App
from storage.s3.iam.app import IamApp

_ADMIN_PREFIXES: Final = (b"/minio/admin/v3/", b"/minio/admin/v4/")
_METRICS_PREFIXES: Final = (
    b"/minio/v2/metrics/",
    b"/minio/prometheus/metrics",
    b"/minio/metrics/v3",
)


class MinioApp:
    """The ASGI application; for its arguments, see `AdminApp`."""

    def __init__(
        self, s3: S3App, iam: IamApp, other_keys: Keys, cluster: ClusterView, operator_account: str
    ) -> None:
        self._s3 = s3
        self._cluster = cluster
        self._admin_arguments = s3.services, iam, other_keys, cluster, operator_account

    @cached_property
    def _admin(self) -> App:
        from storage.minio.admin import AdminApp  # most workers never need it

        return AdminApp(*self._admin_arguments)

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        """Serve one request."""
        path, headers = scope["raw_path"], dict(scope["headers"])
        is_presigned = b"Signature=" in scope["query_string"]
        is_signed = is_presigned or b"authorization" in headers
        is_read = scope["method"] in ("GET", "HEAD")
        is_probe = is_read and path in HEALTH_PATHS
        has_s3_signature = is_presigned or headers.get(b"authorization", b"").startswith(b"AWS")
        is_scrape = is_read and path.startswith(_METRICS_PREFIXES) and not has_s3_signature
        # Stored as an object, the request of `mc admin user disable` would seem to succeed.
        may_be_s3 = is_signed if is_probe else b"madmin-go" not in headers.get(b"user-agent", b"")
        if (
            not (is_probe or is_scrape or path.startswith(_ADMIN_PREFIXES))
            or self._s3.addressing.bucket_of_host(headers.get(b"host", b""))
            or (may_be_s3 and await self._is_bucket())
        ):
            await self._s3(scope, receive, send)
        elif is_probe:
            status, length = await self._health(scope), (b"content-length", b"0")
            await send({"type": "http.response.start", "status": status, "headers": [length]})
            await send({"type": "http.response.body", "body": b""})
        else:
            await self._admin(scope, receive, send)

    async def _is_bucket(self) -> bool:
        """Return whether a bucket named "minio" has these paths, as it would at AWS."""
        services = self._s3.services
        if services.settings.minio_compatibility:
            return False
        try:
            return await services.names.find("minio", None) is not None
        except StoreError:
            return False

    async def _health(self, scope: Scope) -> int:
        """Return a probe's status. A worker serves only once it is ready."""
        path, is_maintenance = scope["raw_path"], b"maintenance=true" in scope["query_string"]
        if b"cluster" not in path:
            return 200
        try:
            if await self._cluster.is_available(
                writes=not path.endswith(b"read"), without_this_node=is_maintenance
            ):
                return 200
        except StoreError:
            return 503
        return 412 if is_maintenance else 503
