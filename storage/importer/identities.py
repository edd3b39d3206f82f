"""Adds the users, groups, policies and access keys of an export to an account's IAM directory.

Each of them, and each membership and attachment, is imported once. So a repeated import adds what
is new, revokes what the source has revoked, and restores nothing that was changed or deleted here.
"""

from __future__ import annotations

import json
import re
from collections.abc import Callable, Mapping
from contextlib import suppress
from dataclasses import replace
from hashlib import sha256
from typing import Final, TypeVar

from atoll.crypto.sealer import Sealer
from atoll.errors import OperatorError
from atoll.world import wall_s
from storage.auth.command_audit import CommandAudit, no_audit
from storage.auth.keys import Keys
from storage.importer.catalog import Import
from storage.importer.iam_changes import iam_changes
from storage.importer.minio_export import ROOT_POLICY, ExportedKey, IamExport, in_order
from storage.model.errors import PreconditionFailedError
from storage.proxy.engine import Engine
from storage.s3.access.owner import display_name
from storage.s3.iam.errors import IamError
from storage.s3.iam.model import Directory, Group, Key, ManagedPolicy, PolicyVersion, User
from storage.s3.iam.names import GROUP_ID, KEY_ID_FORM, POLICY_ID, USER_ID, Arn, fixed_id
from storage.s3.iam.store import DirectoryStore, KeyLimits

_INVALID: Final = re.compile(r"[^\w+=,.@-]", re.ASCII)
_NAME_LENGTH_MAX: Final = 64
_UPDATE_KEY: Final = "iam:UpdateAccessKey"
DISABLED_POLICY: Final = "disabled-at-source"
"""The name of an inline policy. It also stops a user's sessions, and keys created here."""
DENY_ALL: Final = json.dumps(
    {"Version": "2012-10-17", "Statement": [{"Effect": "Deny", "Action": "*", "Resource": "*"}]}
)

E = TypeVar("E", User, Group, ManagedPolicy)


def _imported_id(job: Import, prefix: str, name: str) -> str:
    """Return an entity's id here. Two sources may use one name for different users or policies."""
    return fixed_id(prefix, f"imported {job.account} {job.source.url} {name}")


def _valid_name(name: str) -> str:
    return _INVALID.sub("-", name)[:_NAME_LENGTH_MAX]


def _rights(key: KeyLimits | ExportedKey) -> tuple[object, int]:
    return in_order(json.loads(key.policy or "{}")), key.expires_s


def _rights_mark(name: str, key: ExportedKey) -> str:
    """Return what an import remembers of a key's limits, to notice a change at the source."""
    return f"limits {name} {sha256(json.dumps(_rights(key)).encode()).hexdigest()[:16]}"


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
    engine: Engine,
    sealer: Sealer,
    job: Import,
    export: IamExport,
    report: Callable[[str], None] = lambda _: None,
    audit: CommandAudit = no_audit,
) -> set[str]:
    """Import what is not known yet, and return all that is known then; idempotent.

    Args:
        report: gets a sentence for each change to what was imported before.

    Raises:
        OperatorError: the account's directory would be too large.
    """
    directories, now_s = DirectoryStore(engine), int(wall_s(engine.world.clock))

    def change(directory: Directory) -> _Merge:
        before, merge = directory.copy(), _Merge(directory, job, now_s)
        merge.add(export, sealer)
        merge.revoke(export, sealer)
        merge.audited += iam_changes(before, directory)
        return merge

    known = set(job.identities)
    marks = {item.split()[1]: item for item in known if item.startswith("limits ")}
    for name, key in export.keys.items():
        if f"key {name}" not in known or marks.get(name) == _rights_mark(name, key):
            continue  # an edit that was made here stays until the source changes the limits
        marks[name] = _rights_mark(name, key)
        limits = await directories.limits(name)
        if limits is not None and _rights(limits) != _rights(key):
            new_limits = limits._replace(policy=key.policy, expires_s=key.expires_s)
            await directories.add_key(name, job.account, new_limits, overwrite=True)
            await audit(job.account, [(_UPDATE_KEY, f"AccessKeyId={name}&Policy&Expiration")])
            report(f"access key {name} has a new policy or expiry")
    try:
        merge = await directories.change(job.account, change)
    except IamError as error:
        raise OperatorError(f"the IAM export cannot be imported: {error}") from error
    await directories.engine.lease_terms.run_out()  # for the keys' new limits
    await audit(job.account, merge.audited)
    for name in merge.new_keys:
        key = export.keys[name]
        with suppress(PreconditionFailedError):  # an interrupted import has added it
            await directories.add_key(name, job.account, KeyLimits(key.policy, key.expires_s))
            marks[name] = _rights_mark(name, key)
    for text in merge.changes:
        report(text)
    return {item for item in merge.known if not item.startswith("limits ")} | set(marks.values())


class _Merge:
    """Changes a directory. An imported entity is recognized by its id, whatever its name here."""

    def __init__(self, directory: Directory, job: Import, now_s: int) -> None:
        self._directory = directory
        self._job = job
        self._account = display_name(job.account)
        self._now_s = now_s
        self.known = set(job.identities)
        self.new_keys: list[str] = []
        self.changes: list[str] = []
        self.audited: list[tuple[str, str]] = []

    def add(self, export: IamExport, sealer: Sealer) -> None:
        directory, now_s = self._directory, self._now_s
        arns: dict[str, str] = {}
        for name, text in export.policies.items():
            versions = (PolicyVersion(1, text, now_s),)
            blank = ManagedPolicy(name, "", "/", now_s, now_s, "From MinIO.", {}, versions, 1, 1)
            if policy := self._entity(directory.policies, POLICY_ID, blank):
                arns[name] = self._arn(policy)
                self._update_policy(policy, text)
        users: dict[str, User] = {}
        for name, policies in export.users.items():
            if user := self._entity(directory.users, USER_ID, User(name, "", "/", now_s)):
                attached = self._linked(user, user.attached, policies, arns)
                users[name] = user._replace(attached=attached)
        taken = {key.id for _, key in directory.held_keys()}
        for name, key in export.keys.items():
            if key.user in users and self._is_new(f"key {name}"):
                self.new_keys.append(name)
                sealed = sealer.seal(key.secret.encode(), name.encode())
                added = () if name in taken else (Key(name, sealed, now_s),)
                users[key.user] = users[key.user]._replace(keys=users[key.user].keys + added)
        directory.users.update({user.name.lower(): user for user in users.values()})
        ids = {name: user.id for name, user in users.items()}
        for name, policies in export.groups.items():
            if group := self._entity(directory.groups, GROUP_ID, Group(name, "", "/", now_s)):
                directory.groups[group.name.lower()] = group._replace(
                    attached=self._linked(group, group.attached, policies, arns),
                    members=self._linked(group, group.members, export.members[name], ids),
                )

    def revoke(self, export: IamExport, sealer: Sealer) -> None:
        """Disable the imported users, keys and groups that the source has disabled or deleted."""
        directory, job = self._directory, self._job
        names = {_imported_id(job, USER_ID, name): name for name in export.users}
        root_id = _imported_id(job, POLICY_ID, ROOT_POLICY)
        of_root = {
            self._arn(policy) for policy in directory.policies.values() if policy.id == root_id
        }
        for index, user in directory.users.items():
            name = names.get(user.id)
            # Only an export that root has fetched contains root.
            is_root = any(f"{user.id} {arn}" in self.known for arn in of_root)
            if user.id not in self.known or (is_root and ROOT_POLICY not in export.policies):
                continue
            inline = {key: text for key, text in user.inline.items() if key != DISABLED_POLICY}
            here, there = inline == user.inline, name is not None and name not in export.disabled
            if not self._is_enabled(f"user {user.name}", user.id, here=here, there=there):
                inline[DISABLED_POLICY] = DENY_ALL
            keys = tuple(
                self._updated_key(key, export.keys.get(key.id), sealer) for key in user.keys
            )
            directory.users[index] = user._replace(inline=inline, keys=keys)
        exported = {_imported_id(job, GROUP_ID, name) for name in export.groups}
        for index, group in directory.groups.items():
            if group.id in self.known and group.id not in exported:
                directory.groups[index] = group._replace(
                    members=self._linked(group, group.members, [], {})
                )

    def _updated_key(self, key: Key, exported: ExportedKey | None, sealer: Sealer) -> Key:
        if f"key {key.id}" not in self.known:
            return key
        subject, context = f"access key {key.id}", key.id.encode()
        if exported is not None:
            if sealer.open(key.sealed, context) != exported.secret.encode():
                self.changes.append(f"{subject} has a new secret")
                self.audited.append((_UPDATE_KEY, f"AccessKeyId={key.id}&SecretAccessKey"))
            # Sealing again changes the directory, so servers drop the key's cached limits.
            key = key._replace(sealed=sealer.seal(exported.secret.encode(), context))
        there = exported is not None and exported.is_active
        return key._replace(
            is_active=self._is_enabled(subject, key.id, here=key.is_active, there=there)
        )

    def _is_enabled(self, subject: str, entity_id: str, *, here: bool, there: bool) -> bool:
        """Follow a change of status at the source. Only what an import disabled is enabled."""
        mark = f"disabled {entity_id}"
        if here and not there and self._is_new(mark):
            self.changes.append(f"{subject} is disabled")
            return False
        if there and mark in self.known:
            self.known.remove(mark)
            self.changes.append(f"{subject} is enabled")
            return True
        return here

    def _update_policy(self, policy: ManagedPolicy, text: str) -> None:
        """Replace the imported version. Changes that were made here are in later versions."""
        first, *later = policy.versions
        if first.number == 1 and first.text != text:
            versions = (first._replace(text=text), *later)
            self._directory.policies[policy.name.lower()] = policy._replace(versions=versions)
            self.changes.append(f"version 1 of policy {policy.name} is updated")

    def _arn(self, policy: ManagedPolicy) -> str:
        return str(Arn(self._account, "policy", policy.path, policy.name))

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
        self,
        owner: User | Group,
        stored: tuple[str, ...],
        names: list[str],
        targets: Mapping[str, str],
    ) -> tuple[str, ...]:
        """Return the members or policies of an entity, after the changes in the export."""
        linked = [targets[name] for name in names if name in targets]
        new = [target for target in linked if self._is_new(f"{owner.id} {target}")]
        removed = {one for one in set(stored) - set(linked) if f"{owner.id} {one}" in self.known}
        for target in sorted(removed):
            self.known.remove(f"{owner.id} {target}")
            members = (user.name for user in self._directory.users.values() if user.id == target)
            self.changes.append(f"{next(members, target)} is removed from {owner.name}")
        return tuple(target for target in dict.fromkeys((*stored, *new)) if target not in removed)
