"""Replacing and revoking the driver's token while volumes are mounted."""

import time

import pytest

from tests.cloud.volume_commands import volume
from tests.storage.csi.driver import MIB, running_driver, running_store
from tests.storage.csi.test_csi_mounts import DATA, write

pytestmark = [pytest.mark.long, pytest.mark.sandbox]
POOL, VOLUME, OLD, NEW = (letter * 63 for letter in "pvon")  # for the longest export name


def test_a_mount_fails_only_with_the_token_that_attached_it(tmp_path):
    def use_new_token(name):
        token = volume(store, "token", "create", name, "--pool", POOL, "--quota", "1G")
        (tmp_path / "token").write_text(token["token"])

    with running_store(tmp_path) as store, running_driver(tmp_path, [store.port], 1) as (host,):
        use_new_token(OLD)
        host.create(VOLUME, 16 * MIB)
        path = host.mount(VOLUME)
        use_new_token(NEW)
        host.unmount(VOLUME)  # as when the node is drained
        host.mount(VOLUME)
        volume(store, "token", "revoke", OLD)
        write(path / "kept")

        volume(store, "token", "revoke", NEW)
        start_s = time.monotonic()
        with pytest.raises(OSError):
            write(path / "lost")
        host.node("NodeUnpublishVolume", volume_id=VOLUME, target_path=str(path))
        staged = f"{host.folder}/{VOLUME} staged"
        host.node("NodeUnstageVolume", volume_id=VOLUME, staging_target_path=staged)
        assert time.monotonic() - start_s < 30
        assert not list(host.folder.glob("boot-*/*"))

        use_new_token("third")
        assert (host.mount(VOLUME) / "kept").read_bytes() == DATA
        host.unmount(VOLUME)
