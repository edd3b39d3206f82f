"""What must hold at the end of a run, once the background work has caught up."""

import csv
import gzip
from collections import Counter
from functools import partial

import trio

from atoll.metrics import read as read_metric
from atoll.object_store import Reader, read_whole
from atoll.world import real_world
from storage.metrics import NATIVE_READS
from storage.node.running import read_config
from storage.services.opening import open_store
from tests.model_checker import reads
from tests.model_checker.buckets import REPORTS, Bucket
from tests.model_checker.client import DEADLINE_S, Client, parse_xml, retry
from tests.model_checker.cluster import REPLICA_BUCKET, Cluster
from tests.model_checker.model import Unavailable, Version, Violation, current, expect
from tests.model_checker.reads import fingerprint, key_headers

NATIVE_READS_MIN = 100


def check_logs(cluster: Cluster) -> None:
    """No process has logged a traceback, and the audit has not hidden a bug by repairing a row."""
    if tracebacks := [event["exception"] for event in cluster.events() if "exception" in event]:
        raise Violation("a process logged a traceback:\n" + "\n".join(tracebacks)[:8000])
    if wrong := [event for event in cluster.events() if "a listing row is wrong" in str(event)]:
        raise Violation(f"the audit found wrong listing rows: {wrong[:10]}")


class NativeReads:
    """Counts the reads that the native fronts serve, also on nodes that are restarted later."""

    def __init__(self, cluster: Cluster) -> None:
        self._cluster = cluster
        self._highest = Counter()

    def count(self) -> int:
        """Return a lower bound: the sum of the highest count that each node has published."""
        for node in self._cluster.running():
            served = read_metric(node.folder.metrics, NATIVE_READS).get(("served",), 0)
            self._highest[node] = max(self._highest[node], int(served))
        return self._highest.total()

    def verify(self) -> int:
        """Return the count; raises Unavailable if it is low."""
        if (served := self.count()) < NATIVE_READS_MIN:
            raise Unavailable(f"only {served} reads were native")
        return served


def check_contents(bucket: Bucket) -> None:
    """Every acknowledged version is intact, and an unacknowledged write is whole or absent."""
    for key, version in bucket.model.versions():
        reads.check_version(bucket, key, version, {"versionId": version.id})
    for key in bucket.model.histories:
        reads.swift_get(bucket, key)
    for key, histories in bucket.model.uncertain.items():
        if not any(_is_current(bucket, key, current(history)) for history in histories):
            raise Violation(f"{key} has neither of the histories {histories}")
    for listing in (reads.list_objects, reads.swift_list, reads.list_versions):
        listing(bucket, "")


def _is_current(bucket: Bucket, key: str, version: Version | None) -> bool:
    headers = key_headers(version) if version else {}
    response = bucket.s3("GET", key, {}, headers, statuses=(200, 400, 404))
    return response.body == version.data if version else response.status == 404


def check_replication(bucket: Bucket, remote: Client) -> None:
    """Every version becomes COMPLETED, and is then at the destination; its changes follow."""
    versions = list(bucket.model.versions())
    for key, version in versions:
        status = retry(partial(_final_status, bucket, key, version))
        expected = "FAILED" if version.has_customer_key else "COMPLETED"
        expect(f"replication status of {key} {version}", status, expected)
    replicas = {}
    for page in remote.s3_pages(REPLICA_BUCKET, {"versions": ""}):
        for entry in page.findall("Version"):
            key, query = entry.findtext("Key"), {"versionId": entry.findtext("VersionId")}
            response = remote.s3("GET", f"{REPLICA_BUCKET}/{key}", query)
            copies = replicas.setdefault((key, response.headers.get("x-amz-meta-label")), [])
            copies.append((query, fingerprint(response.body)))
    for key, version in versions:
        if not version.has_customer_key:
            copies = replicas.get((key, version.label), [])
            stored = [data for _, data in copies]
            expect(f"replicas of COMPLETED {key} {version}", stored, [fingerprint(version.data)])
            retry(partial(_check_attributes, remote, key, version, copies[0][0]), Violation)


def _final_status(bucket: Bucket, key: str, version: Version) -> str:
    headers = bucket.s3("HEAD", key, {"versionId": version.id}, key_headers(version)).headers
    if (status := headers.get("x-amz-replication-status", "PENDING")) == "PENDING":
        raise Unavailable(f"{key} {version} is not replicated")
    return status


def _check_attributes(remote: Client, key: str, version: Version, query: dict[str, str]) -> None:
    path = f"{REPLICA_BUCKET}/{key}"
    tag = parse_xml(remote.s3("GET", path, query | {"tagging": ""})).findtext(".//Value", "")
    is_held = remote.s3("HEAD", path, query).headers.get("x-amz-object-lock-legal-hold") == "ON"
    expect(f"replica of {key} {version}", (tag, is_held), (version.tag, version.is_held))


def check_sync(bucket: Bucket, remote: Client) -> None:
    """Container sync delivers the current objects and the deletions."""

    def compare(key: str, version: Version | None) -> None:
        response = remote.swift("GET", f"{bucket.name}/{key}", statuses=[200 if version else 404])
        if version:
            expect(f"synced {key} {version}", fingerprint(response.body), fingerprint(version.data))

    for key, history in bucket.model.histories.items():
        version = current(history)
        # Manifests and symlinks arrive as such, and the container of their segments is not synced.
        if version is None or (version.is_self_contained and not version.has_customer_key):
            retry(partial(compare, key, version), Violation)


def check_services(bucket: Bucket, cluster: Cluster) -> None:
    """The engine of the control process reads every object, as RegisterImage does."""
    root, project_id = cluster.running()[0].folder.root, bucket.client.account.partition("_")[2]

    reader = Reader(project_id=project_id, user_id="user", is_owner=True)

    async def read() -> None:
        with trio.fail_after(DEADLINE_S):
            async with open_store(real_world(), root, read_config(root)) as store:
                for key, version in bucket.model.visible().items():
                    if version.has_customer_key:
                        continue
                    await store.check_policy(reader, bucket.name, [key])
                    _, data = await read_whole(store.project(project_id), bucket.name, key)
                    expect(
                        f"a service's read of {key}", fingerprint(data), fingerprint(version.data)
                    )

    trio.run(read)


def check_notifications(bucket: Bucket, cluster: Cluster) -> None:
    """The creation of every version reaches the webhook."""
    ids = {version.id for _, version in bucket.model.versions()}
    retry(lambda: expect("versions without an event", ids - cluster.notified, set()), Violation)


def check_expiration(bucket: Bucket, _remote: Client) -> None:
    """Expired objects vanish, also from listings."""
    for key in bucket.model.expiring:
        retry(partial(bucket.s3, "HEAD", key, statuses=[404]), Violation)
        del bucket.model.uncertain[key]
    bucket.model.expiring.clear()
    retry(partial(reads.list_versions, bucket, ""), Violation)


def check_inventory(bucket: Bucket, _remote: Client) -> None:
    """An inventory has every version, with the size of its data."""
    name = f"final-{bucket.counts.total()}"  # each is written only once a day
    bucket.add_inventory(name)
    files = retry(partial(_reports, bucket, f"{bucket.name}/{name}/data/"))
    rows = csv.reader(gzip.decompress(files[0]).decode().splitlines())
    sizes = {row[2]: row[-1] for row in rows}
    for key, version in bucket.model.versions():
        expect(f"inventory row of {key} {version}", sizes.get(version.id), str(len(version.data)))


def check_logging(bucket: Bucket, _remote: Client) -> None:
    """Access logs arrive. A kill may lose lines, so they are not counted."""
    lines = b"".join(retry(partial(_reports, bucket, "logs/"))).decode().splitlines()
    expect("buckets in the access log", {line.split()[1] for line in lines}, {bucket.name})


def _reports(bucket: Bucket, prefix: str) -> list[bytes]:
    listing = parse_xml(bucket.client.s3("GET", REPORTS, {"prefix": prefix}))
    if not (keys := listing.findall("Contents/Key")):
        raise Unavailable(f"nothing is stored under {REPORTS}/{prefix}")
    return [bucket.client.s3("GET", f"{REPORTS}/{key.text}").body for key in keys]


FEATURE_CHECKS = {
    "replication": check_replication,
    "sync": check_sync,
    "expiration": check_expiration,
    "inventory": check_inventory,
    "logging": check_logging,
}
