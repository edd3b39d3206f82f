"""Reads with an IAM user's key and default settings, against MinIO and Garage.

- **One node** is compared with the faster of the two.
- **3 copies** are compared with Garage. Both sides encrypt the traffic between nodes.
- **2+2** is compared with MinIO. Neither side encrypts the traffic between nodes.

`benchmarks/clusters.py` describes the clusters and their limits. Each round first reads every
object once, because Atoll's large writes bypass the page cache, and those of its peers do not.
The suite runs in a sandbox, which needs root.
"""

from __future__ import annotations

import json
import sys
from collections.abc import Iterator, Sequence
from contextlib import ExitStack
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import NamedTuple

import boto3

from benchmarks.cloud import Cloud
from benchmarks.clusters import COPIES, FRAGMENTS, add_minio_host
from benchmarks.load import HOST
from benchmarks.peers import stores
from benchmarks.peers.client import BUCKET
from benchmarks.peers.contest import Contest
from benchmarks.peers.work import HUGE, LARGE, MEDIUM, SMALL, Work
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


SETUPS = (
    Setup(
        "one node",
        (),
        False,
        (stores.Peer("MinIO", stores.run_minio), stores.Peer("Garage", stores.run_garage)),
        (
            Work("HEAD", SMALL, 1, 2),
            Work("HEAD", SMALL, 32, 3),
            Work("GET", SMALL, 32, 6),
            Work("GET", MEDIUM, 32, 3),
            Work("GET", LARGE, 1, 1.5),
            Work("GET", HUGE, 1, 1.5),
        ),
    ),
    Setup(
        COPIES.name,
        ("--nodes", str(COPIES.nodes), "--policy", COPIES.policy),
        True,
        (COPIES.peer,),
        (Work("HEAD", SMALL, 32, 3), Work("GET", MEDIUM, 32, 2)),
    ),
    Setup(
        FRAGMENTS.name,
        ("--nodes", str(FRAGMENTS.nodes), "--policy", FRAGMENTS.policy),
        False,
        (FRAGMENTS.peer,),
        (Work("GET", LARGE, 1, 1.4), Work("GET", HUGE, 1, 1.1)),
    ),
)


def run(quick: bool) -> list[Row]:
    """Measure; a quick run has one round instead of five."""
    stores.install()
    return sandboxed_rows(__name__, *(["--quick"] if quick else []))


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
    with ExitStack() as stack:
        folder = Path(stack.enter_context(TemporaryDirectory()))
        cloud = stack.enter_context(Cloud(folder / "atoll", setup.flags, uses_tls=setup.uses_tls))
        sizes = list(dict.fromkeys(work.size for work in setup.works))
        contest = Contest(cloud, folder, quick, sizes, iam_signer(cloud))
        for peer in setup.peers:
            stack.enter_context(contest.joined_by(peer))
        for work in setup.works:
            judged, *others = contest.rows(work)
            judged["name"] = f"{setup.name}: {judged['name']}"
            yield from (judged, *others)


if __name__ == "__main__":
    add_minio_host()
    print(json.dumps([row for setup in SETUPS for row in _rows(setup, "--quick" in sys.argv)]))
