"""A stack deletes only what it created, and keeps what is healthy."""

import pytest

from orchestration.model import resources as table
from orchestration.service import stacks
from tests.orchestration.stack_driver import Stack, hot, resource, volumes

pytestmark = pytest.mark.slow


async def create(tenant, kind, **fields):
    path = f"/v2.0/{kind.replace('_', '-')}s"
    return (await tenant.at("network").make(path, kind, **fields))["id"]


async def network(tenant, *ranges):
    id_ = await create(tenant, "network")
    subnets = [await create(tenant, "subnet", network_id=id_, cidr=r, ip_version=4) for r in ranges]
    return id_, *subnets


async def ports(tenant, query):
    return (await tenant.at("network").get(f"/v2.0/ports?{query}"))["ports"]


def server(*subnets, **properties):
    networks = [{"subnet": one} for one in subnets]
    properties = {"image": "small", "flavor": "m1.nano", "networks": networks, **properties}
    return hot({"s": resource("OS::Nova::Server", **properties)})


async def test_only_neutrons_own_port_is_a_router_interface(heat):
    tenant = heat.tenant
    (net, subnet), router = await network(tenant, "10.1.0.0/24"), await create(tenant, "router")
    forged = {"device_id": router, "device_owner": "network:router_interface_x"}
    await create(tenant, "port", network_id=net, fixed_ips=[{"ip_address": "10.1.0.9"}], **forged)
    template = hot({"i": resource("OS::Neutron::RouterInterface", router=router, subnet=subnet)})
    await Stack.create(tenant, template)
    await (await Stack.create(tenant, template, "other", "CREATE_FAILED")).delete()
    assert await ports(tenant, f"device_id={router}&device_owner=network:router_interface")


async def test_a_rule_of_others_survives_a_rollback_and_an_adoption(heat):
    tenant = heat.tenant
    template = hot({"g": resource("OS::Neutron::SecurityGroup")})
    stack = await Stack.create(tenant, template)
    group, id_ = (await stack.ids())["g"], stack.path.rpartition("/")[2]
    fields = {"direction": "ingress", "protocol": "tcp"}
    rule = await create(tenant, "security_group_rule", security_group_id=group, **fields)

    def store_as_released(tx):
        stacks.update_silently(tx, id_, {"sealed_settled": tx.seal({"template": template}, id_)})

    await heat.state.write(store_as_released)
    duplicate = resource("OS::Neutron::SecurityGroupRule", security_group=group, **fields)
    failing = hot({**template["resources"], "r": duplicate})
    await stack.update(failing, "ROLLBACK_COMPLETE", disable_rollback=False)
    await tenant.at("network").get(f"/v2.0/security-group-rules/{rule}")

    data = await tenant.do("DELETE", f"{stack.path}/abandon")
    await Stack.create(tenant, template, status="ADOPT_COMPLETE", adopt_stack_data=data)
    await tenant.at("network").get(f"/v2.0/security-group-rules/{rule}")


@pytest.mark.long
async def test_a_server_gets_the_subnet_and_groups_that_the_template_names(heat):
    tenant = heat.tenant
    net, *subnets = await network(tenant, "10.1.0.0/24", "10.2.0.0/24", "10.3.0.0/24")
    groups = [await create(tenant, "security_group", name=name) for name in "ab"]

    async def actual():
        found = await ports(tenant, f"network_id={net}")
        found = [one for one in found if not one["device_owner"].startswith("network:")]
        return [(one["fixed_ips"][0]["subnet_id"], *one["security_groups"]) for one in found]

    stack = await Stack.create(tenant, server(subnets[1], security_groups=["a"]))
    ids = await stack.ids()
    assert await actual() == [(subnets[1], groups[0])]
    await stack.update(server(subnets[1], security_groups=["b"]))
    assert await actual() == [(subnets[1], groups[1])]
    await stack.update(server(subnets[2], security_groups=["b"]))
    assert (await actual(), await stack.ids()) == ([(subnets[2], groups[1])], ids)
    await stack.delete()
    refused = server(subnets[1], availability_zone="nowhere")
    await (await Stack.create(tenant, refused, status="CREATE_FAILED")).delete()
    assert await actual() == []


@pytest.mark.long
async def test_healthy_resources_survive_a_failed_creation(heat):
    tenant = heat.tenant
    template = server((await network(tenant, "10.1.0.0/24"))[1])
    template["resources"]["v"] = resource("OS::Cinder::Volume", size=1)
    stack = await Stack.create(tenant, template)
    ids = await stack.ids()

    async def fail_creation():
        await heat.state.write(lambda tx: tx.update(table, action="CREATE", status="FAILED"))

    await fail_creation()
    preview = await tenant.do("PUT", f"{stack.path}/preview", {"template": template})
    assert preview["resource_changes"]["replaced"] == []
    await stack.update(template)
    assert await stack.ids() == ids

    # A second stack that fails because the attachment exists must not detach the volume.
    ends = {"instance_uuid": ids["s"], "volume_id": ids["v"]}
    attachment = hot({"a": resource("OS::Cinder::VolumeAttachment", **ends)})
    first = await Stack.create(tenant, attachment, "first")
    await (await Stack.create(tenant, attachment, "second", "CREATE_FAILED")).delete()
    assert (await volumes(tenant))[ids["v"]]["status"] == "in-use"
    await first.delete()

    broken = {"os-resetState": {"state": "error"}}
    await heat.cloud.admin_of("compute").do("POST", f"/v2.1/servers/{ids['s']}/action", broken, 202)
    await tenant.do("POST", f"{stack.path}/actions", {"check": None}, 204)
    await tenant.becomes(stack.path, "CHECK_FAILED")
    await fail_creation()
    await stack.update(template)
    assert [name for name, id_ in (await stack.ids()).items() if id_ != ids[name]] == ["s"]


@pytest.mark.long
async def test_a_check_reaches_nested_stacks_and_the_update_replaces_only_what_is_gone(heat):
    tenant = heat.tenant
    group = resource("OS::Heat::ResourceGroup", count=2, resource_def=resource("OS::Neutron::Net"))
    stack = await Stack.create(tenant, hot({"all": group}))
    ids = await stack.ids()
    await tenant.at("network").do("DELETE", f"/v2.0/networks/{ids['1']}")
    await tenant.do("POST", f"{stack.path}/actions", {"check": None}, 204)
    await tenant.becomes(stack.path, "CHECK_FAILED")
    await stack.update(hot({"all": group}))
    assert [name for name, id_ in (await stack.ids()).items() if id_ != ids[name]] == ["1"]


async def test_a_check_does_not_move_the_target_of_a_rollback(alone):
    tenant, word = alone.tenant, resource("OS::Heat::RandomString")
    stack = await Stack.create(tenant, hot({"a": word}))
    failing = hot({"a": word, "b": resource("OS::Heat::TestResource", fail=True)})
    hook = {"resource_registry": {"resources": {"b": {"hooks": "pre-create"}}}}
    await tenant.update(stack.path, failing, environment=hook)
    await tenant.do("POST", f"{stack.path}/actions", {"cancel_without_rollback": None}, 204)
    await tenant.do("POST", f"{stack.path}/actions", {"check": None}, 204)
    await tenant.becomes(stack.path, "CHECK_COMPLETE")
    await stack.update(failing, "ROLLBACK_COMPLETE", disable_rollback=False)
