"""Uploads that outlast their bucket, on so many disks that objects and listings are apart."""

import http.client
from contextlib import ExitStack, closing
from urllib.parse import urlsplit

import pytest

from tests.cloud.test_cloud_s3 import s3_client
from tests.distinct import distinct_bytes

pytestmark = pytest.mark.slow

KEYS = [f"key-{number}" for number in range(24)]


def begin_upload(s3, key, size_bytes):
    """Return a connection whose upload has found its bucket, and waits for the body."""
    url = urlsplit(s3.generate_presigned_url("put_object", {"Bucket": "reset", "Key": key}))
    connection = http.client.HTTPConnection(url.netloc, timeout=60)
    headers = {"Content-Length": str(size_bytes), "Expect": "100-continue"}
    connection.request("PUT", f"{url.path}?{url.query}", headers=headers)
    assert connection.sock.recv(100).startswith(b"HTTP/1.1 100")
    return connection


def test_slow_uploads_to_a_deleted_bucket_spare_the_new_one(cloud):
    cloud.start("--devices", "6", "--replicas", "3")
    s3, late = s3_client(cloud, cloud.credentials()), b"late"
    s3.create_bucket(Bucket="reset")
    bodies = {key: key.encode() + distinct_bytes(20_000) for key in KEYS}
    with ExitStack() as stack:
        uploads = [stack.enter_context(closing(begin_upload(s3, key, len(late)))) for key in KEYS]
        s3.delete_bucket(Bucket="reset")
        s3.create_bucket(Bucket="reset")
        for key, body in bodies.items():
            s3.put_object(Bucket="reset", Key=key, Body=body)
        for upload in uploads:
            upload.send(late)
        responses = [upload.getresponse().read() for upload in uploads]
    for key, body in bodies.items():
        assert s3.get_object(Bucket="reset", Key=key)["Body"].read() == body
    assert all(b"<Code>NoSuchBucket</Code>" in response for response in responses)
