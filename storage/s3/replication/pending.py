"""The replication status of a new object, before the keeper has processed it."""

from __future__ import annotations

from collections.abc import Mapping
from urllib.parse import parse_qsl

from storage.model.container import ContainerRecord
from storage.proxy.engine import Attributes
from storage.s3.attributes.tags import TAGS
from storage.s3.configuration import Configurations, pointer_of
from storage.s3.marks import REPLICATION_STATUS
from storage.s3.replication.configuration import REPLICATION, parse_replication, rules_for


async def pending(
    configurations: Configurations, bucket: ContainerRecord, name: str, given: Attributes
) -> Mapping[str, str]:
    """Return the system metadata that marks a new object as to be sent; none if it is not sent.

    S3 User Guide, "Getting replication status information".

    Args:
        configurations: the buckets' configuration documents.
        bucket: the bucket's container.
        given: the object's attributes.
    """
    if not pointer_of(bucket, REPLICATION):
        return {}
    rules = await configurations.get_sound(bucket, REPLICATION, parse_replication) or ()
    tags = dict(parse_qsl(given.system.get(TAGS, ""), keep_blank_values=True))
    return {REPLICATION_STATUS: "PENDING"} if rules_for(rules, name, tags, is_marker=False) else {}
