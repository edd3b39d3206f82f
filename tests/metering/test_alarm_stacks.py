"""Alarms in stacks scale a group through the cloud's own signal URLs, with default settings."""

import time
from collections import Counter

import pytest
import trio

from metering.declaration import SERVICE
from tests.orchestration.heat_cloud import PATIENCE_S, heat_cloud

pytestmark = pytest.mark.slow

TEMPLATE = """
heat_template_version: 2013-05-23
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
    type: %s
    properties:
      repeat_actions: false
      alarm_actions: [{"Fn::Join": ["", [trust+, {get_attr: [grow, signal_url]}]]}]
      %s
outputs:
  size: {value: {get_attr: [group, current_size]}}
  url: {value: {get_attr: [grow, signal_url]}}
"""
LOAD = """metric: cpu
      aggregation_method: rate:mean
      granularity: 60
      comparison_operator: gt
      threshold: 50
      resource_type: generic
      query: '{"=": {"ended_at": null}}'"""


@pytest.fixture
async def heat(tmp_path):
    async with heat_cloud(tmp_path, has_hosts=False, metering=SERVICE) as heat:
        yield heat


async def wait_for_size(tenant, path, size):
    with trio.fail_after(PATIENCE_S):
        while (await tenant.outputs(path))["size"] != size:
            await trio.sleep(0.05)


async def test_load_scales_a_group(heat):
    tenant, user = heat.tenant, heat.tenant.at("metering")
    metering = heat.cloud.apps["metering"].state
    template = TEMPLATE % ("OS::Aodh::GnocchiAggregationByResourcesAlarm", LOAD)
    path = await tenant.create("web", template)
    await tenant.becomes(path, "CREATE_COMPLETE")
    minute_s = int(time.time()) // 60 * 60

    async def add_member(name, counters):
        body = {"id": name, "metrics": {"cpu": {"archive_policy_name": "medium"}}}
        await user.do("POST", "/v1/resource/generic", body, 201)
        measures = [{"timestamp": minute_s + at_s, "value": value} for at_s, value in counters]
        await user.do("POST", f"/v1/resource/generic/{name}/metric/cpu/measures", measures, 202)
        await metering.evaluate_alarms()
        (alarm,) = await user.get("/v2/alarms")
        return alarm["state"], alarm["state_reason"].partition(",")[0]

    assert await add_member("idle", [(-60, 9000), (0, 9010)]) == ("ok", "the latest value is 10")
    # A new member's counter is low, and it has run for half a period.
    assert await add_member("busy", [(-30, 5), (0, 60)]) == ("alarm", "the latest value is 60")
    await wait_for_size(tenant, path, 2)

    (alarm,), url = await user.get("/v2/alarms"), (await tenant.outputs(path))["url"]
    base = url.partition("/v1/signals")[0]
    for other in (
        f"{base}/v1/stacks",
        f"{url}/metadata",
        f"{url}?a=b",
        f"{base}/v1/signals/../00",
        f"{base}x/v1/signals/a/00",
        url.replace("/orchestration", "/identity"),
        url.replace("//", "//user@"),
    ):
        await user.do("POST", "/v2/alarms", {**alarm, "alarm_actions": [other]}, 400)


@pytest.mark.long
async def test_a_server_s_events_scale_a_group_within_the_time_constraints(tmp_path):
    rule = """event_type: compute.instance.%s.end
      query: [{field: traits.display_name, value: web}]
      time_constraints: [{name: some, start: "%s", duration: 60, timezone: Asia/Tokyo}]"""
    async with heat_cloud(tmp_path, metering=SERVICE) as heat:
        tenant, paths = heat.tenant, {}
        for name, values in {
            "never": ("*", "0 0 29 2 *"),
            "created": ("create", "* * * * *"),
            "deleted": ("delete", "* * * * *"),
        }.items():
            paths[name] = await tenant.create(
                name, TEMPLATE % ("OS::Aodh::EventAlarm", rule % values)
            )
            await tenant.becomes(paths[name], "CREATE_COMPLETE")
        compute = tenant.at("compute")
        server = {"name": "web", "imageRef": heat.image_id, "flavorRef": "42"}
        server = (await compute.do("POST", "/v2.1/servers", {"server": server}, 202)).json["server"]
        await wait_for_size(tenant, paths["created"], 2)
        assert (await tenant.outputs(paths["deleted"]))["size"] == 1
        await compute.do("DELETE", f"/v2.1/servers/{server['id']}")
        await wait_for_size(tenant, paths["deleted"], 2)
        states = Counter(alarm["state"] for alarm in await tenant.at("metering").get("/v2/alarms"))
        assert states == {"alarm": 2, "insufficient data": 1}
