"""A tree of stacks is bounded, and can always be deleted."""

import json
import sys
import threading
from typing import Any

import pytest
import trio
import trio.testing
from sqlalchemy import update

from atoll.failures import ConflictError
from atoll.gil import SWITCH_INTERVAL_S
from orchestration.model import stacks as table
from orchestration.resources.heat import Nothing
from orchestration.resources.registry import all_types
from tests.orchestration.heat_cloud import PATIENCE_S, Heat, Tenant, heat_cloud

pytestmark = pytest.mark.slow

HOT = {"heat_template_version": "2021-04-16"}
NONE = {"type": "OS::Heat::None"}


def template(**resources: object) -> dict[str, Any]:
    return {**HOT, "resources": resources}


def group(count: object, member: object) -> dict[str, Any]:
    properties = {"count": count, "resource_def": member}
    return {"type": "OS::Heat::ResourceGroup", "properties": properties}


def value(of: object) -> dict[str, Any]:
    return {"type": "OS::Heat::Value", "properties": {"value": of}}


def nested(depth: int, member: object = NONE) -> Any:
    return group(1, nested(depth - 1, member)) if depth else member


async def statuses(tenant: Tenant) -> list[str]:
    stacks = (await tenant.do("GET", "stacks?show_nested=true"))["stacks"]
    return [one["stack_status"] for one in stacks]


async def delete(tenant: Tenant, path: str, status: str = "DELETE_COMPLETE") -> None:
    await tenant.do("DELETE", path, status=204)
    await tenant.becomes(path, status)


async def test_a_tree_beyond_a_limit_is_refused_at_once(alone: Heat) -> None:
    itself = template(again={"type": "itself.json"})
    files = {"itself.json": json.dumps(itself)}
    for resource, message in (
        ({"type": "itself.json"}, "Recursion depth exceeds 5"),
        (nested(6), "Recursion depth exceeds 5"),
        (group(1001, NONE), "at most 1000 members"),
        (group(50, group(50, NONE)), "at most 2000 resources"),
        (group(1000, value("x" * 10_000)), "more than 8388608 characters"),
        (group(1, {"type": "OS::No::Such"}), "(OS::No::Such) could not be found"),
    ):
        body = {"stack_name": "a", "template": template(it=resource), "files": files}
        for path in ("stacks", "stacks/preview", "validate"):
            assert message in (await alone.tenant.refused(400, "POST", path, body))["message"]
    await alone.tenant.do("POST", "validate", {"template": template(it=nested(5))})


@pytest.mark.long
async def test_limits_hold_for_what_is_known_only_later(alone: Heat, monkeypatch) -> None:
    tenant, one = alone.tenant, {"get_attr": ["one", "value"]}
    itself = template(one=value(1), again=group(one, {"type": "itself.json"}))
    path = await tenant.create("a", itself, files={"itself.json": json.dumps(itself)})
    stack = await tenant.becomes(path, "CREATE_FAILED")
    assert "Recursion depth exceeds 5" in stack["stack_status_reason"]
    assert len(await statuses(tenant)) == 6
    await delete(tenant, path)

    for limit, size in (("RESOURCES_MAX", 10), ("SIZE_BYTES_MAX", 4000)):
        with monkeypatch.context() as patch:
            patch.setattr(f"orchestration.service.tree.{limit}", size)
            path = await tenant.create("b", template(one=value(30), many=group(one, NONE)))
            stack = await tenant.becomes(path, "CREATE_FAILED")
        assert f"at most {size}" in stack["stack_status_reason"]
        await delete(tenant, path)
    assert await statuses(tenant) == []


class Stubborn(Nothing):
    """It is never ready, or never gone, until the test allows that."""

    type = "Test::Stubborn"
    is_ready = is_deletable = True
    looks = 0

    async def settle(self, job) -> bool:
        self.looks += 1
        return self.is_ready

    async def delete(self, job) -> bool:
        if not self.is_deletable:
            raise ConflictError("It is in use.")
        return True


@pytest.fixture
def stubborn(monkeypatch) -> Stubborn:
    monkeypatch.setitem(all_types(), Stubborn.type, resource_type := Stubborn())
    return resource_type


async def test_deletion_first_stops_the_whole_tree(alone: Heat, stubborn: Stubborn) -> None:
    tenant, stubborn.is_ready = alone.tenant, False
    path = await tenant.create("a", template(it=nested(3, {"type": Stubborn.type})))
    with trio.fail_after(PATIENCE_S):
        while not stubborn.looks:
            await trio.sleep(0.02)
    await tenant.do("DELETE", path, status=204)
    assert "CREATE_IN_PROGRESS" not in await statuses(tenant)
    await tenant.becomes(path, "DELETE_COMPLETE")
    assert await statuses(tenant) == []


@pytest.mark.long
async def test_a_failed_deletion_can_be_repeated(alone: Heat, stubborn: Stubborn) -> None:
    tenant, stubborn.is_deletable = alone.tenant, False
    path = await tenant.create("a", template(it=nested(2, {"type": Stubborn.type})))
    await tenant.becomes(path, "CREATE_COMPLETE")
    await delete(tenant, path, "DELETE_FAILED")
    stubborn.is_deletable = True
    await delete(tenant, path)


@pytest.mark.long
async def test_bad_properties_do_not_stop_a_deletion(heat: Heat) -> None:
    bad = {"get_attr": ["bad", "value"]}  # no check before the creation can see it
    instance = {"ImageId": "small", "InstanceType": "m1.nano", "UserData": bad}
    resources = template(
        bad=value("#!/bin/sh"),
        empty=value(""),
        instance={"type": "AWS::EC2::Instance", "properties": instance},
        interface={
            "type": "OS::Neutron::RouterInterface",
            "properties": {name: {"get_attr": ["empty", "value"]} for name in ("router", "subnet")},
        },
    )
    path = await heat.tenant.create("a", resources)
    await heat.tenant.becomes(path, "CREATE_FAILED")
    await delete(heat.tenant, path)


async def test_adoption_reaches_no_stack_of_another_project(alone: Heat) -> None:
    tenant = alone.tenant
    victim = {**HOT, "outputs": {"key": {"value": "private"}}}
    path = await tenant.create("victim", victim)
    id_ = (await tenant.becomes(path, "CREATE_COMPLETE"))["id"]

    def move(tx, project_id):
        tx.connection.execute(update(table).where(table.c.id == id_).values(project_id=project_id))

    await alone.state.write(move, "another")
    thief = template(it={"type": "OS::Heat::Stack", "properties": {"template": victim}})
    data = {"template": thief, "resources": {"it": {"resource_id": id_}}}
    stolen = await tenant.create("thief", None, adopt_stack_data=data)
    await tenant.becomes(stolen, "ADOPT_FAILED")
    await delete(tenant, stolen)
    await alone.state.write(move, tenant.project_id)
    await tenant.becomes(path, "CREATE_COMPLETE")


async def test_projects_take_turns_off_the_event_loop(alone: Heat) -> None:
    order, released = [], threading.Event()

    def run(project_id):
        assert released.wait(PATIENCE_S)
        assert sys.getswitchinterval() <= SWITCH_INTERVAL_S
        order.append(project_id)

    async with trio.open_nursery() as nursery:
        for project_id in ("busy", "busy", "busy", "other"):
            nursery.start_soon(alone.state.compute, project_id, run, project_id)
        await trio.testing.wait_all_tasks_blocked()
        await alone.tenant.do("GET", "stacks")
        released.set()
    assert order.index("other") < 2


@pytest.mark.sample(database_url=["sqlite"])
async def test_every_database_can_measure_a_tree(tmp_path, database_url: str) -> None:
    async with heat_cloud(
        tmp_path, has_hosts=False, settings={"database.url": database_url}
    ) as heat:
        path = await heat.tenant.create("a", template(it=nested(1)))
        await heat.tenant.becomes(path, "CREATE_COMPLETE")
        await delete(heat.tenant, path)
