"""The options of instances and volumes that only EC2 knows, as one JSON object per resource.

A missing key has EC2's default, so a resource that was created through another API needs no row.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Any, TypedDict

from sqlalchemy import Connection, delete, insert, select

from compute.ec2.ids import ResourceType
from compute.ec2.model import options
from compute.ec2.records import AT_ONCE_MAX


class ProfileAssociation(TypedDict):
    """An instance's profile. The association's id is derived from `salt` and the instance."""

    id: str
    arn: str
    salt: str


class InstanceOptions(TypedDict, total=False):
    """An instance's options.

    Attributes:
        zone: the letter of its availability zone.
        region: the region's alias with which it was launched, for its guest.
        image_id: the UUID of the alias that it was launched from.
        foreign_image_id: the unknown AMI id that it was launched with, in a test cloud.
        descriptions: those of its network interfaces, by device index.
        hides_name: whether the tag Name was deleted, so that the native name must not replace it.
        metadata: its metadata options, under their names in responses.
    """

    zone: str
    region: str
    image_id: str
    foreign_image_id: str
    disable_api_termination: bool
    disable_api_stop: bool
    ebs_optimized: bool
    monitoring: bool
    cpu_credits: str
    capacity_reservation: str
    descriptions: list[str]
    hides_name: bool
    metadata: dict[str, str | int]
    profile: ProfileAssociation | None


class VolumeOptions(TypedDict, total=False):
    """A volume's options.

    Attributes:
        zone: the letter of its availability zone.
        type: EC2's name of its type, if Cinder has no type of that name.
        modification: the latest one, in the form of EC2's response.
        hides_name: as for an instance.
    """

    zone: str
    type: str
    iops: int
    throughput: int
    encrypted: bool
    modification: dict[str, Any]
    hides_name: bool


def read(connection: Connection, resource_ids: Sequence[str]) -> dict[str, Any]:
    """Return the options of those resources that have any, by UUID."""
    by_id: dict[str, Any] = {}
    query = select(options.c.resource_id, options.c.document)
    for start in range(0, len(resource_ids), AT_ONCE_MAX):
        is_in_batch = options.c.resource_id.in_(resource_ids[start : start + AT_ONCE_MAX])
        by_id |= {row[0]: row[1] for row in connection.execute(query.where(is_in_batch)).all()}
    return by_id


def of_project(connection: Connection, project_id: str, kind: ResourceType) -> dict[str, Any]:
    """Return the options of a project's resources of one type, by UUID."""
    query = select(options.c.resource_id, options.c.document)
    rows = connection.execute(query.filter_by(project_id=project_id, kind=kind.prefix)).all()
    return {row[0]: row[1] for row in rows}


def change(
    connection: Connection,
    project_id: str,
    kind: ResourceType,
    changes: Mapping[str, Mapping[str, object]],
) -> None:
    """Merge changes into the options of resources, by UUID."""
    stored = read(connection, list(changes))
    forget(connection, list(stored))
    owner = {"project_id": project_id, "kind": kind.prefix}
    rows = [
        {**owner, "resource_id": id_, "document": {**stored.get(id_, {}), **values}}
        for id_, values in changes.items()
    ]
    if rows:
        connection.execute(insert(options), rows)


def forget(connection: Connection, resource_ids: Sequence[str]) -> None:
    """Delete the options of resources."""
    connection.execute(delete(options).where(options.c.resource_id.in_(resource_ids)))
