"""MinIO's metrics addresses: who may scrape them, and that their values are true."""

import hmac
import json
from base64 import urlsafe_b64encode
from random import Random
from types import SimpleNamespace
from unittest.mock import AsyncMock

import pytest
from prometheus_client.parser import text_string_to_metric_families

from atoll.ticking import set_idle, share_ticks
from storage.minio.metrics import Sample, capacity_samples, exposition
from storage.model.errors import UnavailableError
from storage.model.policies import parse_policy
from storage.s3.settings import S3Settings
from tests.distinct import distinct_bytes
from tests.storage.minio.admin_steps import add_user, admin, minio_api

REQUESTS = {("GetObject", "2xx"): 7.0, ("GetObject", "4xx"): 2.0, ("UploadPart", "5xx"): 1.0}


def device(number, node="a:1", state="up", file_system="", **more):
    sizes = {"total_bytes": 900, "free_bytes": 600, "available_bytes": 300}
    fields = {"device": number, "node": node, "state": state, "file_system": file_system}
    return fields | sizes | {"weight": 1, "is_out": False, "class": ""} | more


@pytest.fixture
def is_public():
    return True


@pytest.fixture
async def root(monkeypatch, autojump_clock, is_public):
    status = {
        "nodes": [{"address": "a:1", "listen": "a:9000"}, {"address": "b:1"}],
        "devices": [device(0), device(1, state="failed"), device(2, "b:1", "silent")],
    }
    cluster = SimpleNamespace(
        address="a:1",
        status=AsyncMock(return_value=status),
        is_available=AsyncMock(return_value=False),
        s3_requests=lambda: REQUESTS,
    )
    async with minio_api(monkeypatch, S3Settings(minio_metrics_public=is_public), cluster) as api:
        yield api.clients["test:tester"]


def bearer(client, secret=None, **claims):
    claims = {"iss": "prometheus", "sub": client.access_key, "exp": 2**40} | claims
    parts = [json.dumps(part).encode() for part in ({"alg": "HS512", "typ": "JWT"}, claims)]
    signed = b".".join(urlsafe_b64encode(part).rstrip(b"=") for part in parts)
    signature = hmac.digest((secret or client.secret).encode(), signed, "sha512")
    return f"Bearer {signed.decode()}.{urlsafe_b64encode(signature).rstrip(b'=').decode()}"


async def get(s3, page, authorization=""):
    s3.app = s3.minio
    headers = {"authorization": authorization} if authorization else {}
    answer = await s3.anonymous.request("GET", f"/minio/v2/metrics/{page}", "", headers)
    s3.app = s3.plain
    return answer


def parse(text, server="a:1"):
    values = {}
    for family in text_string_to_metric_families(text.decode()):
        for sample in family.samples:
            assert sample.labels.pop("server") == server
            values[" ".join([sample.name[len("minio_") :], *sample.labels.values()])] = sample.value
    return values


@pytest.mark.parametrize("is_public", [False])
async def test_a_scrape_needs_a_token_of_the_operators_account(root):
    s3, monitor = root._s3, await add_user(root, "monitor", "diagnostics")
    for token in (bearer(root), bearer(monitor)):
        assert (await get(s3, "cluster", token)).status == 200
    for token in [
        *("", "Bearer", "Bearer a.b.c", "Bearer a.W10.c"),
        bearer(root, "another secret"),
        bearer(root).rpartition(".")[0] + ".",
        bearer(root, exp=1),
        bearer(root, exp=None),
        bearer(root, iss="another"),
        bearer(root, sub=["root"]),
        bearer(root, sub="\ud800"),
        bearer(s3.clients["other:admin"]),
        bearer(await add_user(root, "app", "readwrite")),
    ]:
        assert (await get(s3, "cluster", token)).status == 403, token
    await admin(root, "PUT set-user-status?accessKey=monitor&status=disabled")
    assert (await get(s3, "cluster", bearer(monitor))).status == 403


@pytest.mark.parametrize("is_public", [False])
async def test_a_scrape_of_an_idle_node_stores_no_use_of_its_key(root):
    s3 = root._s3
    s3.minio = AsyncMock(side_effect=s3.minio.__call__)
    share_ticks(Random(0))
    for idle in (False, True):
        set_idle(idle=idle)
        assert (await get(s3, "cluster", bearer(root))).status == 200
        scope = s3.minio.call_args.args[0]
        assert ("key" in scope["atoll"]) != idle


async def test_the_pages_of_a_degraded_cluster(root):
    await admin(root, "PUT set-bucket-quota?bucket=photos", {"size": 50})
    expected = {
        "cluster": {
            "cluster_nodes_online_total": 1,
            "cluster_nodes_offline_total": 1,
            "cluster_drive_online_total": 1,
            "cluster_drive_offline_total": 2,
            "cluster_health_status": 0,
            "cluster_capacity_raw_total_bytes": 900,
            "cluster_usage_total_bytes": 0,
            "s3_requests_total getobject": 9,
            "s3_requests_errors_total getobject": 2,
            "s3_requests_5xx_errors_total getobject": 0,
            "s3_requests_5xx_errors_total putobjectpart": 1,
        },
        "node": {"node_drive_offline_total": 1, "node_drive_used_bytes d0": 300},
        "bucket": {"bucket_quota_total_bytes photos": 50, "bucket_usage_total_bytes photos": 0},
    }
    for page, values in expected.items():
        assert parse((await get(root._s3, page)).body).items() >= values.items()
    assert (await get(root._s3, "resource")).status == 501


async def test_usage_includes_versions_and_parts_but_no_settings(root):
    bucket, key = {"Bucket": "photos"}, {"Bucket": "photos", "Key": "parts"}
    await root.call("PutBucketVersioning", **bucket, VersioningConfiguration={"Status": "Enabled"})
    await root.call("PutBucketTagging", **bucket, Tagging={"TagSet": [{"Key": "a", "Value": "b"}]})
    for size in (3, 40):
        await root.call("PutObject", **bucket, Key="plain", Body=distinct_bytes(size))
    key["UploadId"] = (await root.call("CreateMultipartUpload", **key))["UploadId"]
    etag = (await root.call("UploadPart", **key, PartNumber=1, Body=distinct_bytes(500)))["ETag"]
    parts = {"Parts": [{"PartNumber": 1, "ETag": etag}]}
    await root.call("CompleteMultipartUpload", **key, MultipartUpload=parts)
    for page, label in (("cluster", ""), ("bucket", " photos")):
        values = parse((await get(root._s3, page)).body)
        assert values[f"{page}_usage_total_bytes{label}"] == 543
        assert values[f"{page}_usage_object_total{label}"] == 2


async def test_unknown_usage_is_omitted(root, monkeypatch):
    monkeypatch.setattr(
        root._s3.memory.store, "list_containers", AsyncMock(side_effect=UnavailableError(""))
    )
    values = parse((await get(root._s3, "cluster")).body)
    assert "cluster_usage_total_bytes" not in values
    assert values["cluster_drive_offline_total"] == 2


@pytest.mark.parametrize(
    ("shape", "usable"), [("replicated:3", [600, 200]), ("ec:2+1", [1200, 400])]
)
def test_capacity_counts_a_file_system_once(shape, usable):
    devices = [device(0, file_system="x"), device(1, file_system="x"), device(2, state="filling")]
    devices += [device(3, is_out=True), device(4, state="failed")]
    samples = capacity_samples(devices, parse_policy(f"gold={shape}"))
    assert [sample.value for sample in samples] == [2700, 1800, *usable]


def test_any_name_can_be_a_label():
    name = 'a"\\\né'
    assert parse(exposition([Sample("x", 1, {"bucket": name})], "a:1")) == {f"x {name}": 1}


async def test_a_bucket_named_minio_keeps_its_objects(monkeypatch, autojump_clock):
    settings = S3Settings(minio_compatibility=True, minio_metrics_public=True)
    async with minio_api(monkeypatch, settings) as s3:
        root, path, data = s3.clients["test:tester"], "/minio/v2/metrics/node", distinct_bytes(9)
        await root.call("CreateBucket", Bucket="minio")
        s3.app = s3.minio
        assert (await s3.anonymous.request("PUT", path, "", None, data)).status == 403
        assert (await root.request("PUT", path, "", None, data)).status == 200
        assert (await root.request("GET", path)).body == data
