"""Runs the how-to pages on growing a cloud, and on losing nodes and disks."""

import json
import os
import shutil
import sys
from concurrent.futures import ThreadPoolExecutor

import boto3
import pytest

from atoll.releases import RELEASES
from tests.cloud.running_cloud import wait_for
from tests.cloud.volume_commands import qemu_io
from tests.cluster.machines import MachineShell, active_of, booted_machines
from tests.pages import HOW_TO, PATIENCE_S, ROOT, Reader, Shell

pytestmark = [pytest.mark.long, pytest.mark.sandbox(deadline_s=1800)]

ADDRESSES = {"192.168.1.": "198.18.0."}
QUICK = "[storage]\nwrite_deadline_s = 5\nreplication_interval_s = 2\n"
ALONE = "[server]\nworkers = 1\n[supervisor]\nready_deadline_s = 300\n"
OBJECTS = {f"o{size}": os.urandom(size) for size in (10, 100_000, 3_000_000)}
WITH_SERVER = pytest.param(True, marks=pytest.mark.guest, id="server")


def must(shell, command):
    status, output = shell.run(command)
    assert status == 0, output
    return output.strip()


def eventually(shell, command):
    """Return the output of a command, once it succeeds."""
    loop = f"until out=$({command} 2>&1); do sleep 3; ((SECONDS < {PATIENCE_S})) || break; done"
    return must(shell, f'{loop}; echo "$out"; ((SECONDS < {PATIENCE_S}))')


def s3(shell):
    names = "$AWS_ENDPOINT_URL $AWS_ACCESS_KEY_ID $AWS_SECRET_ACCESS_KEY"
    url, key, secret = must(shell, f"(. $ATOLL_DATA/credentials.env; echo {names})").split()
    assert url.startswith("http://127.")
    return boto3.client("s3", "us-east-1", None, True, None, url, key, secret)


def aws(words):
    return f"(. $ATOLL_DATA/credentials.env; aws --endpoint-url $AWS_ENDPOINT_URL s3 {words})"


def shell_on(machine, has_servers):
    """Return a shell on a machine whose data folder is empty, except for its settings."""
    shutil.rmtree(machine.folder.root)
    machine.folder.root.mkdir()
    shell = MachineShell(machine)
    with machine.folder.config_file.open("a") as file:
        file.write(QUICK + ("" if has_servers else '[control]\nservices = ["identity"]\n'))
    return shell


@pytest.fixture
def machines(tmp_path):
    (tmp_path / "objects").mkdir()
    for name, body in OBJECTS.items():
        (tmp_path / "objects" / name).write_bytes(body)
    with booted_machines(tmp_path) as machines:
        yield machines


def start_cluster(shells):
    first, *others = shells.values()
    token = must(first, "atoll cluster init").split()[-1]
    must(first, "atoll up --detach")
    for shell in others:
        must(shell, f"atoll node join {token}")
    with ThreadPoolExecutor() as threads:
        list(threads.map(lambda shell: must(shell, "atoll up --detach"), others))
    eventually(first, "atoll health")


def attach(shell, *flags, name="disk"):
    return json.loads(must(shell, f"atoll volume attach {name} --json {' '.join(flags)}"))["uri"]


def fill(shell, has_servers):
    """Store objects, a project, a server, and a volume whose writes are in an open segment."""
    must(shell, aws("mb s3://kept") + " && " + aws("sync ../objects s3://kept"))
    if has_servers:
        must(shell, "atoll launch tiny web --size nano")
        must(shell, "atoll ssh web 'echo written > /root/note && sync'")
    must(shell, "atoll volume create disk --size 16M && atoll identity project create kept")
    qemu_io(uri := attach(shell), "write -D 7 0 1M")
    return uri


def check(shell, has_servers):
    eventually(shell, "rm -rf copy; " + aws("sync s3://kept copy"))
    must(shell, "diff -r copy ../objects")
    eventually(shell, "(. $ATOLL_DATA/credentials.env; openstack project show kept)")
    qemu_io(attach(shell, "--take-over"), "read -D 7 0 1M", "write -D 8 1M 1M")
    if has_servers:
        assert eventually(shell, "atoll ssh web cat /root/note").endswith("written")


@pytest.mark.parametrize("origin", [WITH_SERVER, *(one for one in RELEASES if one != "0.1.0")])
def test_a_plain_cloud_grows(machines, origin):
    shells = {machine.name: shell_on(machine, origin is True) for machine in machines}
    one, page = shells["one"], Reader(HOW_TO / "grow.md", shells, ADDRESSES)
    if origin is not True:
        one.prologue.append(f"PATH={ROOT}/build/{RELEASES[origin]}/.venv/bin:$PATH")
    must(one, "atoll up --detach")
    uri = fill(one, origin is True)
    if origin is True:
        must(one, "atoll ssh web 'cp /proc/sys/kernel/random/boot_id /root'")
    else:
        one.prologue.pop()
    assert "run: atoll down" in one.run("atoll cluster init --address 198.18.0.1")[1]
    page.follow("Convert the first machine")
    qemu_io(uri, "read -D 7 0 1M")
    if origin is not True:
        eventually(one, "atoll upgrade finish")
    page.follow("Join the others")
    if origin is True:
        must(one, "atoll ssh web 'grep -f /root/boot_id /proc/sys/kernel/random/boot_id'")
    eventually(one, "atoll durability")
    machines[0].power_off()
    check(shells["two"], has_servers=False)


@pytest.mark.parametrize("has_servers", [False, WITH_SERVER])
def test_two_of_three_machines_are_lost(machines, has_servers):
    shells = {machine.name: shell_on(machine, has_servers) for machine in machines}
    page = Reader(HOW_TO / "recover-a-cluster.md", shells)
    start_cluster(shells)
    one, three = shells["one"], shells["three"]
    assert "nothing to recover" in must(three, "atoll cluster recover --yes")
    if has_servers:
        service = "(. $ATOLL_DATA/credentials.env; openstack compute service set three nova-compute"
        must(one, f"{service} --disable)")
    fill(one, has_servers)
    if has_servers:
        must(one, f"{service} --enable)")
    must(three, "atoll volume create own --size 16M")
    qemu_io(own := attach(three, name="own"), "write -D 9 0 1M")
    for machine in machines[:2]:
        machine.power_off()
    preview, report = page.follow("See what survives", "Recover")
    assert "/own" not in preview
    for output in (preview, report.partition("has a quorum again")[2]):
        assert "/disk: its last writes may be missing" in output
    qemu_io(own, "read -D 9 0 1M", "write 1M 4k")  # a surviving writer keeps its attachment
    check(three, has_servers)

    if not has_servers:
        machines[0].boot()
        one.run("timeout 10 atoll up --detach")
        assert "went on without the node" in one.run("atoll cluster recover --yes")[1]
        assert "the lineage of ring" in machines[2].folder.log.read_text()
        machines[0].power_off()
    shells |= {machine.name: shell_on(machine, has_servers) for machine in machines[:2]}
    page.follow("Add machines")
    active_of(machines)
    machines[2].power_off()
    check(shells["one"], has_servers=False)


def test_the_active_node_is_replaced(machines):
    shells = {machine.name: shell_on(machine, False) for machine in machines}
    start_cluster(shells)
    fill(shells["one"], False)
    machines[0].power_off()
    assert "still has a majority" in shells["two"].run("atoll cluster recover --yes")[1]
    shells["one"] = shell_on(machines[0], False)
    Reader(HOW_TO / "replace-a-node.md", shells).follow("A new machine takes its place")
    machines[1].power_off()
    check(shells["one"], False)


@pytest.fixture
def local_shell():
    """Creates nodes on loopback, and stops them because the next test needs their ports."""
    shells = {}

    def create(folder, settings):
        folder.mkdir()
        (folder / "atoll.toml").write_text(ALONE + settings)
        shells[folder] = Shell(folder.with_suffix(".home"), ATOLL_DATA=folder)
        return shells[folder]

    yield create
    for shell in shells.values():
        shell.run("atoll down")


def test_a_node_returns_after_the_tombstones_have_expired(tmp_path, local_shell):
    settings = f'[control]\nservices = ["storage"]\n{QUICK}reclaim_age_s = 60\nhandoff_delay_s = 10'
    shells = {name: local_shell(tmp_path / name, settings) for name in ("two", "a", "b", "one")}
    one, two = shells["one"], shells["two"]
    token = must(two, "atoll cluster init --name two --address 127.0.0.1").split()[-1]
    must(two, "atoll up --detach")
    others = list(shells)[1:]
    for number, name in enumerate(others, 2):  # before any starts, so that one change adds them
        must(shells[name], f"atoll node join {token} --name {name} --address 127.0.0.{number}")
    for name in others:
        must(shells[name], "atoll up --detach")

    def fleet():
        return json.loads(two.run("sleep 2; atoll status --json")[1])["fleet"]

    def has_settled(out=(), records_max=sys.maxsize):
        state = fleet()
        devices = state["devices"]
        return (
            state["rings"]["stage"] == "rest"
            and tuple(device["node_name"] for device in devices if device["is_out"]) == out
            and max(device["objects"] for device in devices) <= records_max
        )

    wait_for(has_settled, PATIENCE_S)
    client, names = s3(two), [f"deleted-{number}" for number in range(60)]
    client.create_bucket(Bucket="bucket")
    for name in ("kept", *names):
        client.put_object(Bucket="bucket", Key=name, Body=b"old")
    must(one, "atoll down")
    for name in names:
        client.delete_object(Bucket="bucket", Key=name)
    client.put_object(Bucket="bucket", Key="kept", Body=b"new")
    assert max(device["objects"] for device in fleet()["devices"]) > 30  # tombstones count
    wait_for(lambda: has_settled(("one",), 30), PATIENCE_S)

    page = Reader(HOW_TO / "replace-a-node.md", shells)
    page.follow("The machine returns")
    wait_for(lambda: has_settled((), 30), PATIENCE_S)
    client = s3(one)
    assert [entry["Key"] for entry in client.list_objects(Bucket="bucket")["Contents"]] == ["kept"]
    assert client.get_object(Bucket="bucket", Key="kept")["Body"].read() == b"new"
    for name in names:
        with pytest.raises(client.exceptions.NoSuchKey):
            client.get_object(Bucket="bucket", Key=name)
    must(one, "atoll down")
    page.follow("The cluster goes on without it")


def test_one_of_two_nodes_is_dead(tmp_path, local_shell):
    """Follows the section of that name in replace-a-node.md."""
    settings = f'[control]\nservices = ["identity"]\n{QUICK}'
    one, two = (local_shell(tmp_path / name, settings) for name in ("one", "two"))
    token = must(one, "atoll cluster init --name one --address 127.0.0.1").split()[-1]
    must(one, "atoll up --detach")
    must(two, f"atoll node join {token} --name two --address 127.0.0.2")
    must(two, "atoll up --detach")
    eventually(two, """atoll status --json | grep '"stage": "rest"'""")
    eventually(two, aws("mb s3://kept"))
    client = s3(two)
    for name, body in OBJECTS.items():
        client.put_object(Bucket="kept", Key=name, Body=body)
    must(one, "atoll down")

    with pytest.raises(client.exceptions.ClientError) as error:
        client.get_object(Bucket="kept", Key="o10")
    assert error.value.response["ResponseMetadata"]["HTTPStatusCode"] == 503
    assert two.run("atoll node remove one --timeout 30")[0] == 2
    must(two, "atoll cluster recover --yes")
    eventually(two, aws("ls s3://kept"))
    for name, body in OBJECTS.items():
        assert client.get_object(Bucket="kept", Key=name)["Body"].read() == body
    client.put_object(Bucket="kept", Key="after", Body=b"new")


def test_a_survivor_without_tables_names_the_one_that_has_them(tmp_path, local_shell):
    settings = f'[control]\nservices = ["identity"]\n{QUICK}'
    shells = {name: local_shell(tmp_path / name, settings) for name in "abcd"}
    first, second, *lost = shells.values()
    token = must(first, "atoll cluster init --name a --address 127.0.0.1").split()[-1]
    must(first, "atoll up --detach")
    for number, name in enumerate("bcd", 2):
        flags = f"--no-standby --name {name} --address 127.0.0.{number}"
        must(shells[name], f"atoll node join {token} {flags}")
    for shell in (second, *lost):
        must(shell, "atoll up --detach")
    eventually(first, """atoll status --json | grep '"stage": "rest"'""")
    must(first, "atoll identity project create kept")
    for shell in lost:
        must(shell, "atoll down")
    assert "node a has a newer copy" in second.run("atoll cluster recover --yes")[1]
    must(first, "atoll cluster recover --yes")
    eventually(second, "(. $ATOLL_DATA/credentials.env; openstack project show kept)")


def test_a_lone_node_loses_its_system_disk(tmp_path, local_shell):
    data, settings = tmp_path / "data", f'[control]\nservices = ["identity"]\n{QUICK}'
    shell = local_shell(data, settings)
    must(shell, "atoll up --detach --devices 3")
    client = s3(shell)
    client.create_bucket(Bucket="kept")
    for name, body in OBJECTS.items():
        client.put_object(Bucket="kept", Key=name, Body=body)
    must(shell, ". $ATOLL_DATA/credentials.env")
    must(shell, "openstack user create --password secret mallory")
    Reader(HOW_TO / "grow.md", {"one": shell}).follow("More copies on one machine")
    (tmp_path / "passphrase").write_text("long enough\n")
    must(shell, "atoll cluster backup-keys ../atoll.keys --passphrase-file ../passphrase")
    must(shell, "openstack user delete mallory && atoll identity project create last")
    must(shell, "atoll down")

    old = data.rename(tmp_path / "old")
    shell = local_shell(data, settings)
    (data / "devices").mkdir()
    for number in range(3):
        (old / "devices" / f"d{number}").rename(data / "devices" / f"d{(number + 1) % 3}")
    Reader(HOW_TO / "replace-the-system-disk.md", {"": shell}, {"/mnt/usb": ".."}).follow()
    assert "mallory" not in must(shell, "atoll identity user list")
    assert "last" in must(shell, "atoll identity project list")
    must(shell, "atoll fsck && atoll down")
    shutil.rmtree(data / "devices" / "d1")
    shell.run("atoll up --detach")
    for name, body in OBJECTS.items():
        assert s3(shell).get_object(Bucket="kept", Key=name)["Body"].read() == body
