"""Real guests on two hosts: they move, and are found again when a host is gone."""

import sys
from collections.abc import Iterator
from pathlib import Path

import pytest

sys.path.append(str(Path(__file__).parents[1] / "cloud"))  # for running_cloud

from real_user import BOOT, GLANCE, NOVA, PATIENCE_S, User, until
from two_hosts import TwoHosts, two_hosts

from compute.agent.place import guests_folder

pytestmark = [pytest.mark.long, pytest.mark.sandbox]

COUNT = """n=0; until [ -e /run/stop ]; do n=$((n + 1)); echo $n >>/root/count; sync; usleep 50000
done; echo $n >/run/last"""
RECOUNT = """touch /run/stop; until [ -s /run/last ]; do sleep 1; done
echo 3 >/proc/sys/vm/drop_caches; seq $(cat /run/last) | cmp - /root/count"""


@pytest.fixture
def hosts(tmp_path: Path, tiny_image: Path) -> Iterator[TwoHosts]:
    with two_hosts(tmp_path) as hosts:
        yield hosts
    assert hosts.one.surprises() == hosts.two.surprises() == []


@pytest.fixture
def user(hosts: TwoHosts) -> User:
    user = User(hosts.one.folder.root)
    until(lambda: user.hosts_up() == {"one", "two"})
    return user


def test_a_guest_moves_there_and_back_and_loses_no_write(hosts: TwoHosts, user: User) -> None:
    server_id = user.create(availability_zone="nova:one")
    assert user.becomes(server_id) == "one"
    boot = user.inside(f"({COUNT}) >/dev/null 2>&1 & {BOOT}")
    user.migrate_live(server_id, "two")
    assert user.inside(BOOT) == boot
    assert "ready after" in user.act(server_id, "os-getConsoleOutput", {})["output"]
    left = hosts.two.atoll("node", "leave", patience_s=PATIENCE_S)
    assert left.returncode == 0, left.stderr
    assert user.becomes(server_id) == "one"
    hosts.switch_off()
    assert user.inside(f"{RECOUNT} && {BOOT}") == boot


def test_copies_of_a_server_outlive_their_host(hosts: TwoHosts, user: User) -> None:
    first = user.create()
    user.first_boot(first)
    user.inside("echo original >/root/note; sync")
    user.act(first, "createImage", {"name": "copy"})
    image_id = user.named(f"{GLANCE}/images?status=active", "copy")["id"]
    user.ask("DELETE", f"{NOVA}/servers/{first}")
    copies = {name: user.create(name, imageRef=image_id) for name in ("a", "b", "c")}
    before = {name: user.becomes(id_) for name, id_ in copies.items()}
    assert set(before.values()) == {"one", "two"}
    boots = {name: user.inside(f"hostname >>/root/note; sync; {BOOT}", name) for name in copies}

    hosts.switch_off()
    until(lambda: {user.becomes(id_) for id_ in copies.values()} == {"one"})
    for name in copies:
        *note, boot = user.inside(f"cat /root/note; {BOOT}", name).split()
        assert note == ["original", name]
        assert (boot == boots[name]) == (before[name] == "one")

    hosts.switch_on()  # and starts none of them a second time
    until(lambda: not list(guests_folder(hosts.two.folder.root).iterdir()))
    assert {user.becomes(id_) for id_ in copies.values()} == {"one"}
