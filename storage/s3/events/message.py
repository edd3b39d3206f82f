"""Formats an event in S3's event message structure, version 2.5 for all kinds of events.

S3 User Guide, "Event message structure".
"""

from __future__ import annotations

import json
from collections.abc import Mapping
from typing import Any
from urllib.parse import quote_plus

from storage.model.dates import iso
from storage.model.event import Event
from storage.s3.access.owner import canonical_id

EVENT_VERSION = "2.5"


def event_message(event: Event, rule_id: str, region: str, holders: Mapping[int, int]) -> bytes:
    """Return an event as JSON.

    Args:
        event: the event.
        rule_id: id of the rule that matched it.
        region: the bucket's region.
        holders: device that holds the event → the event's number among the bucket's events there.
            Numbers have no gaps. So if a consumer gets all events of a bucket, a missing number
            means a missed event.
    """
    return _encode({"Records": [_record(event, rule_id, region, holders)]})


def minio_message(
    event: Event, metadata: Mapping[str, str], region: str, holders: Mapping[int, int]
) -> bytes:
    """Return an event as MinIO posts it to a webhook; see `event_message`.

    Args:
        metadata: the object's `minio_metadata`; empty if it is unknown.
    """
    name = f"s3:{event.kind}"
    record = _record(event, "Config", region, holders)
    record |= {"eventSource": "minio:s3", "eventName": name, "source": {"host": event.source}}
    record["s3"]["object"]["key"] = quote_plus(event.name)
    if metadata:
        record["s3"]["object"] |= {
            "contentType": metadata["content-type"],
            "userMetadata": metadata,
        }
    path = f"{event.container}/{event.name}"
    return _encode({"EventName": name, "Key": path, "Records": [record]})


def _encode(message: object) -> bytes:
    return json.dumps(message, separators=(",", ":")).encode()


def _record(event: Event, rule_id: str, region: str, holders: Mapping[int, int]) -> dict[str, Any]:
    described: dict[str, object] = {
        "key": quote_plus(event.name, safe="/"),
        "sequencer": event.id.hex().upper(),
    }
    if event.etag:
        described |= {"size": event.size_bytes, "eTag": event.etag}
    if event.version:
        described["versionId"] = event.version
    return {
        "eventVersion": EVENT_VERSION,
        "eventSource": "aws:s3",
        "awsRegion": region,
        "eventTime": iso(event.id),
        "eventName": event.kind,
        "userIdentity": {"principalId": event.requester or "atoll:system"},
        "requestParameters": {"sourceIPAddress": event.source},
        "responseElements": {"x-amz-request-id": event.request_id},
        "s3": {
            "s3SchemaVersion": "1.0",
            "configurationId": rule_id,
            "bucket": {
                "name": event.container,
                "ownerIdentity": {"principalId": canonical_id(event.account)},
                "arn": f"arn:aws:s3:::{event.container}",
            },
            "object": described,
        },
        "atoll": {
            "eventId": f"{event.container_id.hex()}-{event.id.hex()}",
            "numbers": {str(device): number for device, number in sorted(holders.items())},
        },
    }
