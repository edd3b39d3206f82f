"""Workloads of buckets with rules: lifecycle configurations, bucket policies and quotas."""

from __future__ import annotations

from collections import Counter, defaultdict
from contextlib import suppress
from math import inf

from storage.model.checksum import unpack
from storage.model.quotas import ACCOUNT_BYTES, ACCOUNT_OBJECTS, CONTAINER_BYTES, CONTAINER_OBJECTS
from storage.model.row import TABLE as ROWS
from storage.model.row import Row
from storage.model.timestamp import TIMESTAMP_SIZE_BYTES
from storage.proxy.store import Store
from storage.s3.configuration import Configurations
from storage.s3.lifecycle.expiration import LIFECYCLE
from storage.s3.settings import S3Settings
from storage.simulation.activity import RunContext
from storage.simulation.buckets.composites import Versions
from storage.simulation.buckets.session import GaveUpError, Request
from storage.simulation.buckets.upload import Upload
from storage.simulation.buckets.workload import Workload
from storage.simulation.cluster import COLD_CLASS
from storage.simulation.faults import Commit
from storage.simulation.machine import SWIFT

DAY_S = 1.0
LIFECYCLE_INTERVAL_S = 3.0
_EXPIRY = (
    "<Filter><Tag><Key>expires</Key><Value>yes</Value></Tag></Filter>"
    "<Expiration><Days>1</Days></Expiration>"
)
_ABORT = (
    "<Filter><Prefix>slow</Prefix></Filter><AbortIncompleteMultipartUpload>"
    "<DaysAfterInitiation>1</DaysAfterInitiation></AbortIncompleteMultipartUpload>"
)
_TRANSITION = (
    "<Filter><ObjectSizeGreaterThan>1</ObjectSizeGreaterThan></Filter>"
    f"<Transition><Days>0</Days><StorageClass>{COLD_CLASS}</StorageClass></Transition>"
)
VERSIONS_KEPT = 2
"""The current version and the newest noncurrent one."""
_VERSION_LIMIT = (
    "<LifecycleConfiguration><Rule><Status>Enabled</Status><Filter/><NoncurrentVersionExpiration>"
    f"<NewerNoncurrentVersions>{VERSIONS_KEPT - 1}</NewerNoncurrentVersions>"
    "</NoncurrentVersionExpiration></Rule></LifecycleConfiguration>"
)


class Lifecycle(Workload):
    """Expiry races with overwrites, aborts with completions, and transitions with both."""

    clients = 3
    rounds = 1

    def __init__(self, run: RunContext) -> None:
        super().__init__(run)
        run.cluster.configure(
            S3Settings, lifecycle_day_s=DAY_S, lifecycle_interval_s=LIFECYCLE_INTERVAL_S
        )
        self._has_tiers = run.cluster.shape.has_tiers

    async def prepare(self) -> None:
        """Store the rules."""
        await super().prepare()
        rules = (_EXPIRY, _ABORT, _TRANSITION) if self._has_tiers else (_EXPIRY, _ABORT)
        elements = "".join(f"<Rule><Status>Enabled</Status>{rule}</Rule>" for rule in rules)
        await self.client.configure(
            "lifecycle", f"<LifecycleConfiguration>{elements}</LifecycleConfiguration>"
        )
        self.bucket.fixed_documents.append(LIFECYCLE)

    async def run_round(self) -> None:
        """Write something that a rule removes, and usually save it at about that time."""
        client, headers = self.client, self.client.draw_headers()
        if client.chance(0.4):
            upload = Upload(client, client.new_key("slow"), may_vanish=True)
            await upload.create(headers)
            await client.pause(DAY_S + LIFECYCLE_INTERVAL_S)
            if client.chance(0.7):
                await upload.complete()
        else:
            key = client.new_key()
            await self.write(key, {"x-amz-tagging": "expires=yes", **headers}, may_vanish=True)
            await client.pause(DAY_S + LIFECYCLE_INTERVAL_S)
            if client.chance(0.7):
                await self.write(key, {})

    def is_abandoned(self, key: str) -> bool:
        """Return whether the rule has to abort a key's uploads."""
        return key.startswith("slow")

    async def pending(self) -> list[str]:
        """Return the actions of the rules that are due."""
        actions = [
            f"the abort of {key}" for key, _ in await self.open_uploads() if self.is_abandoned(key)
        ]
        listing = await self.client.send(Request("ListObjects", "GET"))
        for key, storage_class in zip(
            listing.values("Key"), listing.values("StorageClass"), strict=True
        ):
            content, writes = await self.client.get(key), self.bucket.objects[key, ""].writes
            if any(write.may_vanish for write in writes if write.value == content):
                actions.append(f"the expiry of {key}")
            elif content and self._has_tiers and storage_class != COLD_CLASS:
                actions.append(f"the transition of {key}")
        return actions


class VersionLimits(Versions):
    """A rule that keeps only the newest versions races with overwrites."""

    def __init__(self, run: RunContext) -> None:
        super().__init__(run)
        run.cluster.configure(S3Settings, lifecycle_interval_s=LIFECYCLE_INTERVAL_S)
        self._acknowledged = Counter[str]()

    async def prepare(self) -> None:
        """Store the rule directly, because S3 would need a setting that affects other workloads."""
        await super().prepare()

        async def store_rule(store: Store) -> None:
            if bucket := await store.container(self.account, self.bucket.name):
                await Configurations(store).put(bucket, LIFECYCLE, _VERSION_LIMIT.encode())
                self.bucket.fixed_documents.append(LIFECYCLE)

        await self.client.run.cluster.workers[0].call(store_rule)

    async def run_round(self) -> None:
        """Overwrite a key, and check that the rule leaves enough of its versions."""
        client, key = self.client, self.client.new_key()
        for _ in range(VERSIONS_KEPT + 2):
            await client.put(key, {})
            self._acknowledged[key] += 1
            await client.pause(LIFECYCLE_INTERVAL_S)
            await self._count_versions()
        await client.get(key)

    async def pending(self) -> list[str]:
        """Return the keys that have too many versions."""
        counts = await self._count_versions()
        return [f"the expiry of {key}'s versions" for key in counts if counts[key] > VERSIONS_KEPT]

    async def _count_versions(self) -> Counter[str]:
        """Return the number of each key's versions; raises ViolationError if one has too few."""
        acknowledged = self._acknowledged.copy()
        listing = await self.client.send(Request("ListObjectVersions", "GET", query="versions"))
        counts = Counter(listing.values("Key"))
        for key, written in acknowledged.items():
            is_enough = counts[key] >= min(written, VERSIONS_KEPT)
            self.client.expect(is_enough, f"{key} has only {counts[key]} of {written} versions")
        return counts


class Policies(Workload):
    """A bucket policy is replaced, deleted and read at the same time."""

    async def run_round(self) -> None:
        """Change the policy twice at once, and check the result."""
        client = self.client
        other = client.choose(client.put_policy, client.delete_policy, client.delete_policy)
        await self.race(client.put_policy, other, client.check_policy)
        await client.check_policy()


class Quotas(Workload):
    """Clients keep a bucket or account near its quota. `Session.send` checks their answers."""

    account = "AUTH_quota"
    clients = 2
    rounds = 3

    def __init__(self, run: RunContext) -> None:
        super().__init__(run)
        self._rows: dict[str, set[tuple[int, bytes]]] = defaultdict(set)

    def check_commit(self, commit: Commit) -> None:
        """Follow the listing rows of the bucket's keys, because a quota counts those.

        Only a deletion ends a row. One that is merely removed may return with an old disk.
        """
        for table, row_key, value in commit.changes:
            if table != ROWS or value is None:
                continue
            owner_id, name = row_key[:TIMESTAMP_SIZE_BYTES], row_key[TIMESTAMP_SIZE_BYTES:]
            key, place = name.decode(errors="replace"), (commit.device, owner_id)
            if (key, "") not in self.bucket.objects:  # no other bucket has the same keys
                continue
            rows = self._rows[key]
            if not Row(*unpack(ROWS, row_key, value)).deleted:
                rows.add(place)
                self.bucket.listed_until[key] = inf
            elif place in rows:
                rows.remove(place)
                self.bucket.listed_until[key] = inf if rows else self.client.now()

    async def prepare(self) -> None:
        """Set a quota that holds a few objects."""
        await super().prepare()
        client, is_for_account = self.client, self.client.chance(0.3)
        if client.chance(0.5):
            self.bucket.objects_max = limit = client.choose(2, 3)
            name = ACCOUNT_OBJECTS if is_for_account else CONTAINER_OBJECTS
        else:
            self.bucket.size_bytes_max = limit = client.choose(4000, 8000)
            name = ACCOUNT_BYTES if is_for_account else CONTAINER_BYTES
        await client.send(
            Request(
                "SetQuota",
                "POST",
                headers={name: str(limit)},
                api=SWIFT,
                is_for_account=is_for_account,
            )
        )

    async def run_round(self) -> None:
        """Write an object, and usually delete one."""
        client = self.client
        with suppress(GaveUpError):
            await self.write(client.new_key(), {})
        keys = [key for (key, _), history in self.bucket.objects.items() if history.certain()]
        if keys and client.chance(0.7):
            await client.delete(client.choose(*keys))
