"""The context of an SSM request: a project's parameters, and the public ones."""

from __future__ import annotations

import re
from base64 import b64decode, b64encode
from collections.abc import Callable
from dataclasses import dataclass
from typing import Final

from atoll.aws import kms
from atoll.crypto.sealer import Sealer
from atoll.failures import CodedError
from atoll.policy import Caller
from atoll.sql import Database
from compute.ec2.account import Ec2
from compute.ec2.images.aliases import public_parameters
from compute.ssm import parameters
from compute.ssm.model import ParameterRow
from storage.auth.account_ids import account_id

PUBLIC: Final = "/aws/service/"
SECURE: Final = "SecureString"
DECRYPT: Final = "ssm:decrypt"
"""The permission to read the text of a SecureString."""
_VERSION_DIGITS_MAX: Final = 18


@dataclass(frozen=True, slots=True, kw_only=True)
class Ssm:
    """The state of the SSM service.

    Attributes:
        sealer: encrypts the values of SecureStrings.
    """

    database: Database
    ec2: Ec2
    sealer: Sealer


@dataclass(frozen=True, slots=True, kw_only=True)
class Account:
    """A user who sends a request in a project.

    Attributes:
        require: checks further permissions; see `Call.require`.
    """

    ssm: Ssm
    user: Caller
    require: Callable[..., None]

    @property
    def project_id(self) -> str:
        """The user's project."""
        return self.user.project_id

    @property
    def user_arn(self) -> str:
        """The user's ARN."""
        if self.user.principal is not None:
            return str(self.user.principal.arn)
        return f"arn:aws:iam::{account_id(self.project_id)}:user/{self.user.user_name}"

    def arn(self, name: str) -> str:
        """Return the ARN of a parameter or path. Those of public parameters have no account."""
        account = "" if name.startswith(PUBLIC) else account_id(self.project_id)
        return f"arn:aws:ssm:{self.ssm.ec2.region}:{account}:parameter/{name.removeprefix('/')}"

    def split(self, reference: str) -> tuple[str, str]:
        """Return the name and the selector in `name:selector`; the name may be an ARN."""
        if (region := self.ssm.ec2.aws_region).has_aliases:
            reference = re.sub("^arn:aws:ssm:[^:]+", f"arn:aws:ssm:{region.name}", reference)
        for prefix in (self.arn(""), self.arn(PUBLIC).removesuffix(PUBLIC[1:])):
            if reference.startswith(prefix):
                reference = f"/{reference.removeprefix(prefix)}"
        name, _, selector = reference.strip().partition(":")
        return name, selector

    async def get(self, reference: str) -> ParameterRow:
        """Return a parameter by its name or ARN, optionally followed by `:version`.

        Raises:
            CodedError: the parameter or the version does not exist.
        """
        name, selector = self.split(reference)
        database = self.ssm.database
        if name.startswith(PUBLIC):
            row = next((row for row in await self.public(name) if row["name"] == name), None)
        else:
            row = await database.read(parameters.find, self.project_id, name)
        if row is None:
            raise parameters.not_found(name)
        if selector in ("", str(row["version"])):
            return row
        if selector.isascii() and selector.isdigit() and len(selector) <= _VERSION_DIGITS_MAX:
            older = await database.read(parameters.find, self.project_id, name, int(selector))
            if older is not None:
                return older
        raise CodedError("ParameterVersionNotFound", f"{name} has no version {selector}.")

    async def public(self, requested: str = "") -> list[ParameterRow]:
        """Return the public parameters, which name images."""
        values = await public_parameters(self.ssm.ec2, self.project_id, requested)
        return [self.new_row(name, value) for name, value in values.items()]

    def new_row(self, name: str, value: str) -> ParameterRow:
        """Return the first version of a parameter, with default attributes."""
        return {
            "id": parameters.id_of(self.project_id, name),
            "version": 1,
            "is_latest": True,
            "project_id": self.project_id,
            "name": name,
            "type": "String",
            "value": value,
            "description": "",
            "allowed_pattern": "",
            "tier": "Standard",
            "data_type": "text",
            "modified_ms": 0,
            "modified_by": "",
            "tags": {},
        }

    def seal(self, row: ParameterRow) -> str:
        """Return the stored form of a row's plain value."""
        if row["type"] != SECURE:
            return row["value"]
        self._authorize_key(
            kms.GENERATE_DATA_KEY if row["tier"] == "Advanced" else kms.ENCRYPT, row
        )
        return b64encode(self.ssm.sealer.seal(row["value"].encode(), row["id"].encode())).decode()

    def value(self, row: ParameterRow, *, decrypt: bool) -> str:
        """Return a stored value; raises ForbiddenError if the user may not decrypt it."""
        if row["type"] != SECURE or not decrypt:
            return row["value"]
        self.require(DECRYPT)
        self._authorize_key(kms.DECRYPT, row)
        return self.ssm.sealer.open(b64decode(row["value"]), row["id"].encode()).decode()

    def _authorize_key(self, action: str, row: ParameterRow) -> None:
        context = {"PARAMETER_ARN": self.arn(row["name"])}
        region, account = self.ssm.ec2.region, account_id(self.project_id)
        self.user.authorize(
            kms.key_access(
                action, "aws/ssm", context, service="ssm", region=region, account=account
            )
        )
