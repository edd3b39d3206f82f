"""The store's console on real nodes: figures that come from other processes, and the command."""

import json
import re
import time
from contextlib import ExitStack, closing

import boto3
import lxml.html
import pytest
import requests

from atoll.registry import SERVICES
from tests.cloud.running_cloud import RunningCloud, wait_for
from tests.cloud.test_cloud_audit import Store
from tests.dashboard.text_browser import text_of
from tests.dashboard.walking import entrance, real_store
from tests.released.test_released_volumes import RELEASED
from tests.revocation.site import FORM, query, signed
from tests.revocation.tenant import key_in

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


def sign_in(browser, url, passwords):
    """Return a function that waits until a page matches a pattern."""
    browser.trust_env, browser.headers["sec-fetch-site"] = False, "same-origin"
    browser.post(f"{url}sign-in", {"user": "admin", "password": passwords.admin})

    def sees(path, pattern):
        def is_shown():
            time.sleep(0.5)
            return re.search(pattern, text_of(lxml.html.fromstring(browser.get(url + path).text)))

        wait_for(is_shown, 60)

    return sees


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
        sees = sign_in(browser, url, passwords)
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


def test_the_nodes_of_one_folder_work_with_the_services_beside_them(tmp_path):
    flags = ("--nodes", "2", "--devices", "1", "--set", "control.agents=false")
    with (
        real_store(tmp_path / "data", *flags, "--services", ",".join(SERVICES)) as (cloud, *login),
        requests.Session() as browser,
    ):
        store, sees = Store(cloud), sign_in(browser, *login)
        of_ec2, of_control = (
            key_in(query(store.key, "iam", "CreateAccessKey", store.node)) for _ in range(2)
        )
        body = b"Action=DescribeKeyPairs&Version=2016-11-15"
        assert signed(of_ec2, "ec2", store.node.store, "POST", "/", FORM, body).status == 200
        assert store.s3("PUT", "/noted").status == store.s3("PUT", "/noted/a").status == 200
        tags = "/v20180820/tags/arn%3Aaws%3As3%3A%3A%3Anoted"
        signed(of_control, "s3", store.node.store, "GET", tags, {"x-amz-account-id": "demo"})
        sees("operator/audit", "arn:aws:s3:::noted")
        for key, service in ((of_ec2, "ec2"), (of_control, "s3")):
            sees("access", rf"Check {key[0]} [^·]* UTC {service}")
        assert not cloud.surprises()


@pytest.mark.skipif(not RELEASED.exists(), reason="`make test-long` builds 8d4f489d")
def test_the_console_in_a_cluster_with_an_older_node(tmp_path):
    with ExitStack() as stack, requests.Session() as browser:
        cloud = RunningCloud(tmp_path / "data")
        cloud.program = [str(RELEASED)]
        stack.callback(cloud.end)
        cloud.start("--nodes", "2", "--devices", "1", "--replicas", "2")
        assert cloud.stop() == 0
        stack.close()
        cloud.folder.nodes.unlink()  # as on two machines
        new, old = nodes = [RunningCloud(cloud.folder.node(number).root) for number in range(2)]
        old.program = cloud.program
        for node, services in ((old, "storage"), (new, "dashboard")):
            stack.callback(node.end)
            node.launch("--workers", "1", "--services", services)
        assert all(node.comes_up() for node in nodes)
        wait_for(lambda: {device["state"] for device in old.fleet()["devices"]} == {"up"})
        sees, store = sign_in(browser, *entrance(new)), Store(new)
        assert store.s3("PUT", "/mixed").status == 200
        sees("objects", "mixed Private")
        sees("access", "UTC s3")
        sees("operator/buckets", "mixed demo")
        sees("operator/performance", "older release")
        sees("operator/nodes", "Commit latency")
        assert not new.surprises() + old.surprises()
