"""Deletes what the model checker's clients accumulate, so that any growth is the store's."""

from contextlib import suppress
from functools import partial

from tests.model_checker import writes
from tests.model_checker.buckets import REPORTS, SEGMENTS, Bucket
from tests.model_checker.client import Client, retry
from tests.model_checker.model import Unavailable
from tests.soak.ballast import list_objects

VERSIONS_MAX = 12


def prune_versions(bucket: Bucket) -> None:
    """Try to delete a version of the key with the longest history, if that is too long."""
    key, history = max(bucket.model.histories.items(), key=lambda item: len(item[1]))
    if len(history) > VERSIONS_MAX:
        bucket.trace[key].append("pruning")
        with suppress(Unavailable):
            if 2 * sum(version.is_held for version in history) > len(history):
                writes.switch_hold(bucket, key)
            writes.delete_version(bucket, key)


def prune_unreferenced(client: Client, buckets: list[Bucket]) -> None:
    """Delete reports, and the segments of deleted objects. No client may work meanwhile."""
    labels = {
        version.label
        for bucket in buckets
        for histories in (bucket.model.histories.values(), *bucket.model.uncertain.values())
        for history in histories
        for version in history
    }
    for name in (SEGMENTS, REPORTS):
        for key in list_objects(client, name):
            if key.partition("/")[0] not in labels:
                retry(partial(client.s3, "DELETE", f"{name}/{key}"))
