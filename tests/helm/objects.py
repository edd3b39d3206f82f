"""Stores objects through a Service, and checks them later."""

import random
import threading
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager

import boto3
from botocore.config import Config


def client(url, access_key, secret_key, **options):
    return boto3.client(
        "s3",
        endpoint_url=url,
        region_name="us-east-1",
        aws_access_key_id=access_key,
        aws_secret_access_key=secret_key,
        config=Config(proxies={}, connect_timeout=5, retries={"mode": "standard"}),
        **options,
    )


class Objects:
    """The objects that a test has stored in the bucket `photos`."""

    def __init__(self, s3):
        self.s3 = s3
        self.count = 0

    def add(self, count):
        for _ in range(count):
            self.s3.put_object(Bucket="photos", Key=str(self.count), Body=_body(self.count))
            self.count += 1

    def check(self):
        for number in range(self.count):
            body = self.s3.get_object(Bucket="photos", Key=str(number))["Body"].read()
            assert body == _body(number)

    @contextmanager
    def writing(self):
        """Keep adding objects. Each must be stored within the SDK's usual three attempts."""
        stopped = threading.Event()

        def write():
            while not stopped.wait(0.5):
                self.add(1)

        with ThreadPoolExecutor() as pool:
            writer = pool.submit(write)
            try:
                yield
            finally:
                stopped.set()
            writer.result()


def _body(number):
    return random.Random(number).randbytes(300_000 if number % 4 else 100)
