"""Formats responses of AWS's Query protocol."""

from __future__ import annotations

from typing import Final

from atoll.aws import query
from storage.s3.iam.call import Fields
from storage.s3.iam.errors import IamError

IAM_VERSION: Final = "2010-05-08"
STS_VERSION: Final = "2011-06-15"
NAMESPACES: Final = {
    IAM_VERSION: "https://iam.amazonaws.com/doc/2010-05-08/",
    STS_VERSION: "https://sts.amazonaws.com/doc/2011-06-15/",
}
"""Version of an API → namespace of its responses."""

EMPTY_RESULTS: Final = frozenset(("UpdateRole",))
"""Operations whose response always contains an empty result element."""


def answer_document(action: str, version: str, result: Fields, request_id: str) -> bytes:
    """Return the response document of a call.

    Args:
        action: the called operation.
        result: the content of the result element, which is left out if there is no content.
        request_id: as in the header x-amzn-RequestId.
    """
    content = result if result or action in EMPTY_RESULTS else None
    return query.result_document(action, content, request_id, NAMESPACES[version])


def error_document(error: IamError, version: str, request_id: str) -> bytes:
    """Return the XML document for an error."""
    fields = query.error_fields(error.status, error.code, error.message)
    return query.error_document(fields, request_id, NAMESPACES[version])
