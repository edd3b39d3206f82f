"""The commands of osc-placement that read work, with the microversion that it negotiates."""

import pytest

from tests.compute.real_cloud import Client
from tests.compute.real_user import User, until
from tests.compute.simulated_hosts import simulated_cloud

pytestmark = [pytest.mark.long, pytest.mark.sandbox]


def test_providers_and_allocations_are_shown(tmp_path):
    with simulated_cloud(tmp_path / "data") as cloud:
        user, client = User(cloud.folder.root), Client(cloud)
        until(lambda: len(user.hosts_up()) == 2)
        host = user.becomes(server_id := user.create())

        def rows(command):
            return client.run(*command.split(), "-f", "json")

        providers = rows(
            "resource provider list --resource MEMORY_MB=4096 --forbidden COMPUTE_STATUS_DISABLED"
        )
        uuids = {provider["name"]: provider["uuid"] for provider in providers}
        assert sorted(uuids) == ["one", "two"]
        inventories = rows(f"resource provider inventory list {uuids[host]}")
        assert {row["resource_class"]: row["used"] for row in inventories}["VCPU"] == 1
        (allocation,) = rows(f"resource provider allocation show {server_id}")
        assert allocation["resource_provider"] == uuids[host]
        assert len(rows("allocation candidate list --resource VCPU=256")) == 1
        with pytest.raises(AssertionError, match="read-only"):
            client.run("resource", "provider", "delete", uuids[host])
    assert cloud.surprises() == []
