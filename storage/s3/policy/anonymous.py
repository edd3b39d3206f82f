"""The policy statements of MinIO's kinds of anonymous access: download, upload and public."""

from __future__ import annotations

import json
from collections.abc import Sequence
from typing import Any, Final

from storage.s3.policy.actions import BUCKET_ACTIONS, OBJECT_ACTIONS
from storage.s3.policy.document import ARN_PREFIX

_DOWNLOAD: Final = frozenset(("GetBucketLocation", "ListBucket", "GetObject"))
_UPLOAD: Final = frozenset(
    ("GetBucketLocation", "PutObject", "DeleteObject", "AbortMultipartUpload")
) | {"ListBucketMultipartUploads", "ListMultipartUploadParts"}
ACTIONS: Final = {"download": _DOWNLOAD, "upload": _UPLOAD, "public": _DOWNLOAD | _UPLOAD}
"""What `mc anonymous set` allows."""


def anonymous_statements(bucket: str, access: str, prefix: str = "") -> list[dict[str, Any]]:
    """Return the statements that give everybody one of `ACTIONS` on the keys with a prefix."""
    actions = ACTIONS[access]
    on_objects = _allow(actions & OBJECT_ACTIONS, f"{bucket}/{prefix}*")
    if not prefix:
        return [_allow(actions & BUCKET_ACTIONS, bucket), on_objects]
    listing = _allow(frozenset(["ListBucket"]), bucket)
    listing["Condition"] = {"StringEquals": {"s3:prefix": [prefix]}}
    return [listing, on_objects] if "ListBucket" in actions else [on_objects]


def policy_document(statements: Sequence[object]) -> bytes:
    """Return a policy of some statements."""
    return json.dumps({"Version": "2012-10-17", "Statement": statements}).encode()


def _allow(actions: frozenset[str], resource: str) -> dict[str, Any]:
    return {
        "Effect": "Allow",
        "Principal": {"AWS": ["*"]},
        "Action": sorted(f"s3:{action}" for action in actions),
        "Resource": [ARN_PREFIX + resource],
    }
