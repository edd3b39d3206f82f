"""Reads XML documents from the bodies of requests."""

from __future__ import annotations

from atoll.aws.xml import Element, XmlError, parse
from storage.s3.errors import S3Error
from storage.s3.integrity import BodyChecks
from storage.s3.request import Request


async def read_document(
    request: Request, root: str, size_bytes_max: int, *, needs_digest: bool = False
) -> Element:
    """Return the document in a request's body.

    Args:
        request: a request whose body was not read yet.
        root: name of the outermost element.
        size_bytes_max: limit for the document.
        needs_digest: whether the request must contain an MD5 or a checksum of the body.

    Raises:
        S3Error: MissingRequestBodyError, MalformedXML, MaxMessageLengthExceeded, InvalidRequest, or
            an error in the body's signature or digest.
    """
    checks = BodyChecks(request.headers, default=None, is_md5_checked=True)
    if needs_digest and not (checks.md5 or checks.checksum or checks.trailer_names):
        raise S3Error("InvalidRequest", "Missing required header for this request: Content-MD5")
    body = await request.document(size_bytes_max)
    if not body:
        raise S3Error("MissingRequestBodyError")
    checks.update(body)
    checks.finish(request.body.trailers)
    return parse_document(body, root)


def parse_document(body: bytes, root: str) -> Element:
    """Parse a document.

    Args:
        body: the body of a request.
        root: name of the outermost element.

    Raises:
        S3Error: MalformedXML.
    """
    try:
        return parse(body, root)
    except XmlError as error:
        raise S3Error("MalformedXML") from error
