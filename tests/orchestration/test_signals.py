"""Signals to stacks: from servers that are ready, and from alarms that want more of them."""

import json
from dataclasses import replace
from typing import Any

import pytest
import trio

from orchestration.resources.scaling import adjusted
from tests.orchestration.heat_cloud import PATIENCE_S, Heat, Tenant

pytestmark = pytest.mark.slow

SIGNALLED = """
heat_template_version: rocky
resources:
  handle: {type: OS::Heat::WaitConditionHandle}
  ready:
    type: OS::Heat::WaitCondition
    properties: {handle: {get_resource: handle}, count: 3, timeout: 60}
outputs:
  data: {value: {get_attr: [ready, data]}}
"""


async def attribute_of(tenant: Tenant, path: str, name: str, attribute: str) -> str:
    """Return an attribute of a resource once it is there."""
    with trio.fail_after(PATIENCE_S):
        while True:
            row = (await tenant.resources(path)).get(name, {})
            if row.get("resource_status") == "CREATE_COMPLETE":
                break
            await trio.sleep(0.05)
    shown = (await tenant.do("GET", f"{path}/resources/{name}"))["resource"]
    return str(shown["attributes"][attribute])


def below(url: str) -> str:
    """Return the path of a URL, below the service's root."""
    return url.partition("/orchestration")[2]


async def test_servers_that_are_ready(alone: Heat) -> None:
    tenant, nobody = alone.tenant, replace(alone.tenant.at("orchestration"), token="")
    path = await tenant.create("first", SIGNALLED)
    url = below(await attribute_of(tenant, path, "handle", "endpoint"))
    assert (await nobody.ask("POST", f"{url[:-1]}x", {})).status == 404
    assert (await nobody.ask("POST", url, {"status": "MAYBE"})).status == 400
    await nobody.do("POST", url, {"id": "a", "data": 1})
    await nobody.do("POST", url, {"id": "a", "data": 2})
    assert (await tenant.show(path))["stack_status"] == "CREATE_IN_PROGRESS"
    async with trio.open_nursery() as nursery:  # none is lost when they come at once
        nursery.start_soon(nobody.do, "POST", url, {"id": "b"})
        nursery.start_soon(nobody.do, "POST", url, {"id": "c"})
    await tenant.becomes(path, "CREATE_COMPLETE")
    data = json.loads((await tenant.outputs(path))["data"])
    assert data == {"a": 2, "b": None, "c": None}


async def test_a_server_that_fails(alone: Heat) -> None:
    tenant = alone.tenant
    path = await tenant.create("second", SIGNALLED)
    await attribute_of(tenant, path, "handle", "endpoint")
    failure = {"status": "FAILURE", "reason": "no disk"}
    await tenant.do("POST", f"{path}/resources/handle/signal", failure, 204)
    stack = await tenant.becomes(path, "CREATE_FAILED")
    assert "no disk" in stack["stack_status_reason"]


SCALED = """
heat_template_version: rocky
resources:
  group:
    type: OS::Heat::AutoScalingGroup
    properties:
      min_size: 1
      max_size: 3
      resource: {type: OS::Heat::RandomString, properties: {length: 5}}
  more:
    type: OS::Heat::ScalingPolicy
    properties:
      auto_scaling_group_id: {get_resource: group}
      adjustment_type: change_in_capacity
      scaling_adjustment: 2
outputs:
  words: {value: {get_attr: [group, outputs_list, value]}}
"""


async def test_a_group_that_grows(alone: Heat) -> None:
    tenant, nobody = alone.tenant, replace(alone.tenant.at("orchestration"), token="")
    path = await tenant.create("grown", SCALED)
    await tenant.becomes(path, "CREATE_COMPLETE")
    first = (await tenant.outputs(path))["words"]
    url = below(await attribute_of(tenant, path, "more", "alarm_url"))
    await nobody.do("POST", url, {"current": "ok"})
    await nobody.do("POST", url, {"current": "alarm"})

    async def members() -> list[Any]:
        every = (await tenant.do("GET", f"{path}/resources?nested_depth=1"))["resources"]
        inner = [one for one in every if one.get("parent_resource") == "group"]
        return [one for one in inner if one["resource_status"] == "CREATE_COMPLETE"]

    with trio.fail_after(PATIENCE_S):
        while len(await members()) != 3:
            await trio.sleep(0.05)
    await tenant.do("POST", f"{path}/actions", {"check": None}, 204)
    await tenant.becomes(path, "CHECK_COMPLETE")
    words = (await tenant.outputs(path))["words"]
    assert (len(words), words[:1]) == (3, first)


@pytest.mark.parametrize(
    ("size", "type_", "by", "result"),
    [
        (2, "change_in_capacity", -1, 1),
        (2, "exact_capacity", 5, 5),
        (10, "percent_change_in_capacity", 25, 12),
        (10, "percent_change_in_capacity", -25, 8),
        (2, "percent_change_in_capacity", 10, 3),
        (2, "percent_change_in_capacity", -10, 1),
    ],
)
def test_adjustments(size: int, type_: str, by: int, result: int) -> None:
    assert adjusted(size, {"adjustment": by, "adjustment_type": type_}) == result
