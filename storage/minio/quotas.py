"""`mc quota`: MinIO's hard quota is the bucket's quota of bytes, which Swift's API sets too."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

from storage.minio.errors import invalid
from storage.model.container import ContainerRecord
from storage.model.quotas import CONTAINER_BYTES, UNLIMITED, container_limit
from storage.proxy.engine import Engine


def quota_bytes(bucket: ContainerRecord) -> int:
    """Return a bucket's quota; 0 if it has none."""
    size_bytes = container_limit(bucket.values).size_bytes
    return 0 if size_bytes == UNLIMITED.size_bytes else size_bytes


def show_quota(bucket: ContainerRecord) -> object:
    """Return a bucket's quota. Older clients read `quota`, and newer ones `size`."""
    size_bytes = quota_bytes(bucket)
    view = {"quota": size_bytes, "size": size_bytes, "rate": 0, "requests": 0}
    return view | {"quotatype": "hard"} if size_bytes else view


async def set_quota(engine: Engine, bucket: ContainerRecord, document: Mapping[str, Any]) -> None:
    """Set a bucket's quota, or clear it if the size is 0. On cancel: it may have changed.

    Raises:
        AdminError: the document is invalid, or has limits that Atoll would not enforce.
    """
    size_bytes = document.get("size") or document.get("quota") or 0
    if type(size_bytes) is not int or not 0 <= size_bytes < UNLIMITED.size_bytes:
        raise invalid("The quota must be a number of bytes.")
    is_hard = document.get("quotatype") in (None, "", "hard")
    if not is_hard or document.get("rate") or document.get("requests"):
        raise invalid("Only a hard quota on a bucket's size is supported.")
    await engine.update_container(
        bucket.account,
        bucket.name,
        {CONTAINER_BYTES: str(size_bytes or "")},
        lambda current: current.id == bucket.id,
    )
