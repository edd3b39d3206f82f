"""The front answers and logs a request exactly as Python does, or leaves it to Python."""

import json
import random
import re
from collections import Counter
from concurrent.futures import ThreadPoolExecutor

import pytest

from tests.cloud.running_cloud import wait_for
from tests.native_reads.generated import NATIVE, fill_bucket, generate
from tests.native_reads.store import for_python, key_in, running_store, signed

pytestmark = [pytest.mark.process, pytest.mark.slow]
FLAGS = ("--set", 's3.domains=["s3.test"]', "--set", "multipart.part_size_bytes_min=1")
CONNECTIONS = 8
VARYING_HEADERS = (b"x-amz-request-id:", b"date:")
VARYING_FIELDS = ("time", "duration_ms", "request_id", "waited_ms")
EXPECTED_NATIVE = {
    *NATIVE,
    *("a/parts", "a/locked", "GET", "HEAD", "presigned", "versionId", "response-content-type"),
    *("Range", "If-Match", "If-None-Match", "If-Modified-Since", "If-Unmodified-Since"),
    *("x-amz-checksum-mode", "status 200", "status 206", "status 304"),
}


def allow(actions, *resources, **more):
    arns = [f"arn:aws:s3:::{resource}" for resource in resources]
    statement = {"Effect": "Allow", "Action": actions, "Resource": arns, **more}
    return json.dumps({"Version": "2012-10-17", "Statement": [statement]})


def prepare(store):
    """Return the key, bucket and host of each client, and the objects of each bucket."""
    objects = {
        name: fill_bucket(store.s3, name, name == "versions") for name in ("plain", "versions")
    }
    store.s3.put_bucket_policy(
        Bucket="plain", Policy=allow("s3:GetObject", "plain/a/*", Principal="*")
    )
    rules = [{"AllowedMethods": ["GET"], "AllowedOrigins": ["*"]}]
    store.s3.put_bucket_cors(Bucket="versions", CORSConfiguration={"CORSRules": rules})
    user = store.add_user("ann", allow("s3:GetObject", "versions/a/*"))
    limits = allow("s3:Get*", "versions/a/*")
    session = key_in(store.sts.get_federation_token(Name="guest", Policy=limits)["Credentials"])
    clients = [
        (store.key, "plain", "s3.test"),
        (store.key, "versions", "versions.s3.test:80"),
        (user, "versions", "localhost"),
        (session, "versions", "localhost"),
        (None, "plain", "plain.s3.test"),
    ]
    return clients, objects


def comparable(response):
    headers = [line for line in response.headers if not line.lower().startswith(VARYING_HEADERS)]
    return response.status_line, headers


def compare(store, number, warm_up, requests):
    """Send requests through both paths; return those that were served natively, with both ids."""
    served = []
    with store.connect(number) as connection:
        connection.warm_up(warm_up)
        for generated in requests:
            response = connection.call(generated.request)
            if not connection.is_native(response) and response.status < 400:
                connection.warm_up(warm_up)  # on a busy machine, the grant may have lapsed
                response = connection.call(generated.request)
            if not connection.is_native(response):
                continue
            expected = connection.call(for_python(generated.request))
            assert not connection.is_native(expected)
            assert comparable(response) == comparable(expected), generated.request
            is_same = response.body == expected.body  # or pytest would print megabytes
            assert is_same, generated.request
            if response.body:
                check_data(response, generated.stored)
            served.append(
                (generated.labels | {f"status {response.status}"}, response.id, expected.id)
            )
    return served


def check_data(response, stored):
    """Compare a body with what was written, in case both paths are wrong alike."""
    if response.header("etag") == stored.etag:
        span = re.match(r"bytes (\d+)-(\d+)/", response.header("content-range"))
        is_right = response.body == (
            stored.data[int(span[1]) : int(span[2]) + 1] if span else stored.data
        )
        assert is_right, stored.name


def check_logs(store, pairs):
    def logged():
        lines = store.logged()
        return all(id_ in lines for pair in pairs for id_ in pair) and lines

    lines = wait_for(logged)
    for pair in pairs:
        native, python = (
            [item for item in lines[id_].items() if item[0] not in VARYING_FIELDS] for id_ in pair
        )
        assert native == python


def run(folder, shape, seed, count):
    rng, served = random.Random(seed), []
    with running_store(folder, shape, *FLAGS) as store, ThreadPoolExecutor(CONNECTIONS) as pool:
        clients, objects = prepare(store)
        for key, bucket, host in clients:
            base = "/" if host.startswith(bucket) else f"/{bucket}/"
            warm_up = signed(key, host, "HEAD", f"{base}a/inline")
            batches = [
                [generate(rng, key, host, base, objects[bucket]) for _ in range(count)]
                for _ in range(CONNECTIONS)
            ]
            jobs = [pool.submit(compare, store, n, warm_up, one) for n, one in enumerate(batches)]
            served += [one for job in jobs for one in job.result()]
        check_logs(store, [ids for _, *ids in served])
    counts = Counter(label for labels, *_ in served for label in labels)
    assert EXPECTED_NATIVE - counts.keys() == set()
    print(f"{len(served)} of {count * CONNECTIONS * len(clients)} requests were native")  # noqa: T201


def test_both_paths_agree(tmp_path):
    run(tmp_path, "one node", seed=0, count=25)


@pytest.mark.long
@pytest.mark.parametrize("shape", ["one node", "one node, TLS", "three copies", "2+2"])
def test_both_paths_agree_on_many_requests(tmp_path, shape):
    run(tmp_path, shape, seed=shape, count=100)
