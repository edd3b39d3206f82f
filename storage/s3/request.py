"""A request to the S3 API, parsed once, and the sending of its response."""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from typing import Final

from atoll.http.asgi import Receive, Scope, Send
from storage.auth.authenticator import Identity
from storage.auth.keys import AccessKey
from storage.model.container import ContainerRecord
from storage.proxy.engine import Lookup
from storage.s3.addressing import SERVICE, Address
from storage.s3.body import UNSIGNED, RequestBody, read_body
from storage.s3.errors import Header, S3Error, error_document
from storage.s3.ids import RequestIds
from storage.s3.names import missing_bucket
from storage.s3.operations import Operation
from storage.s3.parameters import NO_PARAMETERS, Parameters
from storage.s3.response import XML, Response
from storage.s3.signing.post_claim import PostClaim
from storage.s3.signing.request import SignedRequest
from storage.s3.signing.scheme import Claim

RequestHeaders = Mapping[bytes, bytes]

_NONE: Final[Mapping[str, Sequence[str]]] = {}


class Request:
    """A request.

    Attributes:
        method: as sent.
        raw_path: as sent.
        query_string: as sent.
        headers: lower-case name → value; the values of a repeated header are joined by commas.
        parameters: the parameters of the query string.
        signed: the request in the form that signatures cover.
        receive: returns the body as sent.
        scope: the ASGI scope.
        id: identifies the request in logs and for the client.
        ids: creates the id.
        address: the requested service, bucket or object.
        operation: the requested operation.
        identity: the caller's identity; None if the request is anonymous.
        access_key: the access key with which it is signed.
        claim: the claim of its signature, which was checked; None if it is anonymous.
        body_terms: the body's encoding, and what the signature requires of it.
        container: the bucket's container, if the operation needs an existing bucket.
        prefetched: its object or upload, if `storage.s3.prefetch` has read that already.
        more_headers: additional headers for the response, even if it is an error.
        tags: the tags in the body's document; None if there is no document, or it was not read.
        document_keys: the condition keys that the document determines, with their values.
        has_taken_turn: whether the rate limits have counted it.
        is_started: whether a part of the response was already sent.
    """

    __slots__ = (
        "_body",
        "_send",
        "access_key",
        "address",
        "body_terms",
        "claim",
        "container",
        "document_keys",
        "has_taken_turn",
        "headers",
        "id",
        "identity",
        "ids",
        "is_started",
        "method",
        "more_headers",
        "operation",
        "parameters",
        "prefetched",
        "query_string",
        "raw_path",
        "receive",
        "scope",
        "signed",
        "tags",
    )

    operation: Operation

    def __init__(self, scope: Scope, receive: Receive, send: Send, ids: RequestIds) -> None:
        self.method: str = scope["method"]
        self.raw_path: bytes = scope["raw_path"]
        self.query_string: bytes = scope["query_string"]
        self.signed = SignedRequest(self.method, self.raw_path, self.query_string, scope["headers"])
        self.headers: dict[bytes, bytes] = self.signed.values
        self.parameters: Parameters = NO_PARAMETERS
        self.receive = receive
        self.scope = scope
        self.id = ids.draw()
        self.ids = ids
        self.address: Address = SERVICE
        self.identity: Identity | None = None
        self.access_key: AccessKey | None = None
        self.claim: Claim | PostClaim | None = None
        self.container: ContainerRecord | None = None
        self.prefetched: Lookup | None = None
        self.more_headers: list[Header] = []
        self.tags: Mapping[str, str] | None = None
        self.document_keys: Mapping[str, Sequence[str]] = _NONE
        self.has_taken_turn = False
        self.is_started = False
        self.body_terms = UNSIGNED
        self._body: RequestBody | None = None
        self._send = send

    @property
    def body(self) -> RequestBody:
        """The decoded payload, verified as the request's signature requires.

        Raises:
            S3Error: a length is missing or malformed.
        """
        if self._body is None:
            self._body = read_body(self.receive, self.headers, self.body_terms)
        return self._body

    @property
    def bucket(self) -> str:
        """Name of the bucket, or empty."""
        return self.address.bucket

    @property
    def key(self) -> str:
        """Name of the object, or empty."""
        return self.address.key

    @property
    def existing(self) -> ContainerRecord:
        """The bucket's container.

        Raises:
            S3Error: NoSuchBucket, it does not exist.
        """
        if self.container is None:
            raise missing_bucket(self.address.bucket)
        return self.container

    def header(self, name: bytes) -> str:
        """Return a header as text; empty if it is absent."""
        return self.headers.get(name, b"").decode("latin-1")

    async def document(self, size_bytes_max: int) -> bytes:
        """Return the whole body, for requests that contain a document.

        Raises:
            S3Error: MaxMessageLengthExceeded, it is longer than the limit; or an error in the
                body's signature or digest.
            BodyIncompleteError: the body is incomplete.
        """
        pieces, left_bytes = [], size_bytes_max
        while piece := await self.body.receive():
            left_bytes -= len(piece)
            if left_bytes < 0:
                raise S3Error("MaxMessageLengthExceeded", MaxMessageLengthBytes=size_bytes_max)
            pieces.append(piece)
        return b"".join(pieces)

    def explain(self, status: int, reason: str) -> tuple[int, Iterable[Header], bytes]:
        """Return the response that the server sends instead of the application's.

        Args:
            status: the HTTP status: 408 if the client is too slow, 400 if its body is incomplete.
            reason: the server's message; S3's own message is used instead.
        """
        codes = {400: "IncompleteBody", 408: "RequestTimeout", 413: "EntityTooLarge"}
        error = S3Error(codes.get(status, "InternalError"))
        self.scope["atoll"]["error_code"] = error.code
        resource = self.raw_path.decode("latin-1")
        body = error_document(error, resource, self.id, self.ids.host_id)
        return error.status, [*self._own_headers(), XML], body

    def _own_headers(self) -> list[Header]:
        """Return the headers that every response has."""
        return [(b"x-amz-request-id", self.id.encode("ascii")), *self.ids.headers]

    async def respond(self, response: Response) -> None:
        """Send a complete response."""
        status, headers, body, length_bytes = response
        if length_bytes is None:
            length_bytes = len(body)
        if self.method == "HEAD":
            body = b""
        await self.start(status, headers, length_bytes)
        await self._send({"type": "http.response.body", "body": body})

    async def start(
        self, status: int, headers: Iterable[Header], length_bytes: int | None = None
    ) -> None:
        """Begin a response.

        Args:
            status: the status code.
            headers: all headers except the length and those of every response.
            length_bytes: length of the body; if unknown, the body is sent in chunks.
        """
        sent = [*self._own_headers(), *headers, *self.more_headers]
        if length_bytes is not None and status != 204 and status != 304:
            sent.append((b"Content-Length", b"%d" % length_bytes))
        self.is_started = True
        await self._send({"type": "http.response.start", "status": status, "headers": sent})

    async def send_piece(self, piece: bytes | memoryview, *, more: bool) -> None:
        """Send a piece of the body. Its buffer may be reused when this returns."""
        await self._send({"type": "http.response.body", "body": piece, "more_body": more})
