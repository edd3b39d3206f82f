"""Keeps a restore of older tables from bringing back access that was revoked since.

Access survives only if both the restored and the newest tables grant it. Secrets are the newest.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence

from sqlalchemy import Table

from atoll.restoration import Difference, Fate, Merge, Restoration, differences
from identity.model import delegation, people, tokens

_NAMED: Mapping[str, Table] = {
    "application credential": delegation.application_credentials,
    "credential": delegation.credentials,
    "trust": delegation.trusts,
    "user": people.users,
    "group": people.groups,
    "role": people.roles,
    "project": people.projects,
}
"""Tables whose deleted rows are reported; those that depend on others come first."""
_LINKS = (
    people.grants,
    people.memberships,
    people.implied_roles,
    people.outsiders,
    people.federated_users,
    delegation.consumers,
)
_COLUMNS = {
    people.users: ("passwords", "valid_from_s", "failures", "failed_s", "active_s", "options"),
    people.outsiders: ("enabled", "group_ids", "valid_from_s"),
    people.federated_users: ("user_id", "issued_ms", "granted"),
    delegation.credentials: ("type", "user_id", "project_id", "sealed_blob"),
    delegation.trusts: ("remaining_uses",),
}
_DISABLED = "It was disabled since, and stays disabled."
_CREATED = {
    "user": (Fate.LOST, "It was created since. Create it again if it is needed."),
    "project": (
        Fate.STORE,
        "It was created since. Its buckets remain, and only a later copy brings it back.",
    ),
}


async def after_restore(restoration: Restoration) -> Sequence[Difference]:
    """Carry revocations over from the newest tables."""
    return await restoration.merge(_merge, restoration.revives_access)


def _merge(merge: Merge, revives_access: bool) -> list[Difference]:
    merge.keep_rows(tokens.revisions)  # rosters must see the next revision as a new one
    merge.keep_rows(tokens.token_keys)
    merge.keep_rows(tokens.revocations)
    report = []
    for kind, (fate, advice) in _CREATED.items():
        report += differences(kind, merge.created(_NAMED[kind]), fate, advice)
    # Earlier versions kept the driver kvs in LMDB, so their copies have none of its users.
    if not revives_access or not merge.restored_rows(people.directory_entries):
        merge.keep_rows(people.directory_entries)
    return report if revives_access else report + _keep_revocations(merge)


def _keep_revocations(merge: Merge) -> list[Difference]:
    deleted = {kind: merge.keep_deletions(table) for kind, table in _NAMED.items()}
    deleted["trust"] += merge.keep_columns(
        delegation.trusts, "deleted_s", where=lambda trust: trust["deleted_s"]
    )
    report = []
    for kind, rows in deleted.items():
        report += differences(kind, rows, Fate.REVOKED, "It was deleted since, and stays deleted.")
    for table in _LINKS:
        merge.keep_deletions(table)
    merge.keep_rows(people.domain_options)  # an LDAP filter or address also decides who logs in
    for table, names in _COLUMNS.items():
        merge.keep_columns(table, *names)
    for kind in ("user", "project"):
        disabled = merge.keep_columns(_NAMED[kind], "enabled", where=lambda row: not row["enabled"])
        report += differences(kind, disabled, Fate.REVOKED, _DISABLED)
    return report
