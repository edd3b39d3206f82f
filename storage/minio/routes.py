"""The admin calls that are mapped onto IAM, and Atoll's commands for the others."""

from __future__ import annotations

from collections.abc import Callable
from typing import Final, NamedTuple

from storage.minio import keys, policies, users
from storage.minio.call import AdminCall
from storage.minio.errors import AdminError


class Route(NamedTuple):
    """A handler, and whether its request and its response are encrypted. Only GET is read-only."""

    handler: Callable[[AdminCall], object]
    decrypts: bool = False
    encrypts: bool = False
    empty_status: int = 200


_ROUTES: Final = {
    "PUT add-user": Route(users.add, decrypts=True),
    "PUT set-user-status": Route(users.set_status),
    "DELETE remove-user": Route(users.remove),
    "GET user-info": Route(users.show),
    "GET list-users": Route(users.list_all, encrypts=True),
    "PUT update-group-members": Route(users.update_group),
    "GET group": Route(users.show_group),
    "GET groups": Route(users.list_groups),
    "PUT add-service-account": Route(keys.add, decrypts=True, encrypts=True),
    "DELETE delete-service-account": Route(keys.remove, empty_status=204),
    "GET info-service-account": Route(keys.show, encrypts=True),
    "GET info-access-key": Route(keys.show, encrypts=True),
    "POST update-service-account": Route(keys.edit, decrypts=True, empty_status=204),
    "GET list-access-keys-bulk": Route(keys.list_by_user, encrypts=True),
    "GET list-service-accounts": Route(keys.list_all, encrypts=True),
    "PUT add-canned-policy": Route(policies.create),
    "DELETE remove-canned-policy": Route(policies.remove),
    "GET info-canned-policy": Route(policies.show),
    "GET list-canned-policies": Route(policies.list_all),
    "PUT set-user-or-group-policy": Route(policies.assign),
    "POST idp/builtin/policy/attach": Route(policies.attach, decrypts=True, encrypts=True),
    "POST idp/builtin/policy/detach": Route(policies.detach, decrypts=True, encrypts=True),
    "GET idp/builtin/policy-entities": Route(policies.entities, encrypts=True),
}

_COMMANDS: Final = (
    (("group",), "aws iam detach-group-policy"),
    (("import", "export", "job"), "atoll import"),
    (("idp",), "atoll up --set oidc.providers=..."),
    (("config",), "atoll up --set SECTION.SETTING=VALUE"),
    (("kms",), "atoll up --set s3.kms_key_file=FILE"),
    (("remote", "replication"), "atoll up --set s3.replication_targets=..."),
    (("health", "obd"), "atoll health"),
    (("heal",), "atoll fsck"),
    (("trace", "log"), "atoll logs"),
    (("tier",), "atoll policy"),
    (("pools", "rebalance"), "atoll device"),
    (("service",), "atoll reload, or atoll down"),
    (("update",), "atoll upgrade"),
)
"""Words in the name of a call, and what replaces it; the first match applies."""


def find_route(method: str, name: str) -> Route:
    """Return the route of a call; raises AdminError with the command to use instead."""
    if route := _ROUTES.get(f"{method} {name}"):
        return route
    commands = (command for words, command in _COMMANDS if any(word in name for word in words))
    message = f"Atoll does not implement MinIO's admin call {name[:64]}."
    raise AdminError(501, "NotImplemented", f"{message} Use: {next(commands, 'atoll status')}")
