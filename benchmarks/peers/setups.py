"""Compares a shape of Atoll, used with an IAM user's key, with peers of the same shape."""

from __future__ import annotations

import json
import sys
from collections.abc import Iterator, Sequence
from contextlib import ExitStack
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import NamedTuple

import boto3

from benchmarks import clusters
from benchmarks.cloud import Cloud
from benchmarks.load import HOST
from benchmarks.peers import stores
from benchmarks.peers.client import BUCKET
from benchmarks.peers.contest import Contest
from benchmarks.peers.work import Work
from benchmarks.report import Row
from benchmarks.sandbox import sandboxed_rows
from benchmarks.signing import REGION, Signer


class Setup(NamedTuple):
    """A shape of Atoll, and the peers of the same shape."""

    name: str
    flags: Sequence[str]
    uses_tls: bool
    peers: Sequence[stores.Peer]
    works: Sequence[Work]


def one_node(*works: Work) -> Setup:
    """Return a single node with default settings, against MinIO and Garage."""
    peers = (stores.Peer("MinIO", stores.run_minio), stores.Peer("Garage", stores.run_garage))
    return Setup("one node", (), False, peers, works)


def cluster(shape: clusters.Setup, *works: Work, uses_tls: bool) -> Setup:
    """Return a cluster of `benchmarks.clusters` with other loads."""
    flags = ("--nodes", str(shape.nodes), "--policy", shape.policy)
    return Setup(shape.name, flags, uses_tls, (shape.peer,), works)


def run_suite(module: str, quick: bool) -> list[Row]:
    """Install the peers, and run a module that calls `print_rows` in a sandbox."""
    stores.install()
    return sandboxed_rows(module, *(["--quick"] if quick else []))


def print_rows(setups: Sequence[Setup]) -> None:
    """Measure inside the sandbox, and print the rows as JSON."""
    clusters.add_minio_host()
    quick = "--quick" in sys.argv
    print(json.dumps([row for setup in setups for row in _rows(setup, quick)]))


def iam_signer(cloud: Cloud) -> Signer:
    """Create an IAM user whose policy allows everything in the benchmark's bucket."""
    owner, user = cloud.signer(), {"UserName": "bench"}
    session = boto3.Session(owner.access_key, owner.secret, region_name=REGION)
    iam = session.client("iam", endpoint_url=f"http://{HOST}:{cloud.port}")
    resources = [f"arn:aws:s3:::{BUCKET}", f"arn:aws:s3:::{BUCKET}/*"]
    statement = {"Effect": "Allow", "Action": "s3:*", "Resource": resources}
    policy = json.dumps({"Version": "2012-10-17", "Statement": [statement]})
    iam.create_user(**user)
    iam.put_user_policy(**user, PolicyName="bench", PolicyDocument=policy)
    key = iam.create_access_key(**user)["AccessKey"]
    return Signer(key["AccessKeyId"], key["SecretAccessKey"], cloud.port)


def _rows(setup: Setup, quick: bool) -> Iterator[Row]:
    """Start the stores, and yield the rows of the setup's loads."""
    with ExitStack() as stack:
        folder = Path(stack.enter_context(TemporaryDirectory()))
        cloud = stack.enter_context(Cloud(folder / "atoll", setup.flags, uses_tls=setup.uses_tls))
        sizes = list(dict.fromkeys(work.size for work in setup.works if work.size.stored))
        contest = Contest(cloud, folder, quick, sizes, iam_signer(cloud))
        for peer in setup.peers:
            stack.enter_context(contest.joined_by(peer))
        for work in setup.works:
            judged, *others = contest.rows(work)
            judged["name"] = f"{setup.name}: {judged['name']}"
            yield from (judged, *others)
