"""A folder of root's is handed over, and no link leads the way out of it."""

import os
from contextlib import suppress
from pathlib import Path

import pytest

from atoll.world import DiskError, real_world
from atoll.world.ownership import FALLBACK_ID, open_shared, share, take_over

USER = 12345

pytestmark = [pytest.mark.root, pytest.mark.skipif(os.geteuid() != 0, reason="needs root")]


def test_only_what_is_in_the_folder_changes_hands(tmp_path: Path) -> None:
    outside, data = tmp_path / "outside", tmp_path / "data"
    (outside / "more").mkdir(parents=True)
    secret, other = outside / "secret", outside / "more" / "other"
    for path in (secret, other):
        path.write_text("root's")
    (data / "devices" / "d0").mkdir(parents=True)
    payload, theirs = data / "devices" / "d0" / "payload", data / "theirs"
    payload.write_text("x")
    theirs.write_text("x")
    os.chown(theirs, USER + 1, USER + 1)
    (data / "file-link").symlink_to(secret)
    (data / "folder-link").symlink_to(outside / "more")
    os.link(secret, data / "hard-link")
    os.mkfifo(data / "pipe")
    assert take_over(data, USER, USER) == [data / "hard-link"]
    for path in (data, data / "devices", data / "devices" / "d0", payload):
        assert (path.stat().st_uid, path.stat().st_gid) == (USER, USER)
    assert theirs.stat().st_uid == USER + 1
    for path in (secret, other, outside, outside / "more"):
        assert path.stat().st_uid == 0
    assert take_over(data, USER, USER) == [data / "hard-link"], "it may be repeated"


def test_root_writes_in_a_data_folder_as_its_owner_and_follows_no_link_of_theirs(tmp_path):
    data, secret, disk = tmp_path / "data", tmp_path / "secret", real_world().disk
    secret.write_text("root's")
    data.mkdir()
    (data / "cluster.json").touch()
    take_over(data, USER, USER)
    disk.make_folder(data / "a" / "b")
    disk.replace(data / "a" / "b" / "file", b"x")
    assert {path.stat().st_uid for path in data.rglob("*")} == {USER}
    for name, target in (("file.new", secret), ("folder", tmp_path)):
        (data / name).symlink_to(target)
        os.chown(data / name, USER, USER, follow_symlinks=False)
    with pytest.raises(DiskError):
        disk.replace(data / "file", b"x")
    with pytest.raises(OSError, match=r"link|directory"):
        open_shared(data / "folder" / "secret", os.O_WRONLY | os.O_TRUNC)
    assert (secret.read_text(), secret.stat().st_uid) == ("root's", 0)


def link_as(uid, link, target):
    link.symlink_to(target)
    os.lchown(link, uid, uid)


@pytest.mark.parametrize("path", ["file", "folder/secret", "top/roots/secret"])
def test_root_follows_no_link_of_the_system_user_even_without_a_cluster_file(tmp_path, path):
    data, secret = tmp_path / "data", tmp_path / "roots" / "secret"
    secret.parent.mkdir()
    secret.write_text("root's")
    data.mkdir()
    take_over(data, FALLBACK_ID, FALLBACK_ID)
    for name, target in (("file", secret), ("folder", secret.parent), ("top", tmp_path)):
        link_as(FALLBACK_ID, data / name, target)
    with pytest.raises(OSError, match="link"):
        open_shared(data / path, os.O_WRONLY | os.O_TRUNC)
    with suppress(OSError):
        share(data / path)
    assert (secret.read_text(), secret.stat().st_uid) == ("root's", 0)


def test_a_user_may_link_to_the_data_folder_and_to_a_disk_of_their_own(tmp_path):
    data, disk = tmp_path / "data", tmp_path / "disk"
    for folder in (data, disk):
        folder.mkdir()
        take_over(folder, USER, USER)
    (data / "cluster.json").touch()
    link_as(USER, tmp_path / "link", data)
    link_as(USER, data / "device", disk)
    for name in ("file", "device/file"):
        real_world().disk.replace(tmp_path / "link" / name, b"x")
        assert (data / name).stat().st_uid == USER
