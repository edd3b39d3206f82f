"""AWS Signature Version 4: checks a request's claim against the clock and the secret.

Source: "Authenticating Requests (AWS Signature Version 4)" in the Amazon S3 API Reference.
`v4_reader` finds the claim in a request.
"""

from __future__ import annotations

from operator import itemgetter
from typing import Final, NamedTuple

from atoll.aws.sigv4 import (
    Credential,
    canonical_request,
    header_names,
    signing_key,
    string_to_sign,
    verify,
)
from storage.s3.errors import S3Error
from storage.s3.signing.payload import EMPTY_SHA256, read_payload
from storage.s3.signing.request import SignedRequest, decode_query_part, encode_path, is_digest
from storage.s3.signing.times import SKEW_S_MAX, check_skew, extended_iso

REQUIRED_PARAMETERS: Final = tuple(
    b"X-Amz-" + name
    for name in (b"Algorithm", b"Credential", b"Signature", b"Date", b"SignedHeaders", b"Expires")
)
SIGNING_PARAMETERS: Final = frozenset(
    (*REQUIRED_PARAMETERS, b"X-Amz-Content-Sha256", b"X-Amz-Security-Token")
)


_CONTENT_SHA256: Final = b"x-amz-content-sha256"


class Seed(NamedTuple):
    """The start of the chain of chunk signatures, which is the request's own signature.

    Attributes:
        signing_key: derived from the secret.
        timestamp: the request's time, such as b"20130524T000000Z".
        scope: the credential's scope.
        signature: the request's signature, in hexadecimal.
    """

    signing_key: bytes
    timestamp: bytes
    scope: bytes
    signature: bytes


class ClaimV4:
    """The claim of a request's signature. It is not proven until `check_signature` succeeds.

    Args:
        credential: the access key and scope.
        signed_headers: names of the signed headers, joined by semicolons.
        signature: in hexadecimal.
        timestamp: when it was signed, such as b"20130524T000000Z".
        signed_s: the same time in seconds since 1970.
        expires_s: how long a presigned request is valid; None if it is not presigned.
        content_sha256: x-amz-content-sha256, empty if the request has none.
        token: the session's token; empty without a session.
        pairs: encoded names and values of the query, without the signature.
    """

    def __init__(
        self,
        credential: Credential,
        signed_headers: bytes,
        signature: bytes,
        timestamp: bytes,
        signed_s: int,
        expires_s: int | None,
        content_sha256: bytes,
        token: str,
        pairs: list[tuple[bytes, bytes]],
    ) -> None:
        self.credential = credential
        self.signed_headers = signed_headers
        self.signature = signature
        self.timestamp = timestamp
        self.signed_s = signed_s
        self.expires_s = expires_s
        self.content_sha256 = content_sha256
        self.token = token
        self.pairs = pairs

    @property
    def access_key(self) -> str:
        """Id of the key that the request claims to be signed with."""
        return self.credential.access_key

    @property
    def service(self) -> str:
        """The service that the request was signed for."""
        return self.credential.service

    @property
    def is_presigned(self) -> bool:
        """Whether the signature is in the query and valid for a limited time."""
        return self.expires_s is not None

    def check_terms(
        self, request: SignedRequest, now_s: int, region: str, service: str = "s3"
    ) -> None:
        """Check the time, the region, the service, and which headers are signed.

        Args:
            request: the request with this claim.
            now_s: seconds since 1970.
            region: the region here; empty to accept any.
            service: the called service.

        Raises:
            S3Error: RequestTimeTooSkewed; AccessDenied for a presigned request that has expired or
                was signed in the future, and for unsigned headers that must be signed;
                AuthorizationHeaderMalformed or AuthorizationQueryParametersError for another region
                or service; InvalidRequest or InvalidArgument for x-amz-content-sha256.
        """
        self._check_time(now_s)
        credential = self.credential
        if credential.service != service:
            belongs = f'This endpoint belongs to "{service}".'
            raise self._refuse(f'incorrect service "{credential.service}". {belongs}')
        if region and credential.region != region:
            reason = f"the region '{credential.region}' is wrong; expecting '{region}'"
            raise self._refuse(reason, region)
        check_signed_headers(request, self.signed_headers)
        if service == "s3":
            if not self.content_sha256:
                text = "Missing required header for this request: x-amz-content-sha256"
                raise S3Error("InvalidRequest", text)
            if not self.is_presigned:
                read_payload(self.content_sha256)

    def check_signature(
        self, request: SignedRequest, secret: str, body_sha256: bytes | None = None
    ) -> None:
        """Check the signature, in constant time.

        Args:
            request: the request with this claim.
            secret: the secret of the access key.
            body_sha256: hash of the body in hexadecimal, for services whose requests lack
                x-amz-content-sha256 (STS, IAM).

        Raises:
            S3Error: SignatureDoesNotMatch.
        """
        content_sha256 = body_sha256 or self.content_sha256 or EMPTY_SHA256
        pairs = sorted(self.pairs) if self.pairs else self.pairs
        text, canonical = self._signed_text(request, pairs, content_sha256)
        if verify(secret, self.credential, text, self.signature):
            return
        # MinIO's Go SDK does not sort the values of a repeated parameter.
        by_name, _ = self._signed_text(
            request, sorted(self.pairs, key=itemgetter(0)), content_sha256
        )
        if by_name == text or not verify(secret, self.credential, by_name, self.signature):
            raise mismatch(self.access_key, self.signature, text, canonical)

    def _signed_text(
        self, request: SignedRequest, pairs: list[tuple[bytes, bytes]], content_sha256: bytes
    ) -> tuple[bytes, bytes]:
        """Return the string to sign, and the canonical request."""
        canonical = canonical_request(
            request.method,
            encode_path(request.raw_path),
            b"&".join([name + b"=" + value for name, value in pairs]) if pairs else b"",
            request.values,
            self.signed_headers,
            content_sha256,
        )
        return string_to_sign(self.timestamp, self.credential, canonical), canonical

    def hoisted(self) -> dict[bytes, bytes]:
        """Return the headers that a presigned query contains: name in lower case → value.

        Signers move x-amz-* headers into the query, because users of the URL do not send them.
        Checksums of the body are left out, because there was no body when the URL was signed.
        """
        if self.expires_s is None:
            return {}
        return {
            name.lower(): decode_query_part(value)
            for name, value in self.pairs
            if name[:6].lower() == b"x-amz-"
            and name not in SIGNING_PARAMETERS
            and not is_digest(name.lower())
        }

    def seed(self, secret: str) -> Seed:
        """Return the start of the chain of signatures for the body's chunks."""
        key = signing_key(secret, self.credential)
        return Seed(key, self.timestamp, self.credential.scope, self.signature)

    def _check_time(self, now_s: int) -> None:
        shown = self.timestamp.decode("ascii")
        if self.expires_s is None:
            check_skew(self.signed_s, shown, now_s)
        elif self.signed_s > now_s + SKEW_S_MAX:
            details: dict[str, str | int] = {"X-Amz-Date": shown}
            raise S3Error(
                "AccessDenied",
                "Request is not valid yet",
                details=details,
                ServerTime=extended_iso(now_s),
            )
        elif now_s > self.signed_s + self.expires_s:
            raise S3Error(
                "AccessDenied",
                "Request has expired",
                details={"X-Amz-Expires": self.expires_s},
                Expires=extended_iso(self.signed_s + self.expires_s),
                ServerTime=extended_iso(now_s),
            )

    def _refuse(self, reason: str, region: str = "") -> S3Error:
        is_presigned = self.expires_s is not None
        error = refuse_credential(reason) if is_presigned else refuse_header(reason)
        if region:
            error.extra["Region"] = region
        return error


def check_signed_headers(request: SignedRequest, signed_headers: bytes) -> None:
    """Refuse a request whose x-amz-* headers and host are not all signed.

    x-amz-content-sha256 need not be in the list: it is part of the signed text anyway, or is
    checked separately.

    Raises:
        S3Error: AccessDenied.
    """
    signed = header_names(signed_headers)
    missing = [
        name
        for name in request.values
        if (name.startswith(b"x-amz-") or name == b"host")
        and name not in signed
        and name != _CONTENT_SHA256
    ]
    if missing:
        raise S3Error(
            "AccessDenied",
            "There were headers present in the request which were not signed",
            HeadersNotSigned=b", ".join(missing).decode("latin-1"),
        )


def mismatch(access_key: str, signature: bytes, text: bytes, canonical: bytes = b"") -> S3Error:
    """Return the error for a wrong signature.

    Args:
        access_key: id of the key.
        signature: the signature as sent.
        text: the text that should have been signed.
        canonical: the canonical request, whose hash the text contains.
    """
    extra = {
        "AWSAccessKeyId": access_key,
        "StringToSign": text.decode("utf-8", "replace"),
        "SignatureProvided": signature.decode("latin-1"),
        "StringToSignBytes": text.hex(" "),
    }
    if canonical:
        extra["CanonicalRequest"] = canonical.decode("utf-8", "replace")
        extra["CanonicalRequestBytes"] = canonical.hex(" ")
    return S3Error("SignatureDoesNotMatch", details=extra)


def refuse_header(reason: str) -> S3Error:
    """Return the error for a wrong header Authorization."""
    text = f"The authorization header is malformed; {reason}"
    return S3Error("AuthorizationHeaderMalformed", text)


def refuse_query(text: str) -> S3Error:
    """Return the error for wrong parameters of a presigned request."""
    return S3Error("AuthorizationQueryParametersError", text)


def refuse_credential(reason: str) -> S3Error:
    """Return the error for a wrong credential of a presigned request."""
    return refuse_query(f"Error parsing the X-Amz-Credential parameter; {reason}")
