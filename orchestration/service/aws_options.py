"""What CloudFormation's API adds to a request to Heat's, which cannot express it.

It is encrypted, because it has the rights of a service role, which nobody may forge.
"""

from __future__ import annotations

from base64 import b64decode, b64encode
from typing import TypedDict

from atoll.crypto.sealer import UnsealError
from orchestration.errors import StackValidationFailed
from orchestration.model import AwsSettings
from orchestration.service.transaction import Transaction
from orchestration.template.design import AwsInputs


class AwsOptions(TypedDict, total=False):
    """The additions to one request.

    Attributes:
        settings: those of the stack's settings that change.
        stack_id: the id of a new stack, which a change set has announced.
        tags: the stack's tags as `key=value`; Heat's API allows fewer characters.
    """

    inputs: AwsInputs
    settings: AwsSettings
    stack_id: str
    tags: list[str]


def seal(tx: Transaction, project_id: str, options: AwsOptions) -> str:
    """Return the value of a request's field `cloudformation`."""
    return b64encode(tx.seal(options, f"aws options {project_id}")).decode()


def unseal(tx: Transaction, project_id: str, text: str) -> AwsOptions:
    """Return the options in that field; none if it is empty."""
    try:
        options: AwsOptions = tx.open(b64decode(text), f"aws options {project_id}") if text else {}
    except (ValueError, UnsealError) as error:
        raise StackValidationFailed(
            "only CloudFormation's API sets it", "cloudformation"
        ) from error
    return options
