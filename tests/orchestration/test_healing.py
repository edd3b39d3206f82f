"""Groups and restart policies replace unhealthy servers."""

import json

import pytest
import trio

from atoll.failures import ConflictError
from orchestration import model
from orchestration.engine import healing
from tests.orchestration.realm import ThingType
from tests.orchestration.stack_driver import Stack, hot, ref, resource

pytestmark = pytest.mark.slow

PROBE = resource("Test::Thing", color="probe", near=ref("server"))
MEMBER = hot({"server": resource("Test::Thing"), "probe": PROBE})


async def heal(heat, stack, status="UPDATE_COMPLETE"):
    """Run the duty, and return the names of the resources that it has replaced."""
    before = await stack.ids()
    await healing.heal(heat.state)
    await heat.tenant.becomes(stack.path, status)
    return {name for name, id_ in (await stack.ids()).items() if before.get(name) != id_}


@pytest.mark.long
async def test_a_group_replaces_servers_that_are_deleted_or_in_error(heat):
    launch = resource("AWS::AutoScaling::LaunchConfiguration", ImageId="small")
    launch["properties"]["InstanceType"] = "m1.nano"
    properties = {"LaunchConfigurationName": ref("launch"), "Size": 2, "AvailabilityZones": []}
    group = resource("OS::Heat::InstanceGroup", **properties)
    group["update_policy"] = {"RollingUpdate": {"MinInstancesInService": 1, "PauseTime": "PT0S"}}
    template = hot({"launch": launch, "group": group})
    template["outputs"] = {"list": {"value": {"get_attr": ["group", "InstanceList"]}}}
    stack, nova = await Stack.create(heat.tenant, template), heat.cloud.admin_of("compute")
    assert await heal(heat, stack, "CREATE_COMPLETE") == set()
    ids = await stack.ids()
    await nova.do(
        "POST", f"/v2.1/servers/{ids['0']}/action", {"os-resetState": {"state": "error"}}, 202
    )
    await nova.do("DELETE", f"/v2.1/servers/{ids['1']}", None, 204)
    assert await heal(heat, stack) == {"0", "1"}
    launch["properties"]["UserData"] = "bmV3"
    healed = await stack.ids()
    await stack.update(template)
    ids = await stack.ids()
    assert {name for name in ids if ids[name] != healed[name]} == {"launch", "0", "1"}
    servers = (await heat.tenant.at("compute").get("/v2.1/servers"))["servers"]
    assert {server["id"] for server in servers} == {ids["0"], ids["1"]}
    assert (await heat.tenant.outputs(stack.path))["list"].count(",") == 1


async def test_a_failing_health_check_replaces_the_server_after_its_grace(
    alone, realm, monkeypatch
):
    group = resource("OS::Heat::AutoScalingGroup", min_size=1, max_size=2)
    group["properties"]["resource"] = resource("member.yaml")
    files = {"member.yaml": json.dumps(MEMBER)}
    stack = await Stack.create(alone.tenant, hot({"group": group}), files=files)
    realm.things[(await stack.ids())["server"]].is_silent = True
    assert await heal(alone, stack, "CREATE_COMPLETE") == set()
    monkeypatch.setattr(healing, "wall_ms", lambda _clock: 2**60)
    await stack.act("suspend")
    assert await heal(alone, stack, "SUSPEND_COMPLETE") == set()
    await stack.act("resume")
    assert await heal(alone, stack) == {"server"}
    assert len(realm.things) == 2


@pytest.mark.long
async def test_a_restart_policy_replaces_only_what_it_watches(alone, realm, monkeypatch):
    policy = resource("OS::Heat::HARestarter", InstanceId=ref("server"))
    template = hot({**MEMBER["resources"], "policy": policy})
    tenant = alone.tenant
    stack = await Stack.create(tenant, template, disable_rollback=False)
    await tenant.do("POST", f"{stack.path}/resources/policy/signal", {}, 204)
    assert await heal(alone, stack) == {"server"}
    assert await heal(alone, stack) == set()

    ids = await stack.ids()
    realm.things[ids["probe"]].is_broken = True
    del realm.things[ids["server"]]
    await stack.act("check", "FAILED")
    assert await heal(alone, stack, "CHECK_FAILED") == set(), "it would replace the probe too"
    realm.things[ids["probe"]].is_broken = False
    await stack.act("check", "FAILED")

    with monkeypatch.context() as outage:
        outage.setattr(realm, "things", Full(realm.things))
        await heal(alone, stack, "UPDATE_FAILED")
    assert await heal(alone, stack, "UPDATE_FAILED") == set(), "the next attempt waits"
    monkeypatch.setattr(healing, "RETRY_S", 0)
    assert await heal(alone, stack) == {"server"}
    assert len(realm.things) == 2


async def test_a_server_that_passes_a_check_is_no_longer_deleted_first(alone, realm):
    def mark(tx):
        (row,) = tx.where(model.resources, name="server")
        healing._mark(tx, row, "it was in ERROR")

    stack = await Stack.create(alone.tenant, hot({"server": resource("Test::Thing")}))
    ids = await stack.ids()
    await alone.state.write(mark)
    await stack.act("check")
    failing = hot({"server": resource("Test::Thing", color="blue", is_cursed=True)})
    await stack.update(failing, "ROLLBACK_COMPLETE", disable_rollback=False)
    assert await stack.ids() == ids


class Full(dict):
    def __setitem__(self, _key, _value):
        raise ConflictError("there is no capacity")


@pytest.mark.long
async def test_outputs_follow_a_signal_to_a_nested_group_after_an_update(alone, realm):
    group = resource("OS::Heat::AutoScalingGroup", min_size=1, max_size=2)
    group["properties"]["resource"] = resource("OS::Heat::None")
    adjustment = {"adjustment_type": "change_in_capacity", "scaling_adjustment": 1}
    policy = resource("OS::Heat::ScalingPolicy", auto_scaling_group_id=ref("group"), **adjustment)
    inner = hot({"group": group, "policy": policy})
    inner["outputs"] = {"size": {"value": {"get_attr": ["group", "current_size"]}}}
    template = hot({"part": resource("part.yaml")})
    template["outputs"] = {"size": {"value": {"get_attr": ["part", "size"]}}}
    stack = await Stack.create(alone.tenant, template, files={"part.yaml": json.dumps(inner)})
    await stack.update(template, files={"part.yaml": json.dumps(inner)})
    nested = (await alone.tenant.resources(stack.path))["part"]["links"][-1]["href"]
    path = f"stacks/{nested.partition('/stacks/')[2]}/resources/policy/signal"
    await alone.tenant.do("POST", path, {}, 204)
    with trio.fail_after(8):
        while await alone.tenant.outputs(stack.path) != {"size": 2}:
            await trio.sleep(0.05)


@pytest.mark.long
async def test_an_adopted_group_heals(alone, realm):
    group = resource("OS::Heat::AutoScalingGroup", min_size=1, max_size=1)
    group["properties"]["resource"] = resource("Test::Thing")
    first = await Stack.create(alone.tenant, hot({"group": group}))
    data = await alone.tenant.do("DELETE", f"{first.path}/abandon")
    realm.things.clear()
    assert await healing.heal(alone.state) == {"healed": 0, "blocked": 0}
    stack = await Stack.create(alone.tenant, None, "t", "ADOPT_COMPLETE", adopt_stack_data=data)
    assert await heal(alone, stack) == {"0"}


@pytest.mark.long
async def test_healing_does_not_finish_a_failed_restoration(alone, realm, monkeypatch):
    group = resource("OS::Heat::AutoScalingGroup", min_size=1, max_size=1)
    group["properties"]["resource"] = resource("Test::Thing")
    tenant, stack = alone.tenant, await Stack.create(alone.tenant, hot({"group": group}))
    id_ = (await tenant.do("POST", f"{stack.path}/snapshots", {}))["id"]
    await tenant.becomes(stack.path, "SNAPSHOT_COMPLETE")
    with monkeypatch.context() as outage:
        outage.setattr(ThingType, "restore", lambda _self, old, _data: {**old, "is_cursed": True})
        await tenant.do("POST", f"{stack.path}/snapshots/{id_}/restore", status=202)
        await tenant.becomes(stack.path, "RESTORE_FAILED")
    assert await heal(alone, stack, "RESTORE_FAILED") == set()


async def test_an_error_in_one_stack_does_not_stop_the_healing_of_others(alone, realm, monkeypatch):
    async def crash(_self, _job):
        raise KeyError

    policy = resource("OS::Heat::HARestarter", InstanceId=ref("server"))
    for name in "ab":
        await Stack.create(alone.tenant, hot({**MEMBER["resources"], "policy": policy}), name)
    monkeypatch.setattr(ThingType, "check_health", crash)
    assert await healing.heal(alone.state) == {"healed": 0, "blocked": 2}
