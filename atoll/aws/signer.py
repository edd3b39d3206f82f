"""Signs outgoing requests with AWS Signature Version 4."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, field
from datetime import UTC, datetime
from typing import Final, NamedTuple
from urllib.parse import quote

from atoll.aws.sigv4 import (
    ALGORITHM,
    TERMINATOR,
    Credential,
    canonical_request,
    sign,
    string_to_sign,
)

UNSIGNED_PAYLOAD: Final = "UNSIGNED-PAYLOAD"


class Credentials(NamedTuple):
    """An access key, with a token if it belongs to a session."""

    access_key: str
    secret: str
    token: str = ""


def canonical_query(query: Mapping[str, str]) -> str:
    """Return a query string in the sorted and encoded form that a signature covers."""
    pairs = sorted((quote(name, safe=""), quote(value, safe="")) for name, value in query.items())
    return "&".join(f"{name}={value}" for name, value in pairs)


@dataclass(frozen=True, slots=True, kw_only=True)
class Signer:
    """An access key, and the endpoint that it signs requests for.

    Attributes:
        host: the value of the Host header.
        service: the service's name in the credential scope, such as "s3".
        token: the session's token, if the key belongs to one.
    """

    access_key: str
    secret: str = field(repr=False)
    host: str
    region: str
    service: str
    token: str = field(default="", repr=False)

    def signed_headers(
        self,
        method: str,
        target: str,
        headers: Mapping[str, str],
        content_sha256: str,
        now_s: float,
    ) -> dict[str, str]:
        """Return a request's headers, with the date, the payload hash and the signature added.

        Args:
            target: the percent-encoded path, optionally followed by "?" and a `canonical_query`.
            headers: values by lower-case name. Each character stands for one byte, as in Latin-1.
            content_sha256: the body's hash in hexadecimal, or "UNSIGNED-PAYLOAD".
        """
        timestamp = _timestamp(now_s)
        sent = {**headers, "x-amz-content-sha256": content_sha256, "x-amz-date": timestamp}
        if self.token:
            sent["x-amz-security-token"] = self.token
        values = {
            name.encode("latin-1"): value.encode("latin-1")
            for name, value in {**sent, "host": self.host}.items()
            if name != "accept-encoding"  # proxies rewrite it, as Google's front end does
        }
        names = b";".join(sorted(values))
        path, _, query = target.encode("latin-1").partition(b"?")
        canonical = canonical_request(method, path, query, values, names, content_sha256.encode())
        sent["authorization"] = (
            f"{ALGORITHM.decode()} Credential={self.access_key}/{self._scope(timestamp)}, "
            f"SignedHeaders={names.decode('latin-1')}, "
            f"Signature={self._signature(timestamp, canonical)}"
        )
        return sent

    def presigned_query(self, path: str, lifetime_s: int, now_s: float) -> str:
        """Return the query string with which anybody can GET a percent-encoded path."""
        timestamp = _timestamp(now_s)
        query = canonical_query(
            {
                "X-Amz-Algorithm": ALGORITHM.decode(),
                "X-Amz-Credential": f"{self.access_key}/{self._scope(timestamp)}",
                "X-Amz-Date": timestamp,
                "X-Amz-Expires": str(lifetime_s),
                "X-Amz-SignedHeaders": "host",
                **({"X-Amz-Security-Token": self.token} if self.token else {}),
            }
        )
        host, payload = {b"host": self.host.encode()}, UNSIGNED_PAYLOAD.encode()
        canonical = canonical_request("GET", path.encode(), query.encode(), host, b"host", payload)
        return f"{query}&X-Amz-Signature={self._signature(timestamp, canonical)}"

    def _scope(self, timestamp: str) -> str:
        return f"{timestamp[:8]}/{self.region}/{self.service}/{TERMINATOR}"

    def _signature(self, timestamp: str, canonical: bytes) -> str:
        scope, date = self._scope(timestamp).encode(), timestamp[:8].encode()
        credential = Credential(self.access_key, scope, date, self.region, self.service)
        text = string_to_sign(timestamp.encode(), credential, canonical)
        return sign(self.secret, credential, text).decode()


def _timestamp(now_s: float) -> str:
    return f"{datetime.fromtimestamp(now_s, UTC):%Y%m%dT%H%M%SZ}"
