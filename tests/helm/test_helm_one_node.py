"""The chart's default, one node, in a real Kubernetes."""

import pytest
import requests
from botocore.exceptions import ClientError

from tests.cloud.running_cloud import wait_for
from tests.helm.cluster import needs_helm, needs_image
from tests.helm.objects import Objects, client

pytestmark = [pytest.mark.long, pytest.mark.sandbox, needs_helm, needs_image]
READ = {"Effect": "Allow", "Action": "s3:GetObject", "Resource": "arn:aws:s3:::photos/*"}
AWKWARD_SECRET = "-a b'c\"$(d)@e:f"
VALUES = {
    "buckets": [
        {"name": "photos", "versioning": True},
        {"name": "site", "anonymous": "download", "objectLock": True},
    ],
    "policies": {"read-photos": {"Version": "2012-10-17", "Statement": [READ]}},
    "users": [
        {"name": "writer", "policies": ["readwrite"]},
        {"name": "reader", "policies": ["read-photos"], "existingSecret": "reader"},
    ],
    "metrics": {"enabled": True},
}


def status(url, **headers):
    return requests.get(url, headers=headers, timeout=60).status_code


def test_install_upgrade_and_reinstall(cluster):
    cluster.create("Secret", "reader", stringData={"secretKey": AWKWARD_SECRET})
    cluster.deploy(VALUES)
    secret, url = cluster.secret(), cluster.url()
    objects = Objects(writer := client(url, "writer", secret["user-writer"]))
    objects.add(10)
    assert writer.get_bucket_versioning(Bucket="photos")["Status"] == "Enabled"
    writer.get_object_lock_configuration(Bucket="site")
    writer.put_object(Bucket="site", Key="0")
    assert (status(f"{url}/site/0"), status(f"{url}/photos/0")) == (200, 403)
    objects.s3 = client(url, "reader", AWKWARD_SECRET)
    objects.check()
    with pytest.raises(ClientError, match="AccessDenied"):
        objects.add(1)
    assert status(cluster.url(9001), Accept="text/html") == 200
    assert status(f"{url}/-/metrics") != 200
    assert status(f"{url}/-/metrics", Authorization=f"Bearer {secret['metricsToken']}") == 200

    secret["secretKey"] = "another root key"
    changes = {
        "auth": {"secretKey": secret["secretKey"]},
        "settings": {"s3": {"buckets_max": 2}},
        "users": [{"name": "writer", "policies": []}],
    }
    cluster.deploy(VALUES | changes, "--wait")
    objects.check()
    with pytest.raises(ClientError, match="AccessDenied"):
        writer.put_object(Bucket="site", Key="1")
    output = cluster.deploy(VALUES | changes | {"buckets": [{"name": "third"}]}, fails=True)
    assert "TooManyBuckets" in output

    cluster.helm("uninstall", "atoll", "--wait", "--cascade=foreground")
    wait_for(lambda: not cluster.ready_pods())
    cluster.deploy({"buckets": [{"name": "third"}]}, "--wait")
    assert cluster.secret() == secret
    objects.s3 = client(cluster.url(), "admin", secret["secretKey"])
    objects.check()
