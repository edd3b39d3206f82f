"""`atoll compute`, against a running cloud with two simulated hosts."""

from pathlib import Path

import pytest

from tests.compute.real_user import User, until
from tests.compute.simulated_hosts import simulated_cloud

pytestmark = [pytest.mark.long, pytest.mark.sandbox]


def test_a_host_is_drained(tmp_path: Path, tiny_image: Path) -> None:
    with simulated_cloud(tmp_path / "data") as cloud:
        user = User(cloud.folder.root)
        until(lambda: user.hosts_up() == {"one", "two"})
        ids = [user.create(name, availability_zone="nova:one") for name in "abc"]
        assert {user.becomes(one) for one in ids} == {"one"}
        user.act(ids[1], "os-stop")
        user.act(ids[2], "suspend")
        done = cloud.atoll("compute", "drain", "one", patience_s=240)
        assert "still has 1 of its servers" in done.stderr, done
        assert "while it is in vm_state suspended" in done.stdout
        assert (user.becomes(ids[0]), user.becomes(ids[1], "SHUTOFF")) == ("two", "two")
        _, *rows = cloud.atoll("compute", "hosts").stdout.splitlines()
        assert sorted(row.split()[:5] for row in rows) == [
            ["one", "nova", "up", "disabled", "1"],
            ["two", "nova", "up", "enabled", "2"],
        ]
        _, cell = cloud.atoll("compute", "cells").stdout.splitlines()
        assert cell.split()[:5] == ["nova", "-", "1/2", "3", "3/512"]
        assert cloud.atoll("compute", "drift").stdout == "no drift\n"
        assert cloud.atoll("compute", "mend").stdout == "nothing to mend\n"
        assert "there is no host three" in cloud.atoll("compute", "drain", "three").stderr
    assert "no cloud is running" in cloud.atoll("compute", "hosts").stderr
