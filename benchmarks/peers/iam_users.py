"""Keys of IAM users with the same policy, because most applications use such a key."""

from __future__ import annotations

import json
import subprocess
from collections.abc import Callable, Iterator
from contextlib import AbstractContextManager, contextmanager
from functools import partial
from pathlib import Path

import boto3

from benchmarks.cloud import Cloud
from benchmarks.load import HOST
from benchmarks.peers.client import BUCKET
from benchmarks.peers.stores import Peer, once_ready
from benchmarks.signing import REGION, Signer

NAME, SECRET = "application", "secret-of-the-application"
_RESOURCES = [f"arn:aws:s3:::{BUCKET}", f"arn:aws:s3:::{BUCKET}/*"]
_STATEMENT = {"Effect": "Allow", "Action": "s3:*", "Resource": _RESOURCES}
POLICY = json.dumps({"Version": "2012-10-17", "Statement": [_STATEMENT]})
_CLIENTS_PYTHON = Path(__file__).parents[2] / ".venv-clients/aws/bin/python"
_ADD_MINIO_USER = """
import json, sys
from minio import MinioAdmin
from minio.credentials import StaticProvider
endpoint, root, root_secret, name, secret, policy = sys.argv[1:]
admin = MinioAdmin(endpoint=endpoint, credentials=StaticProvider(root, root_secret), secure=False)
admin.user_add(name, secret)
admin.policy_add(name, policy=json.loads(policy))
admin.policy_set(name, user=name)
"""


def atoll_user(cloud: Cloud) -> Signer:
    """Create a user who may do everything in the benchmark's bucket."""
    owner = cloud.signer()
    session = boto3.Session(owner.access_key, owner.secret, region_name=REGION)
    iam = session.client("iam", endpoint_url=f"http://{HOST}:{cloud.port}")
    iam.create_user(UserName=NAME)
    iam.put_user_policy(UserName=NAME, PolicyName=NAME, PolicyDocument=POLICY)
    key = iam.create_access_key(UserName=NAME)["AccessKey"]
    return Signer(key["AccessKeyId"], key["SecretAccessKey"], cloud.port)


def with_iam_user(peer: Peer) -> Peer:
    """Return a peer that gets its requests from such a user. Only MinIO has IAM."""
    is_minio = peer.name.startswith("MinIO")
    return peer._replace(run=partial(_minio_user, peer.run)) if is_minio else peer


@contextmanager
def _minio_user(
    run: Callable[[Path], AbstractContextManager[Signer]], folder: Path
) -> Iterator[Signer]:
    with run(folder) as root:
        arguments = (f"{HOST}:{root.port}", root.access_key, root.secret, NAME, SECRET, POLICY)
        command = [_CLIENTS_PYTHON, "-c", _ADD_MINIO_USER, *arguments]
        once_ready(partial(subprocess.run, command, check=True, stdout=subprocess.DEVNULL))
        yield Signer(NAME, SECRET, root.port)
