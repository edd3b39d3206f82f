"""No request that is sent after a revocation was acknowledged is served, by any worker or node."""

import threading
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from functools import partial

import pytest
from botocore.credentials import Credentials

from atoll.cluster import secret_of
from atoll.world import real_world
from identity.bootstrap import first_passwords
from tests.cloud.running_cloud import wait_for
from tests.cloud.swift_client import SwiftClient
from tests.cluster.test_cluster_joining import free_address
from tests.compute.aws_iam import allow, deny, document
from tests.native_reads.store import key_in, running_store, signed
from tests.revocation.site import request, succeeded
from tests.revocation.site import signed as send_signed
from tests.revocation.tenant import by_password

pytestmark = [pytest.mark.process, pytest.mark.slow]
READ = document(allow("s3:GetObject"))
CONNECTIONS = 6
PAUSE_S = 0.005


@contextmanager
def reading(store, key, bucket):
    """Read natively on several connections; afterwards, all reads must be refused."""
    revoked = threading.Event()

    def read(number):
        with store.connect(number) as connection:
            head = signed(key, connection.address, "HEAD", f"/{bucket}/object")
            connection.warm_up(head)
            warm.add(number)
            while not revoked.wait(PAUSE_S):
                connection.call(head)
            return connection.call(head).status

    warm = set()
    with ThreadPoolExecutor(CONNECTIONS) as pool:
        readers = [pool.submit(read, number) for number in range(CONNECTIONS)]
        try:
            wait_for(lambda: len(warm) == CONNECTIONS or any(one.done() for one in readers))
            yield
        finally:
            revoked.set()
    assert {one.result() for one in readers} <= {400, 403, 404}


def new_bucket(store, name, key=None):
    s3 = store.s3 if key is None else store.client("s3", key)
    s3.create_bucket(Bucket=name)
    s3.put_object(Bucket=name, Key="object", Body=name.encode())
    return name


# Each of these returns a key that may read a bucket, and a function that takes this right away.


def iam_key(store, bucket):
    key = store.add_user(bucket, READ)
    inactive = {"UserName": bucket, "AccessKeyId": key.access_key, "Status": "Inactive"}
    return key, partial(store.iam.update_access_key, **inactive)


def user_policy(store, bucket):
    revoke = partial(store.iam.delete_user_policy, UserName=bucket, PolicyName="p")
    return store.add_user(bucket, READ), revoke


def role(store, bucket):
    trust = {"Effect": "Allow", "Action": "sts:AssumeRole", "Principal": {"AWS": "*"}}
    created = store.iam.create_role(RoleName=bucket, AssumeRolePolicyDocument=document(trust))
    store.iam.put_role_policy(RoleName=bucket, PolicyName="p", PolicyDocument=READ)
    session = store.sts.assume_role(RoleArn=created["Role"]["Arn"], RoleSessionName="job")
    revoke = partial(store.iam.delete_role_policy, RoleName=bucket, PolicyName="p")
    return key_in(session["Credentials"]), revoke


def bucket_policy(store, bucket):
    denial = document({**deny("s3:GetObject"), "Principal": "*"})
    return store.key, partial(store.s3.put_bucket_policy, Bucket=bucket, Policy=denial)


def swift_acl(store, bucket):
    def set_acl(acl):
        with SwiftClient(store.cloud) as swift:
            path = f"{swift.login.path}/{bucket}"
            headers = {"x-auth-token": swift.login.token, "x-container-read": acl}
        succeeded(request(store.addresses[0], "POST", path, headers))

    set_acl(".r:*")
    return None, partial(set_acl, "")


def minio_user(store, bucket):
    admin = store.key.access_key, store.key.secret_key
    target = f"/minio/admin/v3/set-user-status?accessKey={bucket}&status=disabled"
    revoke = partial(send_signed, admin, "s3", store.addresses[0], "PUT", target)
    return store.add_user(bucket, READ), lambda: succeeded(revoke())


def stored_key(store, _):
    lines = store.cloud.atoll("key", "create").stdout.splitlines()
    key = Credentials(*(line.partition("=")[2] for line in lines))
    return key, lambda: store.cloud.atoll("key", "delete", key.access_key).check_returncode()


def file_user(store, bucket):
    account = store.cloud.credentials()["ST_USER"].partition(":")[0]
    path, key = store.cloud.storage.users, Credentials("FILEUSER", "s" * 40)
    before = path.read_text()

    def write(text):
        path.write_text(text)
        store.cloud.atoll("reload").check_returncode()

    entry = f'name = "{account}:{bucket}"\nkey = "long-secret"\nroles = ["admin"]\n'
    write(f'{before}\n[[user]]\n{entry}access_key = "FILEUSER"\nsecret_key = "{key.secret_key}"\n')
    return key, partial(write, before)


def check(store, *revocations):
    for revocation in revocations:
        bucket = new_bucket(store, revocation.__name__.replace("_", "-"))
        key, revoke = revocation(store, bucket)
        with reading(store, key, bucket):
            revoke()


def test_a_revocation_ends_the_grants_of_all_workers(tmp_path):
    with running_store(tmp_path, "one node", "--workers", "2") as store:
        check(store, iam_key, bucket_policy)


@pytest.mark.long
@pytest.mark.parametrize("shape", ["one node", "one copy", "three copies"])
def test_every_way_to_revoke_ends_grants(tmp_path, shape):
    is_alone = shape == "one node"
    with running_store(tmp_path, shape, "--workers", "2" if is_alone else "1") as store:
        check(store, iam_key, user_policy, role, bucket_policy, swift_acl, minio_user, stored_key)
        check(store, *[file_user] * is_alone)


@pytest.mark.long
def test_identity_ends_grants(tmp_path):
    control = free_address()
    flags = ("--services", "identity", "--workers", "2", "--set", f"control.listen={control}")
    with running_store(tmp_path, "one node", *flags) as store:
        password = first_passwords(secret_of(store.cloud.folder.root, real_world())).admin
        login = by_password("admin", {"project": {"id": "demo"}}, password)
        response = succeeded(request(control, "POST", "/identity/v3/auth/tokens", {}, login))
        headers = {"x-auth-token": response.headers["x-subject-token"]}

        def keystone(method, path, **body):
            return succeeded(request(control, method, f"/identity/v3{path}", headers, body or b""))

        member = keystone("GET", "/roles?name=member").json["roles"][0]["id"]
        for name in ("key", "role", "user", "project"):
            project = keystone("POST", "/projects", project={"name": name}).json["project"]["id"]
            user = keystone("POST", "/users", user={"name": name}).json["user"]["id"]
            assignment = f"/projects/{project}/users/{user}/roles/{member}"
            keystone("PUT", assignment)
            keys = f"/users/{user}/credentials/OS-EC2"
            created = keystone("POST", keys, tenant_id=project).json["credential"]
            key = Credentials(created["access"], created["secret"])
            method, path, body = {
                "key": ("DELETE", f"{keys}/{key.access_key}", {}),
                "role": ("DELETE", assignment, {}),
                "user": ("PATCH", f"/users/{user}", {"user": {"enabled": False}}),
                "project": ("PATCH", f"/projects/{project}", {"project": {"enabled": False}}),
            }[name]
            with reading(store, key, new_bucket(store, name, key)):
                keystone(method, path, **body)
