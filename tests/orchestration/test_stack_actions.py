"""Hooks, restricted actions, external resources, suspension and snapshots."""

import json
from base64 import b64decode
from dataclasses import replace

import pytest
import trio

from atoll.failures import InvalidError
from atoll.guest_access import guest_url
from orchestration.engine import healing
from tests.orchestration.realm import ThingType
from tests.orchestration.stack_driver import Stack, hot, ref, resource, volumes

pytestmark = pytest.mark.slow


def thing(**properties):
    return resource("Test::Thing", **properties)


def rules(**resources):
    return {"resource_registry": {"resources": resources}}


async def clear(stack, name, hook):
    """Wait until a resource of the tree pauses at a hook; clear it, and return its status."""
    with trio.fail_after(30):
        while not (
            paused := [
                event
                for event in await stack.events()
                if event["resource_name"] == name
                and f"until Hook {hook} is" in event["resource_status_reason"]
            ]
        ):
            await trio.sleep(0.02)
    assert "IN_PROGRESS" in (await stack.tenant.show(stack.path))["stack_status"]
    path = "stacks/" + paused[0]["links"][1]["href"].partition("/stacks/")[2]
    status = (await stack.tenant.resources(path))[name]["resource_status"]
    signal = "POST", f"{path}/resources/{name}/signal", {"unset_hook": hook}
    await stack.tenant.do(*signal, 204)
    assert (await stack.tenant.ask(*signal)).status in (400, 404), "it is cleared only once"
    return status


@pytest.mark.long
async def test_hooks_pause_each_action(alone, realm):
    tenant, files = alone.tenant, {"part.yaml": json.dumps(hot({"inner": thing()}))}
    hooks = rules(**{"a*": {"hooks": ["post-create", "pre-update", "pre-delete"]}})
    hooks["resource_registry"]["resources"]["part"] = {"inner": {"hooks": "pre-create"}}
    options = {"environment": hooks, "files": files}

    def template(size):
        return hot({"a": thing(size=size), "part": {"type": "part.yaml", "depends_on": "a"}})

    stack = Stack(tenant, await tenant.create("s", template(1), **options))
    await clear(stack, "a", "post-create")
    assert await clear(stack, "inner", "pre-create") == "INIT_COMPLETE"
    await tenant.becomes(stack.path, "CREATE_COMPLETE")
    await tenant.update(stack.path, template(2), **options)
    assert await clear(stack, "a", "pre-update") == "CREATE_COMPLETE"
    await tenant.becomes(stack.path, "UPDATE_COMPLETE")
    await tenant.do("DELETE", stack.path, status=204)
    await clear(stack, "a", "pre-delete")
    await tenant.becomes(stack.path, "DELETE_COMPLETE")
    for wrong in ({"hooks": "pre-lunch"}, {"OS::Heat::None": "x.yaml"}, {"hooks": [{}]}, 7):
        body = {"stack_name": "t", "template": hot({}), "environment": rules(a=wrong)}
        error = await tenant.refused(400, "POST", "stacks", body)
        assert "resource_registry.resources.a" in error["message"]


async def test_restricted_actions_are_refused_in_the_whole_tree(alone, realm):
    def template(**properties):
        return hot({"all": resource("OS::Heat::ResourceGroup", resource_def=thing(**properties))})

    def restricted(action):
        return {"environment": rules(all={"*": {"restricted_actions": action}})}

    stack = await Stack.create(alone.tenant, template())
    await stack.refuses(template(color="blue"), "replace is restricted", **restricted("replace"))
    await stack.refuses(template(size=2), "update is restricted", **restricted("update"))
    await stack.update(template(size=2), **restricted("replace"))
    assert realm.made == 1


async def test_an_external_resource_is_only_read(alone, realm):
    owner = await Stack.create(alone.tenant, hot({"a": thing(size=7)}), "owner")
    id_ = (await owner.ids())["a"]

    def template(external_id):
        user = thing(size={"get_attr": ["a", "size"]})
        return hot({"a": {**thing(size=1), "external_id": external_id}, "user": user})

    stack = await Stack.create(alone.tenant, template(id_))
    assert [thing.size for thing in realm.things.values()] == [7, 7]
    await stack.act("suspend")
    assert not realm.things[id_].is_suspended
    await stack.act("resume")
    await stack.refuses(hot({"a": thing()}), "cannot take over")
    await stack.refuses(template("../other"), "must be an id")
    await stack.update(template("missing"), "ROLLBACK_COMPLETE", disable_rollback=False)
    await stack.delete()
    await owner.refuses(template("other"), f"The stack manages {id_}")
    await owner.update(template(id_))
    await owner.delete()
    assert list(realm.things) == [id_]


async def test_suspension_follows_the_dependencies(alone, realm):
    group = resource("OS::Heat::ResourceGroup", resource_def=thing(near=ref("base")))
    template = hot({"base": thing(), "all": group})
    stack = await Stack.create(alone.tenant, template)
    await alone.tenant.refused(400, "POST", f"{stack.path}/actions", {"resume": None})
    await stack.act("suspend")
    assert all(thing.is_suspended for thing in realm.things.values())
    await stack.refuses(template, "Resume it first")
    await stack.act("resume")
    assert realm.switches == ["thing-2", "thing-1", "thing-1", "thing-2"]
    assert not any(thing.is_suspended for thing in realm.things.values())


async def test_no_visit_hides_a_failed_creation(alone):
    template = hot({"a": resource("OS::Heat::TestResource", fail=True)})
    stack = await Stack.create(alone.tenant, template, status="CREATE_FAILED")
    await stack.act("check", "FAILED")
    await alone.tenant.refused(400, "POST", f"{stack.path}/actions", {"suspend": None})
    await alone.tenant.refused(400, "POST", f"{stack.path}/snapshots", {})
    await stack.update(template, "UPDATE_FAILED")


async def test_a_snapshot_restores_the_template_and_the_data(alone, realm):
    tenant, group = alone.tenant, resource("OS::Heat::ResourceGroup", resource_def=thing(size=2))
    template = hot({"a": thing(), "all": group})
    stack = await Stack.create(tenant, template)

    async def snapshot(status):
        id_ = (await tenant.do("POST", f"{stack.path}/snapshots", {"name": "n"}))["id"]
        await tenant.becomes(stack.path, f"SNAPSHOT_{status}")
        path = f"{stack.path}/snapshots/{id_}"
        assert (await tenant.do("GET", path))["snapshot"]["status"] == status
        return path

    for stored in realm.things.values():
        stored.data = f"data of {stored.size}"
    first = await snapshot("COMPLETE")
    await stack.update(hot({"a": thing(size=9), "b": thing()}))
    realm.things[(await stack.ids())["a"]].is_broken = True
    failed = await snapshot("FAILED")
    await tenant.refused(409, "POST", f"{failed}/restore")
    await tenant.do("DELETE", failed, status=204)
    assert len(realm.copies) == 2
    await tenant.do("POST", f"{first}/restore", status=202)
    await tenant.becomes(stack.path, "RESTORE_COMPLETE")
    contents = sorted((stored.size, stored.data) for stored in realm.things.values())
    assert contents == [(1, "data of 1"), (2, "data of 2")]
    ids = await stack.ids()
    await stack.update(template)
    assert await stack.ids() == ids, "the next update keeps what was restored"
    other = await Stack.create(tenant, hot({}), "other")
    await tenant.refused(404, "GET", first.replace(stack.path, other.path))
    await stack.delete()
    assert (realm.things, realm.copies) == ({}, {})


async def test_the_policy_snapshot_copies_what_is_replaced_or_deleted(alone, realm):
    def template(type_="Test::Thing", **properties):
        return hot({"a": {**resource(type_, **properties), "deletion_policy": "Snapshot"}})

    stack = await Stack.create(alone.tenant, template())
    realm.things["thing-1"].data = "first"
    await stack.refuses(template("OS::Heat::None"), "not supported by OS::Heat::None")
    await stack.update(template(color="blue"))
    realm.things["thing-2"].is_broken = True
    await alone.tenant.do("DELETE", stack.path, status=204)
    await alone.tenant.becomes(stack.path, "DELETE_FAILED")
    realm.things["thing-2"].is_broken = False
    await stack.delete()
    assert (realm.things, list(realm.copies.values())) == ({}, ["first", ""])


@pytest.mark.long
async def test_a_server_and_its_volume_are_suspended_and_restored(heat):
    tenant, links = heat.tenant, {"instance_uuid": ref("server"), "volume_id": ref("disk")}
    resources = {
        "server": resource("OS::Nova::Server", image="small", flavor="m1.nano"),
        "disk": resource("OS::Cinder::Volume", size=1),
        "link": resource("OS::Cinder::VolumeAttachment", **links),
    }
    stack = await Stack.create(tenant, hot(resources))
    await stack.act("suspend")
    await stack.act("resume")
    before = await stack.ids()
    id_ = (await tenant.do("POST", f"{stack.path}/snapshots", {}))["id"]
    await tenant.becomes(stack.path, "SNAPSHOT_COMPLETE")
    await tenant.do("POST", f"{stack.path}/snapshots/{id_}/restore", status=202)
    await tenant.becomes(stack.path, "RESTORE_COMPLETE")
    after = await stack.ids()
    assert not set(before.values()) & set(after.values())
    (disk,) = (await volumes(tenant)).values()
    assert [link["server_id"] for link in disk["attachments"]] == [after["server"]]
    await stack.update(hot(resources))
    assert await stack.ids() == after
    await stack.delete()
    assert (await tenant.at("volume").get(f"/v3/{tenant.project_id}/backups"))["backups"] == []
    assert len((await tenant.at("image").get("/v2/images"))["images"]) == 1


@pytest.mark.long
async def test_user_data_gets_the_signal_url_that_guests_reach(heat):
    heat.state.clients = replace(heat.state.clients, guest_url=guest_url("orchestration"))
    command = {"get_attr": ["handle", "curl_cli"]}
    server = resource("OS::Nova::Server", image="small", flavor="m1.nano", user_data=command)
    template = hot({"handle": resource("OS::Heat::WaitConditionHandle"), "server": server})
    stack = await Stack.create(heat.tenant, template | {"outputs": {"cli": {"value": command}}})
    path, version = f"/v2.1/servers/{(await stack.ids())['server']}", "compute 2.3"
    nova = heat.cloud.admin_of("compute")
    view = (await nova.ask("GET", path, None, {"openstack-api-version": version})).json["server"]
    public = (await heat.tenant.outputs(stack.path))["cli"]
    assert heat.state.url in public
    expected = public.replace(heat.state.url, guest_url("orchestration"))
    assert b64decode(view["OS-EXT-SRV-ATTR:user_data"]).decode() == expected


async def test_a_repeated_deletion_takes_a_new_final_snapshot(alone, realm, monkeypatch):
    async def refuse(_self, _job):
        raise InvalidError("it is in use")

    stack = await Stack.create(alone.tenant, hot({"a": {**thing(), "deletion_policy": "Snapshot"}}))
    with monkeypatch.context() as in_use:
        in_use.setattr(ThingType, "delete", refuse)
        await alone.tenant.do("DELETE", stack.path, status=204)
        await alone.tenant.becomes(stack.path, "DELETE_FAILED")
    await alone.tenant.refused(400, "POST", f"{stack.path}/actions", {"check": None})
    realm.things["thing-1"].data = "written later"
    await stack.delete()
    assert "written later" in realm.copies.values()


@pytest.mark.long
async def test_an_update_handle_awaits_new_signals_in_each_update(alone, realm):
    resources = {
        "handle": resource("OS::Heat::UpdateWaitConditionHandle"),
        "wait": resource("OS::Heat::WaitCondition", handle=ref("handle"), timeout=60),
        "server": thing(),
        "policy": resource("OS::Heat::HARestarter", InstanceId=ref("server")),
    }
    stack, seen = Stack(alone.tenant, await alone.tenant.create("s", hot(resources))), set()

    async def signal(body, status):
        with trio.fail_after(20):
            while (await stack.ids()).get("wait", "") in {"", *seen}:
                await trio.sleep(0.1)
        seen.add((await stack.ids())["wait"])
        await alone.tenant.do("POST", f"{stack.path}/resources/handle/signal", body, 204)
        await alone.tenant.becomes(stack.path, status)
        return (await stack.ids())["handle"]

    first = await signal({}, "CREATE_COMPLETE")
    await alone.tenant.update(stack.path, hot(resources))
    second = await signal({}, "UPDATE_COMPLETE")
    await alone.tenant.update(stack.path, hot(resources), disable_rollback=False)
    assert await signal({"status": "FAILURE"}, "ROLLBACK_COMPLETE") == second != first
    realm.things.clear()
    await healing.heal(alone.state)
    await alone.tenant.becomes(stack.path, "UPDATE_COMPLETE")
    assert (await stack.ids())["handle"] == second
