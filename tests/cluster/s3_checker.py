"""S3 clients that use all nodes of a cluster while some die, and check what they were promised."""

import random
import threading
from collections import Counter
from collections.abc import Callable, Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from typing import Any

import boto3
from botocore.config import Config
from botocore.exceptions import BotoCoreError, ClientError

from tests.cloud.journal import SIZE_WEIGHTS, SIZES_BYTES, Journal, Version
from tests.cloud.running_cloud import RunningCloud, wait_for
from tests.cloud.swift_client import Answer

BUCKET, LOG = "checked", "log"
APPENDERS = 3
PAUSE_S = 0.15
PATIENCE_S = 120
ONE_ATTEMPT = Config(retries={"total_max_attempts": 1}, connect_timeout=1, read_timeout=20)


class S3Checker:
    """Two workloads, each request through a random node.

    One client adds, overwrites, deletes and reads objects; most are written only once, so that
    nothing but repair keeps their copies. Others compete in appending to one object with
    `If-Match`: a lost or doubly granted conditional write leaves a gap in it.

    Attributes:
        nodes: those that get requests; the test removes dead ones.
    """

    def __init__(self, nodes: Sequence[RunningCloud]) -> None:
        self.nodes = list(nodes)
        self._clients = {node: _client(node) for node in nodes}
        self._random = random.Random(0)
        self._journal = Journal()
        self._appended: list[str] = []
        self._refused: list[str] = []
        self._s3.create_bucket(Bucket=BUCKET)
        self._s3.put_object(Bucket=BUCKET, Key=LOG, Body=b"", IfNoneMatch="*")

    @property
    def _s3(self) -> Any:
        return self._clients[self._random.choice(self.nodes)]

    @contextmanager
    def running(self) -> Iterator[Callable[[], None]]:
        """Run the workloads; yield a function that waits for more acknowledged writes of both."""
        is_over = threading.Event()

        def repeat(step: Callable[[int], None], first: int, stride: int) -> None:
            while not is_over.wait(PAUSE_S):
                first += stride
                try:
                    step(first)
                except ClientError as error:
                    if _status(error) < 500:
                        raise
                except BotoCoreError:
                    continue  # the outcome is unknown

        def go_on() -> None:
            written, appended = self._journal.acknowledged + 20, len(self._appended) + 10

            def has_advanced() -> bool:
                for one in loops:
                    if one.done():
                        one.result()
                return self._journal.acknowledged >= written and len(self._appended) >= appended

            wait_for(has_advanced, PATIENCE_S)

        with ThreadPoolExecutor(1 + APPENDERS) as pool:
            loops = [pool.submit(repeat, self._write, 0, 1)]
            loops += [pool.submit(repeat, self._append, one, APPENDERS) for one in range(APPENDERS)]
            try:
                go_on()
                yield go_on
                go_on()
            finally:
                is_over.set()

    def check(self) -> None:
        """Check all objects, the listing and the log, after the workloads have ended."""
        journal = self._journal
        for name in journal.possible:
            journal.observe(name, self._get(name))
        assert journal.violations == []
        pages = self._s3.get_paginator("list_objects_v2").paginate(Bucket=BUCKET)
        listed = {one["Key"]: one["Size"] for one in pages.search("Contents")}
        for name, states in journal.possible.items():
            assert listed.get(name) in [one and one.size_bytes for one in states], name
        entries = Counter(self._get(LOG).body.decode().split())
        assert [one for one in self._appended if entries[one] != 1] == []
        assert [one for one in self._refused if entries[one]] == []
        assert self._refused, "the conditional writes never competed"

    def _write(self, number: int) -> None:
        journal, chance = self._journal, self._random.random()
        is_new = chance < 0.6 or not journal.possible
        name = str(number) if is_new else self._random.choice(list(journal.possible))
        if chance < 0.75 or is_new:
            version = Version(name, number, *self._random.choices(SIZES_BYTES, SIZE_WEIGHTS))
            journal.begin(name, version)
            metadata = {"number": str(number)}
            self._s3.put_object(Bucket=BUCKET, Key=name, Body=version.body, Metadata=metadata)
            journal.acknowledge(name, version)
        elif chance < 0.85:
            journal.begin(name, None)
            self._s3.delete_object(Bucket=BUCKET, Key=name)
            journal.acknowledge(name, None)
        else:
            journal.observe(name, self._get(name))

    def _append(self, number: int) -> None:
        earlier = set(self._appended)
        log, entry = self._get(LOG), str(number)
        assert earlier <= set(log.body.decode().split()), "a read missed an acknowledged write"
        body = log.body + f" {entry}".encode()
        try:
            self._s3.put_object(Bucket=BUCKET, Key=LOG, Body=body, IfMatch=log.headers["etag"])
        except ClientError as error:
            if _status(error) not in (409, 412):
                raise
            self._refused.append(entry)
        else:
            self._appended.append(entry)

    def _get(self, name: str) -> Answer:
        """Return an object in the form that a journal judges."""
        try:
            found = self._s3.get_object(Bucket=BUCKET, Key=name)
        except ClientError as error:
            if _status(error) != 404:
                raise
            return Answer(404, {}, b"")
        headers = {f"x-object-meta-{key}": value for key, value in found["Metadata"].items()}
        return Answer(200, headers | {"etag": found["ETag"].strip('"')}, found["Body"].read())


def _status(error: ClientError) -> int:
    return error.response["ResponseMetadata"]["HTTPStatusCode"]


def _client(node: RunningCloud) -> Any:
    keys = node.credentials()
    return boto3.client(
        "s3",
        endpoint_url=f"http://{node.host}:{node.port}",
        region_name=keys["AWS_REGION"],
        aws_access_key_id=keys["AWS_ACCESS_KEY_ID"],
        aws_secret_access_key=keys["AWS_SECRET_ACCESS_KEY"],
        config=ONE_ATTEMPT,
    )
