"""Access keys, quotas, event targets and metrics."""

import json

import requests
from prometheus_client.parser import text_string_to_metric_families

from tests.cloud.running_cloud import wait_for
from tests.minio_comparison.callers import ROOT, SECRET, USER
from tests.minio_comparison.rows import FAILS, Row, allow, mc, policy, program, sdk

OBJECT = {"Bucket": "app-keys", "Key": "report"}
READ = policy(allow("s3:GetObject", "app-keys/*"))
INFO = "[0].[parentUser, accountStatus, impliedPolicy, name, description]"
KEYS = "[].[user, sort(svcaccs[].accessKey)]"
EXPIRES = "starts_with(to_string([0].expiration), '2')"
QUOTA = "[0].[quota, type]"
GONE = "InvalidAccessKeyId"
SERIES = {
    "cluster": (
        *("cluster_capacity_raw_total_bytes", "cluster_capacity_usable_free_bytes"),
        *("cluster_drive_offline_total", "cluster_nodes_online_total", "cluster_health_status"),
        *("s3_requests_total", "s3_requests_errors_total", "s3_requests_4xx_errors_total"),
    ),
    "node": ("node_drive_free_bytes", "node_drive_used_bytes", "node_drive_online_total"),
}


def create(name, flags="", **files):
    line = f"admin accesskey create m --access-key {name} --secret-key {SECRET} {flags}"
    return mc(line, "[0].accessKey", **files)


def scrape(caller, page, has_token=True):
    """Return the status, or the type and the labels' names of each of the page's `SERIES`."""
    token = json.loads(caller.mc("--json", "admin", "prometheus", "generate", "m").stdout)
    headers = {"Authorization": f"Bearer {token['bearerToken']}"} if has_token else {}
    url, shapes = f"{caller.url}/minio/v2/metrics/{page}", {}
    if not (response := requests.get(url, headers=headers, timeout=60)).ok:
        return response.status_code

    def is_complete():  # both servers publish their counts with a delay
        text = requests.get(url, headers=headers, timeout=60).text
        for family in text_string_to_metric_families(text):
            shapes.update({one.name: (family.type, sorted(one.labels)) for one in family.samples})
        return all(f"minio_{name}" in shapes for name in SERIES[page])

    assert response.headers["Content-Type"].startswith("text/plain")
    wait_for(is_complete)
    return [shapes[f"minio_{name}"] for name in SERIES[page]]


ROWS = [
    Row(ROOT, sdk("create_bucket", Bucket="app-keys")),
    Row(ROOT, create("roots")),
    Row(USER, create("full", "--name nightly --description backups")),
    Row(USER, create("narrow", "--policy p --expiry-duration 24h", p=READ)),
    Row(USER, mc("admin accesskey ls m", KEYS)),
    Row(ROOT, mc(f"admin accesskey ls m {USER} nobody --svcacc-only", KEYS)),
    Row(USER, mc("admin accesskey ls m --all"), FAILS),
    Row(USER, mc("admin user svcacct info m full", INFO)),
    Row(USER, mc("admin user svcacct info m roots"), FAILS),
    Row(USER, mc("admin accesskey rm m roots"), FAILS),
    Row(
        USER,
        mc("admin accesskey info m full"),
        FAILS,
        "The tested MinIO is older than this call of mc.",
    ),
    Row(ROOT, create("dated", "--expiry-duration 24h")),
    Row(ROOT, mc("admin accesskey edit m dated --name renamed")),
    Row(ROOT, mc("admin accesskey disable m dated")),
    Row(ROOT, mc("admin user svcacct enable m dated")),
    Row(ROOT, mc("admin user svcacct info m dated", EXPIRES)),
    Row(USER, create(USER.upper())),
    Row(ROOT, mc(f"admin accesskey rm m {USER.upper()}")),
    Row("full", sdk("put_object", **OBJECT)),
    Row("narrow", sdk("put_object", **OBJECT), "AccessDenied"),
    Row("narrow", create("wider"), difference="A key must not create one with more rights."),
    Row(ROOT, mc("admin accesskey disable m full")),
    Row("full", sdk("get_object", **OBJECT), GONE),
    Row(ROOT, mc("admin user svcacct info m full", INFO)),
    Row(ROOT, mc("admin user svcacct enable m full")),
    Row("full", sdk("get_object", **OBJECT)),
    Row(ROOT, mc("admin accesskey edit m full --policy p", p=READ)),
    Row("full", sdk("put_object", **OBJECT), "AccessDenied"),
    Row(ROOT, mc("admin accesskey edit m full --name renamed")),
    Row("full", sdk("put_object", **OBJECT), difference="An edit keeps the key's policy."),
    Row(
        USER,
        mc("admin accesskey edit m full --description mine"),
        FAILS,
        "Users may edit their keys, since they may also delete and create them.",
    ),
    Row(USER, mc("admin accesskey rm m full")),
    Row("full", sdk("get_object", **OBJECT), GONE),
    Row(ROOT, mc("quota info m/app-keys", QUOTA)),
    Row(ROOT, mc("quota set m/app-keys --size 1KiB", QUOTA)),
    Row(ROOT, mc("quota info m/app-keys", QUOTA)),
    Row(USER, mc("cp large m/app-keys/", large=bytes(range(251)) * 8), FAILS),
    Row(USER, mc("quota clear m/app-keys"), FAILS),
    Row(ROOT, mc("quota clear m/app-keys")),
    Row(USER, mc("cp large m/app-keys/")),
    Row(ROOT, mc("quota set m/missing --size 1KiB"), FAILS),
    Row(ROOT, mc("event add m/app-keys arn:minio:sqs::MISSING:webhook"), FAILS),
    Row(ROOT, program(scrape, "cluster")),
    Row(ROOT, program(scrape, "node")),
    Row(ROOT, program(scrape, "cluster", False)),
    Row(USER, program(scrape, "cluster")),
]
