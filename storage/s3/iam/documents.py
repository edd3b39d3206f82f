"""Reads policy documents from requests, and checks their syntax, meaning and size."""

from __future__ import annotations

import re

from storage.s3.iam.errors import IamError, exceeded
from storage.s3.iam.parameters import Parameters
from storage.s3.policy import BYTE_ORDER_MARK, POLICY_BYTES_MAX, Kind, PolicyError, parse_new_policy

_WHITE_SPACE = re.compile(r"\s+")


def size_of(text: str) -> int:
    """Return the size of a document for the limits, which do not count white space."""
    return len(_WHITE_SPACE.sub("", text))


def read_document(
    parameters: Parameters,
    name: str,
    size_max: int,
    kind: Kind = Kind.IDENTITY,
    *,
    is_like_minio: bool = False,
) -> str:
    """Return a policy document from a request.

    Args:
        parameters: the request's parameters.
        name: the name of the parameter.
        size_max: see `size_of`.
        kind: the kind of policy.
        is_like_minio: whether a misspelled action is refused.

    Raises:
        IamError: ValidationError, MalformedPolicyDocument, LimitExceeded.
    """
    text = parameters.required(name).removeprefix(BYTE_ORDER_MARK)
    if size_of(text) > size_max:
        raise exceeded("PolicySize", size_max)
    check_document(text, kind, is_like_minio=is_like_minio, size_max=size_max)
    return text


def check_document(
    text: str, kind: Kind = Kind.IDENTITY, *, is_like_minio: bool = False, size_max: int = 0
) -> None:
    """Check that a document is a policy; see `read_document`.

    Raises:
        IamError: MalformedPolicyDocument.
    """
    try:
        size_bytes_max = max(size_max, POLICY_BYTES_MAX)
        parse_new_policy(text, kind, is_like_minio=is_like_minio, size_bytes_max=size_bytes_max)
    except PolicyError as error:
        raise IamError("MalformedPolicyDocument", str(error)) from error
