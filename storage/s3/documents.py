"""Reads XML documents of requests, and the values in them."""

from __future__ import annotations

from atoll.aws.xml import Element, XmlError, parse
from storage.s3.errors import S3Error
from storage.s3.integrity import BodyChecks
from storage.s3.request import Request

_DIGITS_MAX = 15


async def read_body(request: Request, size_bytes_max: int) -> bytes:
    """Return the document in a request's body, which may be empty.

    Raises:
        S3Error: MaxMessageLengthExceeded, or an error in the body's signature or digest.
        BodyIncompleteError: the body is incomplete.
    """
    checks = BodyChecks(request.headers, default=None, is_md5_checked=True)
    body = await request.document(size_bytes_max)
    checks.update(body)
    checks.finish(request.body.trailers)
    return body


def parse_document(data: bytes, root: str) -> Element:
    """Parse an XML document.

    Raises:
        S3Error: MalformedXML, it is not XML, or has another root element; MissingRequestBodyError.
    """
    if not data:
        raise S3Error("MissingRequestBodyError")
    try:
        return parse(data, root)
    except XmlError:
        raise S3Error("MalformedXML") from None


def allow_only(element: Element, *names: str) -> None:
    """Check that an element has no children with other names.

    Raises:
        S3Error: MalformedXML, it has others.
    """
    if any(child.name not in names for child in element):
        raise S3Error("MalformedXML")


def texts(element: Element, name: str) -> tuple[str, ...]:
    """Return the texts of all children with a name."""
    return tuple(child.text for child in element.all(name))


def only(element: Element, name: str) -> str | None:
    """Return the text of the only child with a name, or None if there is none.

    Raises:
        S3Error: MalformedXML, there are several.
    """
    found = texts(element, name)
    if len(found) > 1:
        raise S3Error("MalformedXML")
    return found[0] if found else None


def integer(text: str) -> int:
    """Parse a number in a document.

    Raises:
        S3Error: MalformedXML, it is not a number.
    """
    bare = text.strip().removeprefix("-")
    if not (bare.isascii() and bare.isdigit() and len(bare) <= _DIGITS_MAX):
        raise S3Error("MalformedXML")
    return int(text)


def boolean(text: str | None) -> bool:
    """Parse a boolean in a document; false if it is absent.

    Raises:
        S3Error: MalformedXML, it is not a boolean.
    """
    found = (text or "false").strip().lower()
    if found not in ("true", "false"):
        raise S3Error("MalformedXML")
    return found == "true"
