"""Checked objects that fill the disks. Overwriting them makes garbage, but keeps their size."""

import random
from dataclasses import dataclass
from functools import partial

from blake3 import blake3

from tests.model_checker.client import Client, retry
from tests.model_checker.model import Violation, expect
from tests.model_checker.reads import fingerprint

SIZES_BYTES = (50_000, 500_000, 900_000, 2_500_000)
BUCKETS = {"ballast-hot": "hot", "ballast-coded": "coded"}


@dataclass
class Blob:
    """An object whose data follows from its path and generation."""

    path: str
    size_bytes: int
    generation: int = 0

    def write(self, client: Client) -> None:
        self.generation += 1
        retry(partial(client.s3, "PUT", self.path, body=self._data()))

    def check(self, client: Client) -> None:
        if (body := client.s3("GET", self.path).body) != self._data():
            raise Violation(f"{self}: got {fingerprint(body)}, not {fingerprint(self._data())}")

    def _data(self) -> bytes:
        return blake3(repr(self).encode()).digest(self.size_bytes)


class Ballast:
    def __init__(self, client: Client, chance: random.Random) -> None:
        self._client = client
        self._random = chance
        self._blobs: list[Blob] = []
        for bucket, policy in BUCKETS.items():
            retry(partial(client.swift, "PUT", bucket, headers={"x-storage-policy": policy}))

    @property
    def size_bytes(self) -> int:
        return sum(blob.size_bytes for blob in self._blobs)

    def add(self) -> None:
        (bucket,) = self._random.choices(list(BUCKETS), (4, 1))
        self._blobs.append(Blob(f"{bucket}/{len(self._blobs)}", self._random.choice(SIZES_BYTES)))
        self._blobs[-1].write(self._client)

    def step(self) -> None:
        """Overwrite an object. Half of them stay as the previous release wrote them."""
        blob = self._random.choice(self._blobs[::2])
        blob.check(self._client)
        blob.write(self._client)

    def check(self, client: Client) -> None:
        for blob in self._blobs:
            blob.check(client)
        listed = {f"{bucket}/{key}" for bucket in BUCKETS for key in list_objects(client, bucket)}
        expect("differences in listings", listed ^ {blob.path for blob in self._blobs}, set())


def list_objects(client: Client, bucket: str) -> dict[str, str]:
    """Return the storage class of each key."""
    return {
        entry.findtext("Key"): entry.findtext("StorageClass")
        for page in client.s3_pages(bucket, {"list-type": "2"})
        for entry in page.findall("Contents")
    }
