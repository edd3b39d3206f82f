"""The values that identity's facade exchanges with other services."""

from __future__ import annotations

from typing import NamedTuple


class AccessKey(NamedTuple):
    """An EC2 credential, which signs S3, EC2 and CloudFormation requests.

    Attributes:
        access: the access key id.
        delegation_id: the trust or application credential with which it was created, if any.
    """

    access: str
    secret: str
    user_id: str
    project_id: str
    delegation_id: str = ""


class Delegation(NamedTuple):
    """A user's rights in a project, limited by a trust or an application credential if given."""

    user_id: str
    project_id: str
    trust_id: str = ""
    application_credential_id: str = ""
