"""Adds the users, groups, policies and access keys of an export to an account's IAM directory.

Each of them, and each membership and attachment, is imported once. So a repeated import adds what
is new, and restores nothing that was changed or deleted here.
"""

from __future__ import annotations

import re
from collections.abc import Mapping
from contextlib import suppress
from dataclasses import replace
from typing import Final, TypeVar

from atoll.errors import OperatorError
from atoll.sealer import Sealer
from atoll.world import wall_s
from storage.auth.keys import Keys
from storage.importer.catalog import Import
from storage.importer.minio_export import IamExport
from storage.model.errors import PreconditionFailedError
from storage.proxy.engine import Engine
from storage.s3.access.owner import display_name
from storage.s3.iam.errors import IamError
from storage.s3.iam.model import Directory, Group, Key, ManagedPolicy, PolicyVersion, User
from storage.s3.iam.names import GROUP_ID, KEY_ID_FORM, POLICY_ID, USER_ID, Arn, fixed_id
from storage.s3.iam.store import DirectoryStore, KeyLimits

_INVALID: Final = re.compile(r"[^\w+=,.@-]", re.ASCII)
_NAME_LENGTH_MAX: Final = 64

E = TypeVar("E", User, Group, ManagedPolicy)


def _imported_id(job: Import, prefix: str, name: str) -> str:
    """Return an entity's id here. Two sources may use one name for different users or policies."""
    return fixed_id(prefix, f"imported {job.account} {job.source.url} {name}")


def _valid_name(name: str) -> str:
    return _INVALID.sub("-", name)[:_NAME_LENGTH_MAX]


async def without_conflicts(
    engine: Engine, keys: Keys, job: Import, export: IamExport
) -> IamExport:
    """Return an export without the access keys that cannot be used here, and say why.

    Args:
        keys: the cluster's keys that are not in IAM.
    """
    directories, usable, omissions = DirectoryStore(engine), {}, list(export.omissions)
    directory = (await directories.get(job.account)).directory
    owners = {key.id: "" for _, key in directory.held_keys()}
    owners |= {key.id: user.id for user in directory.users.values() for key in user.keys}
    for name, key in export.keys.items():
        user_id = _imported_id(job, USER_ID, key.user)
        if not KEY_ID_FORM.fullmatch(name):
            omissions.append(f"access key {name!r}: its id is not valid here")
        elif (
            owners.get(name, user_id) != user_id
            or await keys.find(name)
            or await directories.holder(name) not in (None, job.account)
        ):
            omissions.append(f"access key {name}: another user here has this id")
        else:
            usable[name] = key
    ids = {name: user.id for name, user in directory.users.items()}
    for name in export.users:
        user_id = _imported_id(job, USER_ID, name)
        if name != _valid_name(name) or ids.setdefault(name.lower(), user_id) != user_id:
            omissions.append(f"the name of user {name!r}: it is taken or invalid, so gets a suffix")
    return replace(export, keys=usable, omissions=omissions)


async def import_identities(
    engine: Engine, sealer: Sealer, job: Import, export: IamExport
) -> set[str]:
    """Import what is not known yet, and return all that is known then; idempotent.

    Raises:
        OperatorError: the account's directory would be too large.
    """
    directories, now_s = DirectoryStore(engine), int(wall_s(engine.world.clock))

    def change(directory: Directory) -> _Merge:
        merge = _Merge(directory, job, now_s)
        merge.add(export, sealer)
        return merge

    try:
        merge = await directories.change(job.account, change)
    except IamError as error:
        raise OperatorError(f"the IAM export cannot be imported: {error}") from error
    for name in merge.new_keys:
        key = export.keys[name]
        with suppress(PreconditionFailedError):  # an interrupted import has added it
            await directories.add_key(name, job.account, KeyLimits(key.policy, key.expires_s))
    return merge.known


class _Merge:
    """Changes a directory. An imported entity is recognized by its id, whatever its name here."""

    def __init__(self, directory: Directory, job: Import, now_s: int) -> None:
        self._directory = directory
        self._job = job
        self._account = display_name(job.account)
        self._now_s = now_s
        self.known = set(job.identities)
        self.new_keys: list[str] = []

    def add(self, export: IamExport, sealer: Sealer) -> None:
        directory, now_s = self._directory, self._now_s
        arns: dict[str, str] = {}
        for name, text in export.policies.items():
            versions = (PolicyVersion(1, text, now_s),)
            blank = ManagedPolicy(name, "", "/", now_s, now_s, "From MinIO.", {}, versions, 1, 1)
            if policy := self._entity(directory.policies, POLICY_ID, blank):
                arns[name] = str(Arn(self._account, "policy", policy.path, policy.name))
        users: dict[str, User] = {}
        for name, policies in export.users.items():
            if user := self._entity(directory.users, USER_ID, User(name, "", "/", now_s)):
                attached = self._linked(user.id, user.attached, policies, arns)
                users[name] = user._replace(attached=attached)
        taken = {key.id for _, key in directory.held_keys()}
        for name, key in export.keys.items():
            if key.user in users and self._is_new(f"key {name}"):
                self.new_keys.append(name)
                sealed = sealer.seal(key.secret.encode(), name.encode())
                added = () if name in taken else (Key(name, sealed, now_s, key.is_active),)
                users[key.user] = users[key.user]._replace(keys=users[key.user].keys + added)
        directory.users.update({user.name.lower(): user for user in users.values()})
        ids = {name: user.id for name, user in users.items()}
        for name, policies in export.groups.items():
            if group := self._entity(directory.groups, GROUP_ID, Group(name, "", "/", now_s)):
                directory.groups[group.name.lower()] = group._replace(
                    attached=self._linked(group.id, group.attached, policies, arns),
                    members=self._linked(group.id, group.members, export.members[name], ids),
                )

    def _is_new(self, item: str) -> bool:
        is_new = item not in self.known
        self.known.add(item)
        return is_new

    def _entity(self, entities: dict[str, E], prefix: str, blank: E) -> E | None:
        """Return an imported entity, which is created if new; None if it was deleted here."""
        entity_id = _imported_id(self._job, prefix, blank.name)
        name = _valid_name(blank.name)
        stored = entities.get(name.lower())
        if stored is None or stored.id != entity_id:
            stored = next((one for one in entities.values() if one.id == entity_id), None)
        if not self._is_new(entity_id) or stored is not None:
            return stored
        # An altered name could be that of another user, whose ${aws:username} it must not get.
        if not name or name != blank.name or name.lower() in entities:
            name = f"{name[: _NAME_LENGTH_MAX - 9]}-{entity_id[-8:]}"
        created = entities[name.lower()] = blank._replace(name=name, id=entity_id)
        return created

    def _linked(
        self, owner: str, stored: tuple[str, ...], names: list[str], targets: Mapping[str, str]
    ) -> tuple[str, ...]:
        """Return the members or policies of an entity, with those that are new in the export."""
        linked = (targets[name] for name in names if name in targets)
        new = [target for target in linked if self._is_new(f"{owner} {target}")]
        return tuple(dict.fromkeys((*stored, *new)))
