"""With their default settings and an IAM user's key, real clients read natively.

The index is locked in memory. Reads from a cold one are left to Python's threads by design, and
some virtual machines evict their page cache all the time. The clients start once the compaction
that follows an upload has replaced the index.
"""

import mmap
import shutil
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from functools import partial

import pytest

from storage.device.index_environment import spare_folder
from storage.writer.index_space import INTERVAL_S
from tests.clients.clients import ROOT
from tests.clients.s3.bench import Bench, contents
from tests.cloud.running_cloud import wait_for
from tests.compute.aws_iam import allow, document
from tests.distinct import distinct_bytes
from tests.minio_server import PREFIX as MINIO
from tests.native_reads.store import ID_PREFIX_LENGTH, running_store, signed
from tests.tiers import needs

pytestmark = pytest.mark.long
NATIVE_SHARE_MIN = 0.95
MAP_LOCKED = 0x2000
FILES = {
    f"folder {number % 7}/ü+{number}": distinct_bytes((100, 4096, 70_000)[number % 3], number)
    for number in range(1000)
} | {"large": distinct_bytes(20_000_000)}
DUCKDB = ROOT / "build" / "duckdb"
BOTO3_PROGRAM = """
import boto3, pathlib
s3 = boto3.client("s3")
for page in s3.get_paginator("list_objects_v2").paginate(Bucket="files"):
    for entry in page["Contents"]:
        path = pathlib.Path("down", entry["Key"])
        path.parent.mkdir(parents=True, exist_ok=True)
        s3.download_file("files", entry["Key"], str(path))
"""
DUCKDB_PROGRAM = """
import duckdb, os, sys
scheme, _, address = os.environ["AWS_ENDPOINT_URL"].partition("://")
duckdb.sql(f"LOAD '{sys.argv[1]}'")
duckdb.sql(f"SET ca_cert_file = '{os.environ.get('SSL_CERT_FILE', '')}'")
duckdb.sql(f'''CREATE SECRET (TYPE s3, ENDPOINT '{address}', USE_SSL {scheme == "https"},
    URL_STYLE 'path', KEY_ID '{os.environ["AWS_ACCESS_KEY_ID"]}',
    SECRET '{os.environ["AWS_SECRET_ACCESS_KEY"]}')''')
for statement in sys.argv[2:]:
    print(duckdb.execute(statement).fetchall())
"""


@pytest.fixture(scope="module", params=["one node", "one node, TLS"])
@needs("process", "root")
def store(request, tmp_path_factory):
    with running_store(tmp_path_factory.mktemp("clients"), request.param) as store:
        for bucket in ("files", "tables"):
            store.s3.create_bucket(Bucket=bucket)
        with ThreadPoolExecutor(4) as pool:
            put = partial(store.s3.put_object, Bucket="files")
            list(pool.map(lambda name: put(Key=name, Body=FILES[name]), FILES))
        yield store


@contextmanager
def warm_index(store):
    time.sleep(2 * INTERVAL_S + 1)  # a compaction starts after one whole interval without writes
    [folder] = store.cloud.folder.root.glob("devices/*/index")
    wait_for(lambda: not spare_folder(folder).exists())
    with (
        (folder / "data.mdb").open("rb") as file,
        mmap.mmap(file.fileno(), 0, mmap.MAP_SHARED | MAP_LOCKED, mmap.PROT_READ),
    ):
        with store.connect() as connection:
            connection.warm_up(signed(store.key, connection.address, "HEAD", "/files/large"))
        yield


def by_boto3(bench):
    bench.run(bench.installed("boto3", "python"), "-c", BOTO3_PROGRAM)


def by_awscli(bench):
    bench.run(bench.installed("awscli", "aws"), "s3", "sync", "--quiet", "s3://files", "down")


def by_rclone(bench):
    if not shutil.which("rclone"):
        pytest.skip("rclone is not installed")
    bench.variables.pop("AWS_CA_BUNDLE", None)  # rclone cannot use it, and has SSL_CERT_FILE
    remote = f":s3,provider=Other,env_auth,endpoint='{bench.endpoint}':files"
    bench.run("rclone", "sync", remote, "down")


def by_mc(bench):
    if not (MINIO / "bin" / "mc").exists():
        pytest.skip("mc is not installed; see tools/long/minio.sh")
    key = f"{bench.variables['AWS_ACCESS_KEY_ID']}:{bench.variables['AWS_SECRET_ACCESS_KEY']}"
    bench.variables["MC_HOST_atoll"] = bench.endpoint.replace("://", f"://{key}@")
    bench.run(MINIO / "bin" / "mc", "--quiet", "mirror", "atoll/files", "down")


def run_duckdb(bench, statement):
    extension = next(DUCKDB.rglob("httpfs.duckdb_extension"), None)
    if extension is None:
        pytest.skip("DuckDB is not installed; see tools/long/duckdb.sh")
    return bench.run(DUCKDB / "bin" / "python", "-c", DUCKDB_PROGRAM, extension, statement)


def write_table(bench):
    rows = "SELECT range AS n, range % 400 AS part, md5(range::text) AS t FROM range(400000)"
    run_duckdb(bench, f"COPY ({rows}) TO 's3://tables/t' (FORMAT parquet, PARTITION_BY part)")


def by_duckdb(bench):
    query = "SELECT sum(n) FROM 's3://tables/t/*/*.parquet' WHERE t = md5(n::text)"
    output = run_duckdb(bench, query)
    assert output.endswith(f"[({sum(range(400000))},)]\n")  # after a progress bar


def object_reads(store, user):
    """Return for each of a user's GETs and HEADs of objects whether it was served natively."""
    with store.connect() as connection:
        last = connection.call(signed(None, connection.address, "HEAD", "/no-bucket/x")).id
    wait_for(lambda: last in store.logged())
    return [
        line["request_id"][:ID_PREFIX_LENGTH] != last[:ID_PREFIX_LENGTH]
        for line in store.logged().values()
        if line.get("user", "").endswith(f":{user}")
        and line["method"] in ("GET", "HEAD")
        and "/" in line["target"].partition("?")[0].strip("/")
    ]


@pytest.mark.parametrize("client", [by_boto3, by_awscli, by_rclone, by_mc, by_duckdb])
def test_nearly_all_reads_are_native(store, tmp_path, client):
    key, bench = (
        store.add_user(client.__name__, document(allow("s3:*"))),
        Bench(store.cloud, tmp_path),
    )
    bench.variables |= {
        "AWS_ENDPOINT_URL": store.url,
        "AWS_ACCESS_KEY_ID": key.access_key,
        "AWS_SECRET_ACCESS_KEY": key.secret_key,
    }
    if store.tls:
        bench.variables |= dict.fromkeys(
            ("AWS_CA_BUNDLE", "SSL_CERT_FILE"), str(store.authority_file)
        )
    if client is by_duckdb:
        write_table(bench)
    with warm_index(store):
        client(bench)
    assert client is by_duckdb or contents(tmp_path / "down") == FILES
    reads = object_reads(store, client.__name__)
    print(f"{client.__name__}: {sum(reads)} of {len(reads)} reads were native")  # noqa: T201
    assert len(reads) >= 400
    assert sum(reads) >= NATIVE_SHARE_MIN * len(reads)
