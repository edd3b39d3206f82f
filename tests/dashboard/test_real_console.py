"""The store's console on real nodes: figures that come from other processes, and the command."""

import json
import re
from contextlib import closing

import boto3
import lxml.html
import pytest
import requests

from tests.cloud.running_cloud import wait_for
from tests.dashboard.text_browser import text_of
from tests.dashboard.walking import real_store

pytestmark = [pytest.mark.slow, pytest.mark.long, pytest.mark.process]


def client(service, url, key, secret):
    return closing(
        boto3.client(
            service,
            "us-east-1",
            endpoint_url=url,
            aws_access_key_id=key,
            aws_secret_access_key=secret,
        )
    )


@pytest.mark.parametrize(
    "flags", [(), ("--nodes", "3", "--devices", "1", "--replicas", "3")], ids=["node", "cluster"]
)
def test_a_request_to_any_node_is_shown(tmp_path, flags):
    flags += ("--set", "storage.audit_interval_s=10")
    with (
        real_store(tmp_path / "data", *flags) as (cloud, url, passwords),
        requests.Session() as browser,
    ):
        variables = cloud.credentials()
        key, secret = variables["AWS_ACCESS_KEY_ID"], variables["AWS_SECRET_ACCESS_KEY"]
        stores = [f"http://{one['listen']}" for one in cloud.fleet()["nodes"]]
        with client("s3", stores[-1], key, secret) as s3:
            for name, size in (("small", 1000), ("very-large", 6_000_000)):
                s3.create_bucket(Bucket=name)
                s3.put_object(Bucket=name, Key="a", Body=bytes(size))
        browser.trust_env, browser.headers["sec-fetch-site"] = False, "same-origin"
        browser.post(f"{url}sign-in", {"user": "admin", "password": passwords.admin})

        def sees(path, pattern):
            wait_for(
                lambda: re.search(
                    pattern, text_of(lxml.html.fromstring(browser.get(url + path).text))
                ),
                60,
            )

        sees("operator/performance", r"Uploads \S+ \S+ peak [\d.]+ [kM]B/s")
        sees("operator/buckets", "very-large demo 1 6 MB small demo 1 1 kB")
        sees(
            "operator/nodes",
            rf"({tmp_path}.*Commit latency.*Last audit: \w+day.*){{{len(stores)}}}",
        )
        sees("access", f"{key} demo:admin, in users.toml .* UTC s3")
        with client("iam", stores[0], key, secret) as iam:
            assert (
                "LastUsedDate" in iam.get_access_key_last_used(AccessKeyId=key)["AccessKeyLastUsed"]
            )
        results = [
            cloud.atoll("key", "check", one, "s3:GetObject", "small/a", "--json")
            for one in (key, "-", "ATOLNONE")
        ]
        assert [one.returncode for one in results] == [0, 1, 2], results
        assert "owner" in json.loads(results[0].stdout)["reason"]
        assert not cloud.surprises()
