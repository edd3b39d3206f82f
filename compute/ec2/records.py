"""Tags, and the facts about resources that only EC2's API knows. Functions of one transaction."""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from enum import StrEnum

from sqlalchemy import Connection, delete, insert, select

from compute.ec2.model import facts, tags

AT_ONCE_MAX = 500
"""Resources that one query looks for."""


class Fact(StrEnum):
    """What is kept of a resource besides its tags."""

    CIDR = "cidr"
    """The range of a VPC that was made here."""
    VPC = "vpc"
    """The VPC that a security group was made for."""
    GATEWAY = "gateway"
    """Of an internet gateway: the VPC that it is attached to, or nothing."""
    DEVICE = "device"
    """The device that a volume was attached as."""
    SOURCE = "source"
    """The disk or the manifest that an image is to be made of: "bucket/object"."""
    PROBLEM = "problem"
    """Why an image could not be copied."""
    TOKEN = "token"  # noqa: S105 - a client's name for its request
    """The client token of a reservation."""
    ASKED = "asked"
    """A hash of what was asked for with a client token."""


def read_facts(connection: Connection, project_id: str, name: Fact) -> dict[str, str]:
    """Return a fact of all resources of a project that have it."""
    wanted = (facts.c.project_id == project_id) & (facts.c.name == name.value)
    return {row.resource_id: row.value for row in connection.execute(select(facts).where(wanted))}


def sources(connection: Connection) -> dict[str, tuple[str, str]]:
    """Return the images that are yet to be copied: id → project, and the object's place."""
    wanted = select(facts).where(facts.c.name == Fact.SOURCE.value)
    rows = connection.execute(wanted.order_by(facts.c.resource_id))
    return {row.resource_id: (row.project_id, row.value) for row in rows}


def facts_of(connection: Connection, resource_ids: Sequence[str], name: Fact) -> dict[str, str]:
    """Return a fact of those of some resources that have it."""
    found: dict[str, str] = {}
    for start in range(0, len(resource_ids), AT_ONCE_MAX):
        is_one = facts.c.resource_id.in_(resource_ids[start : start + AT_ONCE_MAX])
        wanted = select(facts).where(is_one, facts.c.name == name.value)
        found |= {row.resource_id: row.value for row in connection.execute(wanted)}
    return found


def note(connection: Connection, project_id: str, name: Fact, values: Mapping[str, str]) -> None:
    """Keep a fact of some resources, in the place of an older one."""
    forget(connection, values, name)
    rows = [
        {"resource_id": one, "name": name.value, "project_id": project_id, "value": value}
        for one, value in values.items()
    ]
    if rows:
        connection.execute(insert(facts), rows)


def forget(connection: Connection, resource_ids: Iterable[str], *names: Fact) -> None:
    """Forget some facts of some resources."""
    is_one = facts.c.resource_id.in_(list(resource_ids))
    wanted = is_one & facts.c.name.in_([name.value for name in names])
    connection.execute(delete(facts).where(wanted))


def read_tags(connection: Connection, project_id: str) -> dict[str, dict[str, str]]:
    """Return the tags of a project: short id → key → value."""
    found: dict[str, dict[str, str]] = {}
    of_project = select(tags).where(tags.c.project_id == project_id)
    for row in connection.execute(of_project.order_by(tags.c.resource_id, tags.c.key)):
        found.setdefault(row.resource_id, {})[row.key] = row.value
    return found


def set_tags(
    connection: Connection, project_id: str, short_ids: Sequence[str], new: Mapping[str, str]
) -> None:
    """Give resources some tags, in the place of those with the same keys."""
    remove_tags(connection, project_id, short_ids, dict.fromkeys(new))
    rows = [
        {"project_id": project_id, "resource_id": one, "key": key, "value": value}
        for one in short_ids
        for key, value in new.items()
    ]
    if rows:
        connection.execute(insert(tags), rows)


def remove_tags(
    connection: Connection,
    project_id: str,
    short_ids: Sequence[str],
    keys: Mapping[str, str | None] | None = None,
) -> None:
    """Take tags from resources.

    Args:
        project_id: whose tags they are.
        keys: key → the value that the tag must have, or None for any. Without keys all tags go.
    """
    of_them = (tags.c.project_id == project_id) & tags.c.resource_id.in_(short_ids)
    if keys is None:
        connection.execute(delete(tags).where(of_them))
        return
    for key, value in keys.items():
        is_it = of_them & (tags.c.key == key)
        if value is not None:
            is_it &= tags.c.value == value
        connection.execute(delete(tags).where(is_it))


def purge(connection: Connection, project_id: str) -> None:
    """Forget everything about the resources of a project."""
    for table in (tags, facts):
        connection.execute(delete(table).where(table.c.project_id == project_id))
