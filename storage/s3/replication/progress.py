"""The replication status of an object: where it was sent, and the status that HEAD shows."""

from __future__ import annotations

from collections.abc import Collection, Mapping
from urllib.parse import parse_qsl, urlencode

from storage.s3.marks import REPLICA, REPLICA_ETAGS, REPLICATED, REPLICATION_STATUS

SUPERSEDED = "-"
"""Stored instead of a version if the other store refused it, because it has something newer."""


def sent_to(system: Mapping[str, str]) -> dict[str, str]:
    """Return where an object was sent: destination → its version there, empty for none.

    Args:
        system: the object's system metadata.
    """
    return dict(parse_qsl(system.get(REPLICATED, ""), keep_blank_values=True))


def replica_etags(system: Mapping[str, str]) -> dict[str, str]:
    """Return the ETag of an object's replica at each destination. 0.4.0 recorded none."""
    return dict(parse_qsl(system.get(REPLICA_ETAGS, "")))


def with_replica_etag(system: Mapping[str, str], arn: str, etag: str) -> Mapping[str, str]:
    """Return an object's system metadata with its replica's ETag, which need not be an MD5."""
    if not etag:
        return system
    return {**system, REPLICA_ETAGS: urlencode(replica_etags(system) | {arn: etag})}


def noting_sent(
    system: Mapping[str, str], arn: str, version: str, wanted: Collection[str]
) -> dict[str, str]:
    """Return an object's system metadata after sending it.

    Args:
        system: its present system metadata.
        version: its version there.
        wanted: all destinations to send it to.
    """
    sent = sent_to(system)
    if sent.get(arn, SUPERSEDED) == SUPERSEDED:  # or another node's keeper was faster
        sent[arn] = version
    if REPLICA in system:  # a resync has sent it; its status stays REPLICA
        return {**system, REPLICATED: urlencode(sent)}
    status = system.get(REPLICATION_STATUS, "PENDING")
    if SUPERSEDED in sent.values():
        status = "FAILED"
    elif sent.keys() >= set(wanted):
        status = "COMPLETED"
    return {**system, REPLICATED: urlencode(sent), REPLICATION_STATUS: status}


def without_outcome(system: Mapping[str, str], arn: str) -> dict[str, str]:
    """Return an object's system metadata as if it had never been sent to a destination."""
    sent = {other: version for other, version in sent_to(system).items() if other != arn}
    rest = {name: value for name, value in system.items() if name != REPLICATED}
    return rest | {REPLICATED: urlencode(sent)} if sent else rest


def noting_failure(system: Mapping[str, str]) -> dict[str, str]:
    """Return the system metadata of an object that cannot be sent to one of its destinations."""
    return {**system, REPLICATION_STATUS: "FAILED"}
