"""Finds out what callers themselves may do, so that the dashboard offers only that."""

from __future__ import annotations

import json
from collections.abc import Iterator
from itertools import islice
from typing import Final

from atoll.http.asgi import Scope
from storage.access_review.simulator import Simulator
from storage.auth.keys import AccessKey
from storage.s3.iam.authorization import caller_of_key
from storage.s3.iam.errors import IamError
from storage.s3.policy import ARN_PREFIX
from storage.s3.policy.actions import ALL_ACTIONS
from storage.s3.policy.minio_dialect import as_list

EXAMPLES_MAX: Final = 20


async def is_allowed(
    simulator: Simulator, key: AccessKey, action: str, path: str, scope: Scope
) -> bool:
    """Return whether a key may perform an action in its own account.

    Args:
        path: `bucket/name`. If the bucket's or the object's name is missing, or ends with a slash,
            one permitted name in that place is enough.
    """
    if ALL_ACTIONS[action] == "bucket" and not action.startswith("s3:ListBucket"):
        path = path.partition("/")[0]
    is_open = path.endswith("/") and ALL_ACTIONS[action] == "object"
    is_open |= not path and action == "s3:CreateBucket"
    for example in islice(_examples(key, path), EXAMPLES_MAX) if is_open else (path,):
        try:
            resource = await simulator.find_resource(key, action, example)
        except IamError:  # whether a bucket exists is none of the caller's business
            continue
        if resource.container is None or resource.container.account == key.identity.account:
            decision = await simulator.decide(key, action, resource, scope, {})
            if decision.is_allowed:
                return True
    return False


def _examples(key: AccessKey, parent: str) -> Iterator[str]:
    """Yield names right below a parent. The wildcard patterns of a policy match themselves."""
    yield f"{parent}*"
    user = caller_of_key(key).arn.rpartition("/")[2]
    for text in (*(key.session_policies or ()), *(key.identity_policies or ())):
        for statement in as_list(json.loads(text)["Statement"]):
            for arn in as_list(statement.get("Resource", [])):
                path = arn.removeprefix(ARN_PREFIX).replace("${aws:username}", user)
                name = path.removeprefix(parent)
                if path.startswith(parent) and "*" in name and "/" not in name:
                    yield path
