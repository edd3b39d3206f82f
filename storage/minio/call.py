"""An admin request as a series of IAM operations on one directory. No I/O."""

from __future__ import annotations

import json
from collections.abc import Callable
from dataclasses import dataclass, field, replace
from functools import cached_property
from typing import Any, TypeVar

from atoll.failures import InvalidError
from atoll.json_input import parse_json
from storage.minio.errors import invalid, no_such
from storage.s3.iam.call import Call
from storage.s3.iam.model import Group, User
from storage.s3.iam.operations import OPERATIONS
from storage.s3.iam.own_keys import MINIO_SUFFIX
from storage.s3.iam.parameters import Parameters
from storage.s3.iam.store import KeyLimits
from storage.s3.parameters import Parameters as Query
from storage.s3.policy import decode_json

T = TypeVar("T")


def read_object(body: bytes) -> dict[str, Any]:
    """Return the JSON object in a body; raises AdminError."""
    try:
        document = parse_json(decode_json(body))
    except (InvalidError, UnicodeDecodeError) as error:
        raise invalid(str(error)) from error
    if not isinstance(document, dict):
        raise invalid("The body must be a JSON object.")
    return document


@dataclass
class AdminCall:
    """A request, and the directory that it reads or changes.

    Attributes:
        authorize: raises IamError unless the caller may make an IAM call.
        body: decrypted.
        new_key: a random access key and secret, which stay the same if a change is repeated.
        key_views: the parts of the result that still need the limits of an access key.
        claimed: the access keys that the request adds.
        edited: the access keys whose limits it changes, each with a function that does so.
        operations: the IAM operations so far, for the audit trail.
    """

    iam: Call
    authorize: Callable[[Call], None]
    query: Query
    body: bytes
    new_key: tuple[str, str]
    key_views: dict[str, dict[str, object]] = field(default_factory=dict)
    claimed: dict[str, KeyLimits] = field(default_factory=dict)
    edited: dict[str, Callable[[KeyLimits], KeyLimits]] = field(default_factory=dict)
    operations: list[Parameters] = field(default_factory=list)

    def require(self, action: str, **parameters: str) -> Call:
        """Check that the caller may perform an IAM operation, and return its call."""
        call = replace(self.iam, parameters=Parameters({"Action": action, **parameters}.items()))
        self.operations.append(call.parameters)
        self.authorize(call)
        return call

    def run(self, action: str, **parameters: str) -> None:
        """Authorize and perform an IAM operation."""
        OPERATIONS[action].handler(self.require(action, **parameters))

    @cached_property
    def document(self) -> dict[str, Any]:
        """The body's JSON object."""
        return read_object(self.body)

    def value(self, name: str, default: T) -> T:
        """Return a field of the body, which must have the type of its default."""
        value = self.document.get(name)
        if value is None:
            return default
        if not isinstance(value, type(default)):
            raise invalid(f"The field {name} must have the same type as {json.dumps(default)}.")
        return value

    def names(self, name: str) -> list[str]:
        """Return a field of the body that is a list of strings."""
        names = self.value(name, list[Any]())
        if not all(isinstance(one, str) for one in names):
            raise invalid(f"The field {name} must be a list of strings.")
        return list(dict.fromkeys(names))

    def iam_name(self, name: str) -> str:
        """Return a user's name in IAM, where `users.toml` has usually taken "admin"."""
        return name + MINIO_SUFFIX if name.lower() in self.iam.fixed else name

    def minio_name(self, user: User) -> str:
        """Return the inverse of `iam_name`."""
        name = user.name.removesuffix(MINIO_SUFFIX)
        return name if name.lower() in self.iam.fixed else user.name

    def user(self, name: str) -> User:
        """Return a user. Unlike IAM, MinIO distinguishes upper and lower case."""
        user = self.iam.directory.users.get(self.iam_name(name).lower())
        self.require("GetUser", UserName=self.iam_name(name))
        if user is None or user.name != self.iam_name(name):
            raise no_such("user", name)
        return user

    def group(self, name: str) -> Group:
        """Return a group."""
        group = self.iam.directory.groups.get(name.lower())
        self.require("GetGroup", GroupName=name)
        if group is None or group.name != name:
            raise no_such("group", name)
        return group
