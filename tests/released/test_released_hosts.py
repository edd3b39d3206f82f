"""A cloud of two hosts upgrades from df910c93 host by host, while its guests run."""

import pytest

from tests.cloud.running_cloud import ATOLL
from tests.compute.real_user import BOOT, User, until
from tests.compute.two_hosts import two_hosts
from tests.released.test_released_services import RELEASED

pytestmark = [pytest.mark.long, pytest.mark.sandbox]


def test_released_agents_serve_a_new_control_process(tmp_path):
    if not RELEASED.exists():
        pytest.skip("df910c93 is not built: `make test-long` does it if the history has it")
    with two_hosts(tmp_path, program=[str(RELEASED)]) as hosts:
        user = User(hosts.one.folder.root)
        until(lambda: user.hosts_up() == {"one", "two"})
        assert user.becomes(user.create("before", availability_zone="nova:two")) == "two"
        boots = {"before": user.inside(BOOT, "before")}

        assert hosts.one.stop() == 0
        hosts.one.program = ATOLL
        hosts.start_one()
        until(lambda: user.hosts_up() == {"one", "two"})
        server_id = user.create("between", availability_zone="nova:two")
        assert user.becomes(server_id) == "two"
        boots["between"] = user.inside(BOOT, "between")

        assert hosts.two.stop() == 0
        hosts.two.program = ATOLL
        hosts.start_two()
        for name, boot in boots.items():
            assert user.inside(f"echo kept >/root/note && sync && {BOOT}", name) == boot
        user.migrate_live(server_id, "one")
        assert user.inside(f"cat /root/note; {BOOT}", "between").split() == [
            "kept",
            boots["between"],
        ]
