"""Stacks keep working after the services have moved to a node with another address."""

from dataclasses import replace

import pytest
import trio

from atoll.control import opening
from metering.declaration import SERVICE
from tests.orchestration.heat_cloud import PATIENCE_S, heat_cloud

pytestmark = pytest.mark.slow

TEMPLATE = """
heat_template_version: rocky
resources:
  group:
    type: OS::Heat::AutoScalingGroup
    properties: {min_size: 1, max_size: 3, resource: {type: OS::Heat::RandomString}}
  grow:
    type: OS::Heat::ScalingPolicy
    properties:
      auto_scaling_group_id: {get_resource: group}
      adjustment_type: change_in_capacity
      scaling_adjustment: 1
  alarm:
    type: OS::Aodh::EventAlarm
    properties:
      event_type: orchestration.stack.delete.end
      alarm_actions: [{get_attr: [grow, signal_url]}]
  handle: {type: OS::Heat::WaitConditionHandle}
  secret:
    type: OS::Heat::RandomString
    properties: {salt: {get_attr: [handle, curl_cli]}}
outputs:
  size: {value: {get_attr: [group, current_size]}}
  secret: {value: {get_attr: [secret, value]}}
  url: {value: {get_attr: [grow, signal_url]}}
"""


def cloud_on(host, data):
    settings = {"server.listen": f"{host}:8080"}
    return heat_cloud(data, has_hosts=False, metering=SERVICE, settings=settings)


@pytest.mark.long
async def test_signal_urls_of_an_earlier_node_stay_valid_and_replace_nothing(tmp_path, monkeypatch):
    monkeypatch.setattr(opening, "has_moving_url", lambda *_: True)
    async with cloud_on("127.0.0.2", tmp_path) as heat:
        path = await heat.tenant.create("web", TEMPLATE)
        await heat.tenant.becomes(path, "CREATE_COMPLETE")
        before = await heat.tenant.outputs(path)

    async with cloud_on("127.0.0.3", tmp_path) as heat:
        tenant = heat.tenant
        await tenant.do("POST", f"{path}/actions", {"check": None}, 204)
        await tenant.becomes(path, "CHECK_COMPLETE")
        await tenant.update(path, TEMPLATE)
        await tenant.becomes(path, "UPDATE_COMPLETE")
        assert await tenant.outputs(path) == before

        other = await tenant.create("other", {"heat_template_version": "rocky"})
        await tenant.becomes(other, "CREATE_COMPLETE")
        await tenant.do("DELETE", other, None, 204)
        with trio.fail_after(PATIENCE_S):
            while (await tenant.outputs(path))["size"] != 2:
                await trio.sleep(0.05)

        orchestration = heat.cloud.apps["orchestration"].state
        orchestration.clients = replace(orchestration.clients, guest_url="http://guests")
        url, foreign = before["url"], f"{before['url']}0"
        expected = f"http://guests{url.partition('/orchestration')[2]} {foreign}"
        assert orchestration.for_guests(f"{url} {foreign}") == expected
