"""Sends each row of `tables/` to a real MinIO and to Atoll, and compares the answers."""

from importlib import import_module
from pkgutil import iter_modules

import pytest

from atoll.testing import temporary_store
from tests.minio_comparison import tables
from tests.minio_comparison.callers import ROOT, ROOT_KEY, SECRET, USER, Server
from tests.minio_comparison.rows import Row, allow, mc, policy
from tests.minio_server import minio_server

pytestmark = [pytest.mark.long, pytest.mark.process]

USUAL_ACTIONS = (
    "s3:GetBucketLocation s3:ListBucket s3:GetObject s3:PutObject s3:DeleteObject "
    "s3:ListBucketMultipartUploads s3:ListMultipartUploadParts s3:AbortMultipartUpload"
)
SETUP = [
    Row(ROOT, mc(f"admin user add m {USER} {SECRET}")),
    Row(ROOT, mc("admin policy create m app p", p=policy(allow(USUAL_ACTIONS, "app-*")))),
    Row(ROOT, mc(f"admin policy attach m app --user {USER}")),
]
"""The limited user may list, read and write the buckets whose names begin with "app-"."""


@pytest.fixture(scope="module")
def servers(tmp_path_factory):
    folder = tmp_path_factory.mktemp("comparison")
    settings = (
        "--set=s3.minio_compatibility=true",
        f'--set=provision.access_key="{ROOT_KEY}"',
        f'--set=provision.secret_key="{SECRET}"',
    )
    with (
        minio_server(folder / "minio", (ROOT_KEY, SECRET)) as minio,
        temporary_store(*settings) as atoll,
    ):
        pair = (
            Server(minio.url, folder / "of-minio"),
            Server(atoll.endpoint_url, folder / "of-atoll"),
        )
        compare(SETUP, pair)
        yield pair


def compare(rows, servers):
    """Run all rows, and fail with those whose answers are not as the table says."""
    failures = []
    for row in rows:
        minio, atoll = (row.step.send(server.caller(row.caller)) for server in servers)
        if minio[0].outcome != row.outcome:
            problem = f"MinIO's outcome is not {row.outcome}"
        elif (minio[0] != atoll[0]) != bool(row.difference):
            problem = "the listed difference is gone" if row.difference else "the answers differ"
        else:
            continue
        failures.append(f"{row.caller}: {row.step.title}: {problem}")
        for name, (answer, details) in (("MinIO", minio), ("Atoll", atoll)):
            failures.append(f"    {name}: {tuple(answer)} {' '.join(details.split())[:400]}")
    if failures:
        pytest.fail("\n".join(failures), pytrace=False)


@pytest.mark.parametrize("table", [module.name for module in iter_modules(tables.__path__)])
def test_atoll_answers_as_minio_does(servers, table):
    compare(import_module(f"{tables.__name__}.{table}").ROWS, servers)
