"""What a cluster of 0.3.0 or later was made to store, and how it is found again.

The folder "data" has four nodes. "remote" is a second cloud: the source of its imports and the
target of its off-site backups. Its address is stored, so both run in a sandbox.
"""

import json
from contextlib import contextmanager

from tests.cloud.running_cloud import ATOLL, RunningCloud, wait_for
from tests.cloud.volume_commands import qemu_io
from tests.released import stored
from tests.released.stored import client, content

FLAGS = ("--workers=1", "--set=supervisor.ready_deadline_s=300")
SHAPE = ("--nodes=4", "--devices=1", "--policy=3", "--policy=cold=ec:2+2,class=GLACIER")
SHARDING = ("--set=storage.shard_rows_max=20", "--set=storage.shard_interval_s=0.5")
REMOTE = "127.0.0.1:9100"
CLASSES = ("STANDARD", "GLACIER")
KINDS = {"plain": (0, 1000, 20_000, 100_000, 300_000, 3_000_000), "encrypted": (1000, 20_000)}
"""Sizes of objects. Encrypted ones do not shrink in the archive, so they are small."""
WRITES = [(number * 41 % 256 * 4096, number + 1) for number in range(40)]
"""Offsets and patterns of a volume's blocks; a snapshot has the first half."""
IMPORTS = ("copied", "pending")


@contextmanager
def running(folder, *flags, program=ATOLL):
    """Yield the cluster and the remote cloud; end both with SIGKILL."""
    cloud, remote = RunningCloud(folder / "data"), RunningCloud(folder / "remote")
    cloud.program = remote.program = program
    nodes = [RunningCloud(cloud.folder.node(index).root) for index in range(4)]
    try:
        remote.start(*FLAGS, "--listen", REMOTE)
        cloud.start(*FLAGS, *stored.FLAGS, *SHARDING, *flags)
        yield cloud, remote
    finally:
        for one in (cloud, *nodes, remote):
            one.end()


def atoll(cloud, *arguments, node=0):
    """Run a command on a node, which must succeed; return its output."""
    data = cloud.folder.root if node is None else cloud.folder.node(node).root
    done = cloud.atoll(*map(str, arguments), "--data", str(data), patience_s=180)
    assert done.returncode == 0, done.stdout + done.stderr
    return done.stdout


def history(s3, bucket):
    """Return every version and delete marker of a bucket, in a form that JSON preserves."""
    pages = s3.get_paginator("list_object_versions").paginate(Bucket=bucket, MaxKeys=25)
    fields = ("Key", "VersionId", "ETag", "StorageClass", "LastModified", "IsLatest")
    rows = pages.search("[Versions, DeleteMarkers][]")
    return sorted([str(row.get(field)) for field in fields] for row in rows)


def _tiered_objects():
    for class_ in CLASSES:
        for kind, sizes in KINDS.items():
            for size_bytes in sizes:
                yield f"{class_}/{kind}/{size_bytes}", class_, content(size_bytes, kind)


def _fill_history(s3, bucket, keys):
    s3.create_bucket(Bucket=bucket)
    s3.put_bucket_versioning(Bucket=bucket, VersioningConfiguration={"Status": "Enabled"})
    for number in range(keys + keys // 2):
        s3.put_object(Bucket=bucket, Key=f"{number % keys} ü", Body=b"%d" % number)
        if number % 10 == 3:
            s3.delete_object(Bucket=bucket, Key=f"{number % keys} ü")


def fill(cloud, remote):
    """Fill a new cluster; return what the checks need."""
    folder, s3 = cloud.folder.root.parent, client(cloud, "s3")
    _fill_history(s3, "sharded", 60)
    for key, class_, body in _tiered_objects():
        encryption = {"ServerSideEncryption": "AES256"} if "encrypted" in key else {}
        s3.put_object(Bucket="sharded", Key=key, Body=body, StorageClass=class_, **encryption)
    objects = stored.store(cloud)
    client(cloud, "iam").create_instance_profile(InstanceProfileName="web")
    atoll(cloud, "identity", "project", "create", "logged", node=None)
    (folder / "secret").write_text(remote.credentials()["AWS_SECRET_ACCESS_KEY"])
    key = remote.credentials()["AWS_ACCESS_KEY_ID"], "--secret-file", folder / "secret"
    backup = _fill_volume(cloud, remote, key)
    _fill_imports(cloud, remote, key)
    atoll(cloud, "cluster", "backup-keys", folder / "keys", "--passphrase-file", folder / "secret")
    wait_for(lambda: "shards replaced" in cloud.errors, 120)
    histories = {bucket: history(s3, bucket) for bucket in ("sharded", *IMPORTS)}
    return {"store": objects, "histories": histories, "offsite": backup}


def _fill_volume(cloud, remote, key):
    atoll(cloud, "volume", "create", "disk", "--size", "1M")
    uri = json.loads(atoll(cloud, "volume", "attach", "disk", "--json"))["uri"]
    writes = [f"write -P {pattern} {offset} 4k" for offset, pattern in WRITES]
    qemu_io(uri, *writes[:20])
    atoll(cloud, "volume", "snapshot", "disk", "half")
    atoll(cloud, "volume", "backup", "disk@half", "kept")
    client(remote, "s3").create_bucket(Bucket="backups")
    target = "far", f"http://{REMOTE}/backups", "--access-key", *key
    key_file = cloud.folder.root.with_name("far.key")
    atoll(cloud, "volume", "offsite", "add-target", *target, "--new-key-file", key_file)
    atoll(cloud, "volume", "offsite", "schedule", "disk", "far", "--last", "9")
    atoll(cloud, "volume", "offsite", "run", "disk", "far")
    qemu_io(uri, *writes[20:])
    return json.loads(atoll(cloud, "volume", "offsite", "list", "far", "--json"))


def _fill_imports(cloud, remote, key):
    """Leave one import that has copied everything, and one that has copied nothing."""
    for name in IMPORTS:
        _fill_history(client(remote, "s3"), name, 6)
    source = "--from", f"http://{REMOTE}", "--user", *key
    atoll(cloud, "import", "run", "copied", *source, "--bucket", "copied")
    for node in range(4):
        atoll(cloud, "keeper", "pause", "importer", node=node)
    atoll(cloud, "import", "run", "pending", *source, "--bucket", "pending", "--no-wait")
    s3 = client(cloud, "s3")
    for name in IMPORTS:  # no later run may bring these back
        version = s3.head_object(Bucket=name, Key="5 ü")["VersionId"]
        s3.delete_object(Bucket=name, Key="5 ü", VersionId=version)


def check_objects(cloud, facts):
    s3 = client(cloud, "s3")
    assert history(s3, "sharded") == facts["histories"]["sharded"]
    for key, class_, body in _tiered_objects():
        response = s3.get_object(Bucket="sharded", Key=key)
        assert (response.get("StorageClass", "STANDARD"), response["Body"].read()) == (class_, body)
    s3.put_object(Bucket="sharded", Key="new", Body=b"new", IfNoneMatch="*")
    assert s3.list_objects_v2(Bucket="sharded", Prefix="new")["KeyCount"] == 1
    stored.check(cloud, facts["store"])
    client(cloud, "iam").get_instance_profile(InstanceProfileName="web")


def check_volume(cloud, name, writes):
    expected, path = bytearray(2**20), cloud.folder.root.with_name(f"{name}.raw")
    for offset, pattern in writes:
        expected[offset : offset + 4096] = bytes([pattern]) * 4096
    atoll(cloud, "volume", "export", name, path)
    is_equal = path.read_bytes() == expected  # too large for a diff
    assert is_equal, name


def check_imports(cloud, facts):
    s3 = client(cloud, "s3")
    for name in IMPORTS:
        assert history(s3, name) == facts["histories"][name]
        assert s3.get_object(Bucket=name, Key="0 ü")["Body"].read() == b"6"
