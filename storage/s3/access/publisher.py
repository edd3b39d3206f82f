"""Shows and changes a bucket's public access for both APIs; `publication` has the rules.

A change revokes before it grants. So one that is interrupted never leaves a bucket more public than
it was or was meant to be, and what remains public is still shown.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Final

from storage.model.container import ContainerRecord
from storage.model.features import PUBLICATION
from storage.proxy.engine import Engine
from storage.s3.access.acl import ACL, ALL_USERS, Acl, Grant, Permission, format_acl
from storage.s3.access.gate import OBJECT_ACLS, POLICY, bucket_acl, object_acl, read_policy
from storage.s3.access.granting import block_of
from storage.s3.access.owner import canonical_id
from storage.s3.access.publication import (
    CUSTOM,
    LISTINGS,
    OBJECTS,
    PUBLISHED,
    READ_ACL,
    WRITE_ACL,
    denies_reads,
    entries_of,
    entries_of_policy,
    excludes_referrers,
    has_referrers,
    is_blocked,
    is_public_entry,
    missing_statements,
    parse_document,
    published_by,
    with_statements,
    with_swift_grants,
    without_entries,
    without_referrers,
)
from storage.s3.configuration import Configurations
from storage.s3.errors import S3Error
from storage.s3.policy import Policy

_PERMISSIONS: Final = {READ_ACL: Permission.READ, WRITE_ACL: Permission.WRITE}
_NEEDED_ENTRIES: Final[Mapping[tuple[str, ...], set[str]]] = {
    ("s3:GetObject",): {OBJECTS},
    ("s3:ListBucket",): {OBJECTS, LISTINGS},
}


class Publisher:
    """Keeps a bucket's policy, its S3 ACL and its Swift ACLs consistent about public access."""

    def __init__(self, engine: Engine, configurations: Configurations) -> None:
        self._engine = engine
        self._configurations = configurations

    async def policy(self, bucket: ContainerRecord) -> bytes | None:
        """Return the policy that clients see: the stored one, and Swift's public grants."""
        document = await self._configurations.get(bucket, POLICY, bytes)
        if is_blocked(bucket):  # if a client wrote them back, the grants would take effect
            return document
        statements = missing_statements(document, bucket.name, bucket.values.get(READ_ACL, ""))
        return with_statements(document, statements.values())

    async def put_policy(self, bucket: ContainerRecord, document: bytes) -> None:
        """Store a valid policy, and revoke the public Swift entries that it omits.

        On cancel: repeat it.
        """
        acl = bucket.values.get(READ_ACL, "")
        omitted = missing_statements(document, bucket.name, acl)
        if omitted:
            await self._update(
                bucket, _swift_acl_without(bucket, listings_only=OBJECTS not in omitted)
            )
        document = without_referrers(document, bucket.name, acl)
        if document:
            await self._configurations.put(bucket, POLICY, document)
        else:
            await self._configurations.delete(bucket, POLICY)
        if OBJECTS in published_by(parse_document(document), bucket.name):
            await self._update(bucket, self._mark())

    async def delete_policy(self, bucket: ContainerRecord) -> None:
        """Delete the policy, and the Swift ACL's public entries. On cancel: repeat it."""
        await self._update(bucket, _swift_acl_without(bucket, listings_only=False))
        await self._configurations.delete(bucket, POLICY)

    async def swift_acls(self, bucket: ContainerRecord) -> dict[str, str]:
        """Return the Swift ACLs that the owner sees: the stored ones, and S3's public grants."""
        policy = await self._configurations.get(bucket, POLICY, read_policy)
        granted = _entries_of_s3(bucket.name, policy, bucket_acl(bucket))
        derived = set(granted[READ_ACL]) - set(entries_of(bucket.values.get(READ_ACL, "")))
        if OBJECTS in derived and _has_exceptions(bucket, policy):
            granted[READ_ACL].append(CUSTOM)
        acls = {
            name: ",".join(dict.fromkeys(entries_of(bucket.values.get(name, "")) + entries))
            for name, entries in granted.items()
        }
        return {name: acl for name, acl in acls.items() if acl}

    async def prepare_swift_acls(
        self, bucket: ContainerRecord | None, acls: Mapping[str, str]
    ) -> dict[str, str]:
        """Revoke the grants of S3 that new Swift ACLs omit, and return the metadata to store.

        On cancel: repeat it.

        Args:
            bucket: None if it is being created.
            acls: the ACLs that a request sets, by name.

        Raises:
            S3Error: AccessDenied because of Block Public Access, or InvalidBucketState if only S3
                can revoke a grant. Nothing has changed.
        """
        entries = {name: entries_of(acl) for name, acl in acls.items()}
        readers, derived = entries.get(READ_ACL, []), {CUSTOM}
        changes = self._mark() if OBJECTS in readers else {}
        if bucket is not None and acls:
            shown = entries_of((await self.swift_acls(bucket)).get(READ_ACL, ""))
            # A copy of S3's grants would outlive them, and cover the objects of other accounts.
            derived |= set(shown) - set(entries_of(bucket.values.get(READ_ACL, "")))
            block = block_of(bucket)
            if block.acls or block.policy:
                _refuse_wider(readers, shown)
                changes = {}
            elif has_referrers(readers) and (not changes or excludes_referrers(readers)):
                derived = {CUSTOM}  # Swift will not serve S3's grants, so it needs its own
            elif LISTINGS in readers and LISTINGS not in derived:
                derived.discard(OBJECTS)  # Swift ignores LISTINGS without it
            changes |= await self._revoke_omitted(bucket, entries)
        return changes | {
            name: ",".join(entry for entry in acl if entry not in derived)
            for name, acl in entries.items()
        }

    async def _revoke_omitted(
        self, bucket: ContainerRecord, acls: Mapping[str, list[str]]
    ) -> dict[str, str]:
        """Change the policy, and return the change of the S3 ACL."""
        omitted = [one for one in (OBJECTS, LISTINGS) if one not in acls.get(READ_ACL, [one])]
        acl = bucket_acl(bucket)
        if LISTINGS in omitted:
            listing = Grant(ALL_USERS, Permission.READ)
            acl = acl._replace(grants=tuple(grant for grant in acl.grants if grant != listing))
        stored = await self._configurations.get(bucket, POLICY, bytes)
        document = stored and without_entries(stored, bucket.name, omitted)
        remaining = _entries_of_s3(bucket.name, parse_document(document), acl)
        for name, entries in acls.items():
            # A client that only names users need not know of `CUSTOM`; an empty ACL means private.
            unmet = set(remaining[name]) - set(entries) - ({CUSTOM} if entries else set())
            if unmet:
                raise S3Error(
                    "InvalidBucketState",
                    "The bucket's S3 policy or ACL has a public grant that Swift cannot revoke. "
                    f"Remove it through S3, or keep {','.join(sorted(unmet))} in {name.title()}.",
                )
        if document != stored:
            await self._configurations.update(
                bucket, POLICY, lambda current: without_entries(current, bucket.name, omitted)
            )
        return _acl_change(bucket, acl)

    async def admits_swift_read(
        self, bucket: ContainerRecord, actions: tuple[str, ...], key: str
    ) -> bool:
        """Return whether S3 has published what a Swift request reads. Denials are not checked."""
        if PUBLISHED not in bucket.metadata or actions not in _NEEDED_ENTRIES or is_blocked(bucket):
            return False
        if excludes_referrers(entries_of(bucket.values.get(READ_ACL, ""))):
            return False
        policy = await self._configurations.get(bucket, POLICY, read_policy)
        entries = published_by(with_swift_grants(bucket, policy), bucket.name)
        if not key and _permits_everybody(bucket_acl(bucket), Permission.READ):
            entries.append(LISTINGS)
        if not _NEEDED_ENTRIES[actions].issubset(entries):
            return False
        if not key or OBJECT_ACLS not in bucket.metadata:
            return True
        # As in S3, the policy does not share the objects that other accounts own.
        acl = object_acl(bucket, await self._engine.object(bucket, key))
        return acl.owner == canonical_id(bucket.account)

    def _mark(self) -> dict[str, str]:
        return {PUBLISHED: "1"} if self._engine.features.is_active(PUBLICATION) else {}

    async def _update(self, bucket: ContainerRecord, values: Mapping[str, str]) -> None:
        stored = bucket.values
        changes = {name: value for name, value in values.items() if value != stored.get(name, "")}
        if changes:
            await self._engine.update_container(
                bucket.account, bucket.name, changes, bucket.is_same_generation
            )


def _entries_of_s3(bucket: str, policy: Policy | None, acl: Acl) -> dict[str, list[str]]:
    """Return the entries that show S3's public grants, by the name of the Swift ACL."""
    entries = entries_of_policy(policy, bucket)
    for name, permission in _PERMISSIONS.items():
        if name == READ_ACL and _permits_everybody(acl, permission):
            entries[name].append(LISTINGS)
        elif acl.permits("", permission, is_known=True, is_public=True):
            entries[name].append(CUSTOM)
    return entries


def _has_exceptions(bucket: ContainerRecord, policy: Policy | None) -> bool:
    """Return whether S3 may refuse reads that a copy of its grants in a Swift ACL would allow."""
    return is_blocked(bucket) or OBJECT_ACLS in bucket.metadata or denies_reads(policy)


def _permits_everybody(acl: Acl, permission: Permission) -> bool:
    return acl.permits("", permission, is_known=False, is_public=True)


def _acl_change(bucket: ContainerRecord, acl: Acl) -> dict[str, str]:
    return {} if acl == bucket_acl(bucket) else {ACL: "" if acl.is_default else format_acl(acl)}


def _swift_acl_without(bucket: ContainerRecord, *, listings_only: bool) -> dict[str, str]:
    """Return the change that removes the public entries from the Swift read ACL."""
    entries = entries_of(bucket.values.get(READ_ACL, ""))
    kept = (
        one for one in entries if not (one == LISTINGS if listings_only else is_public_entry(one))
    )
    return {READ_ACL: ",".join(kept)}


def _refuse_wider(entries: list[str], shown: list[str]) -> None:
    """Refuse a Swift read ACL that adds a public entry."""
    for entry in sorted(set(entries) - set(shown)):
        if is_public_entry(entry) and not excludes_referrers([entry]):
            raise S3Error("AccessDenied", f"Block Public Access forbids {entry} in this bucket.")
