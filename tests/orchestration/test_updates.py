"""Updates keep what Heat keeps, and refuse beforehand what they cannot do."""

import pytest

from orchestration.service import stacks
from tests.orchestration.stack_driver import Stack, hot, ref, resource, volumes

pytestmark = pytest.mark.slow
BROKEN = resource("OS::Heat::TestResource", fail=True)


def volume(**properties):
    return resource("OS::Cinder::Volume", **{"size": 1, **properties})


async def test_a_volume_survives_updates(heat):
    tenant, admin = heat.tenant, heat.cloud.admin_of("volume")
    body = {"volume_type": {"name": "fast"}}
    projects = (await heat.cloud.admin.get("/v3/projects?name=admin"))["projects"]
    assert (await admin.ask("POST", f"/v3/{projects[0]['id']}/types", body)).status == 200
    stack = await Stack.create(tenant, hot({"v": volume(image="small")}))
    id_ = (await stack.ids())["v"]
    await stack.update(hot({"v": volume(image=heat.image_id, volume_type="fast", size=2)}))
    found = await volumes(tenant)
    assert (list(found), found[id_]["volume_type"], found[id_]["size"]) == ([id_], "fast", 2)
    await stack.refuses(hot({"v": volume(image=heat.image_id, size=1)}), "cannot shrink")
    await stack.refuses(hot({"v": volume(image="small", size=2)}), "same resource in another way")

    # A policy counts also when it arrives together with another change.
    retained = {**volume(image=heat.image_id, size=2), "deletion_policy": "Retain"}
    await stack.update(hot({"v": retained}))
    await stack.delete()
    assert list(await volumes(tenant)) == [id_]


def site(networks="a", **properties):
    resources = {"group": resource("OS::Neutron::SecurityGroup")}
    for number, name in enumerate("ab"):
        cidr = f"10.{number}.0.0/24"
        resources[name] = resource("OS::Neutron::Net")
        resources[f"in_{name}"] = resource("OS::Neutron::Subnet", network=ref(name), cidr=cidr)
    server = {"image": "small", "flavor": "m1.nano", "security_groups": [ref("group")]}
    server["networks"] = [{"network": ref(name)} for name in networks]
    return hot({**resources, "server": resource("OS::Nova::Server", **server | properties)})


@pytest.mark.long
async def test_a_server_survives_updates(heat):
    tenant, images = heat.tenant, heat.tenant.at("image")
    stack = await Stack.create(tenant, site())
    ids = await stack.ids()

    async def ports():
        found = await tenant.at("network").get(f"/v2.0/ports?device_id={ids['server']}")
        return {one["network_id"]: (one["id"], one["security_groups"]) for one in found["ports"]}

    first = (await ports())[ids["a"]]
    await stack.refuses(site(admin_pass="other"), "server.properties.admin_pass")
    await stack.update(site("ab"))
    both = await ports()
    assert (both[ids["a"]], both[ids["b"]][1]) == (first, [ids["group"]])

    about = {"name": "next", "disk_format": "raw", "container_format": "bare"}
    image = (await images.ask("POST", "/v2/images", about)).json["id"]
    content = {"Content-Type": "application/octet-stream"}
    await images.ask("PUT", f"/v2/images/{image}/file", bytes(1024), content)
    await stack.update(site("b", image="next"))
    assert await ports() == {ids["b"]: both[ids["b"]]}
    shown = await tenant.at("compute").get(f"/v2.1/servers/{ids['server']}")
    assert shown["server"]["image"]["id"] == image

    # A rollback restores the replaced server, although the old template would resize the new one.
    failing = site("b", image="next", flavor="m1.tiny", flavor_update_policy="REPLACE")
    failing["resources"]["broken"] = {**BROKEN, "depends_on": "server"}
    await stack.update(failing, "ROLLBACK_COMPLETE", disable_rollback=False)
    assert await stack.ids() == ids


async def test_rules_of_others_survive(heat):
    def guard(text, port):
        rules = [{"protocol": "tcp", "port_range_min": port, "port_range_max": port}]
        return hot(
            {
                "group": resource("OS::Neutron::SecurityGroup", description=text, rules=rules),
                "ssh": ssh(ref("group")),
            }
        )

    def ssh(group):
        ports = {"port_range_min": 22, "port_range_max": 22}
        return resource(
            "OS::Neutron::SecurityGroupRule", security_group=group, protocol="tcp", **ports
        )

    async def ports():
        shown = await heat.tenant.at("network").get(f"/v2.0/security-groups/{group}")
        rules = shown["security_group"]["security_group_rules"]
        return sorted(one["port_range_min"] or 0 for one in rules)

    stack = await Stack.create(heat.tenant, guard("one", 80))
    group = (await stack.ids())["group"]
    await stack.update(guard("two", 80))
    assert await ports() == [0, 0, 22, 80]
    await stack.update(guard("two", 443))
    assert await ports() == [0, 0, 22, 443]

    # A stack that fails because the rule exists must not take it along when it is deleted.
    other = await Stack.create(heat.tenant, hot({"ssh": ssh(group)}), "other", "CREATE_FAILED")
    await other.delete()
    assert await ports() == [0, 0, 22, 443]


def group(salt="a", policy=None, **properties):
    member = resource("OS::Heat::RandomString", salt=salt)
    found = resource("OS::Heat::ResourceGroup", resource_def=member, **properties)
    return hot({"all": {**found, "update_policy": policy}})


@pytest.mark.long
async def test_removal_policies_choose_the_member(alone):
    def with_refs(**properties):
        refs = {"value": {"get_attr": ["all", "refs_map"]}}
        return {**group(**properties), "outputs": {"refs": refs}}

    stack = await Stack.create(alone.tenant, with_refs(count=4))
    before = (await alone.tenant.outputs(stack.path))["refs"]
    await stack.update(with_refs(count=2, removal_policies=[{"resource_list": [0, before["2"]]}]))
    assert (await alone.tenant.outputs(stack.path))["refs"] == {name: before[name] for name in "13"}
    await stack.update(with_refs(count=3))
    assert list((await alone.tenant.outputs(stack.path))["refs"]) == ["1", "3", "4"]


@pytest.mark.long
async def test_members_change_in_batches(alone):
    policy = {
        "batch_create": {"max_batch_size": 1},
        "rolling_update": {"max_batch_size": 1, "min_in_service": 2},
    }
    stack = await Stack.create(alone.tenant, group("a", policy, count=2))
    await stack.update(group("b", policy, count=2))
    steps = [
        f"{one['resource_status'][0]}{one['resource_name']}"
        for one in await stack.events()
        if one["resource_name"].isdecimal() and one["resource_status"].endswith("COMPLETE")
    ]
    assert steps == ["C0", "C1", "C2", "C0", "D0", "C1", "D1", "D2"]


@pytest.mark.long
async def test_a_scaling_group_loses_its_oldest_members(alone):
    def scaled(size):
        member = resource("OS::Heat::RandomString")
        sizes = {"min_size": 0, "max_size": 3, "desired_capacity": size}
        return hot({"all": resource("OS::Heat::AutoScalingGroup", resource=member, **sizes)})

    stack = await Stack.create(alone.tenant, scaled(2))
    before = await stack.ids()
    await stack.update(scaled(1))
    assert await stack.ids() == {name: before[name] for name in ("all", "1")}


@pytest.mark.long
async def test_nested_stacks_are_updated_in_place(alone):
    kept = {"kept": resource("OS::Heat::RandomString")}
    failing = hot({**kept, "broken": {**BROKEN, "depends_on": "kept"}})
    outer = hot({"inner": resource("a.yaml")})
    stack = await Stack.create(
        alone.tenant, outer, status="CREATE_FAILED", files={"a.yaml": str(failing)}
    )
    first = (await stack.ids())["kept"]
    await stack.update(outer, files={"a.yaml": str(hot(kept))})
    more = str(hot({**kept, "more": resource("OS::Heat::None")}))
    await stack.update(outer, files={"a.yaml": more})
    assert "more" in await stack.ids(), "only the file has changed"
    await stack.update(hot({"inner": resource("b.yaml")}), files={"b.yaml": more})
    assert (await stack.ids())["kept"] == first


@pytest.mark.long
async def test_a_refusal_in_a_group_comes_before_any_change(heat):
    def disks(size):
        members = resource(
            "OS::Heat::ResourceGroup", resource_def=volume(size={"get_attr": ["size", "value"]})
        )
        return hot({"size": resource("OS::Heat::Value", value=size), "disks": members})

    stack = await Stack.create(heat.tenant, disks(2))
    await stack.refuses(disks(1), "resources.disks: resources.0.properties.size")


async def test_what_would_be_ignored_is_refused(alone):
    word = resource("OS::Heat::RandomString")
    stack = await Stack.create(alone.tenant, hot({"a": word}))
    handle = {"Type": "AWS::CloudFormation::WaitConditionHandle"}
    for name, value in (
        ("UpdatePolicy", {"AutoScalingRollingUpdate": {}}),
        ("CreationPolicy", {"ResourceSignal": {}}),
        ("UpdateReplacePolicy", "Snapshot"),
        ("DeletionPolicy", "Snapshot"),
    ):
        await stack.refuses({"Resources": {"a": {**handle, name: value}}}, name)
    await stack.refuses(hot({"a": {**word, "update_policy": {"x": 1}}}), "update_policy")
    await stack.refuses(group(policy={"rolling": {}}), "Unknown Property rolling")
    queued = resource("OS::Heat::WaitConditionHandle", signal_transport="ZAQAR_SIGNAL")
    await stack.refuses(hot({"a": queued}), "signal_transport")
    await stack.refuses(hot({}), "converge", converge=True)
    await stack.refuses(hot({}), "event_sinks", environment={"event_sinks": [{"type": "x"}]})


async def test_policies_in_nested_templates_are_refused_before_creation(alone):
    def files(policy):
        word = {**resource("OS::Heat::RandomString"), "deletion_policy": policy}
        return {"a.yaml": str({**hot({"word": word}), "parameters": {"p": {"type": "string"}}})}

    policy = resource("OS::Heat::Value", value="Delete")
    outer = hot({"policy": policy, "a": resource("a.yaml", p={"get_attr": ["policy", "value"]})})
    body = {"stack_name": "s", "template": outer, "files": files("Snapshot")}
    error = await alone.tenant.refused(400, "POST", "stacks", body)
    assert "resources.a.resources.word.deletion_policy" in error["message"]
    await Stack.create(alone.tenant, outer, files=files({"get_param": "p"}))


async def test_a_stack_of_an_earlier_release_rolls_back_to_ignored_policies(alone):
    handle = {"Type": "AWS::CloudFormation::WaitConditionHandle"}
    stack = await Stack.create(alone.tenant, {"Resources": {"a": handle}})
    id_ = stack.path.rpartition("/")[2]
    old = {"template": {"Resources": {"a": {**handle, "CreationPolicy": {"ResourceSignal": {}}}}}}

    def store(tx):
        stacks.update_silently(tx, id_, {"sealed_settled": tx.seal(old, id_)})

    await alone.state.write(store)
    await stack.update(hot({"broken": BROKEN}), "ROLLBACK_COMPLETE", disable_rollback=False)


async def test_a_stack_of_an_earlier_release_with_ignored_policies_stays_usable(alone):
    tenant, handle = alone.tenant, {"Type": "AWS::CloudFormation::WaitConditionHandle"}
    stack = await Stack.create(tenant, {"Resources": {"a": handle}})
    id_ = stack.path.rpartition("/")[2]
    policies = {"CreationPolicy": {"ResourceSignal": {}}, "UpdatePolicy": {"Other": {}}}
    old = {"template": {"Resources": {"a": {**handle, **policies}}}}

    def store(tx):
        sealed = tx.seal(old, id_)
        stacks.update_silently(tx, id_, {"sealed_wanted": sealed, "sealed_settled": sealed})

    await alone.state.write(store)
    assert await tenant.do("GET", f"{stack.path}/template") == old["template"]
    assert (await tenant.show(stack.path))["parameters"]["AWS::StackName"] == "s"
    for name, policy in policies.items():
        await stack.refuses({"Resources": {"a": {**handle, name: policy}}}, "Remove it")
    await stack.delete()


@pytest.mark.long
async def test_custom_constraints_are_checked_or_refused(heat):
    def constrained(name, value):
        declared = {
            "type": "string",
            "default": value,
            "constraints": [{"custom_constraint": name}],
        }
        return {**hot({}), "parameters": {"x": declared}}

    stack = await Stack.create(heat.tenant, constrained("nova.flavor", "m1.nano"))
    await stack.update(constrained("net_cidr", "10.0.0.0/8"))
    await stack.refuses(constrained("nova.flavor", "none"), "(none) could not be found")
    await stack.refuses(constrained("ip_addr", "999.1"), "ip_addr")
    await stack.refuses(constrained("net_cidr", "10.0.0.0/99"), "net_cidr")
    for name, good, bad in (
        ("cinder.vtype", "__DEFAULT__", "none"),
        ("dns_name", "web.example.org", "-web"),
        ("iso_8601", "2026-01-31T08:00:00Z", "soon"),
        ("json_string", "0", "{"),
        ("keystone.project", heat.tenant.project_id, "none"),
    ):
        await stack.update(constrained(name, good))
        await stack.refuses(constrained(name, bad), "parameters.x")
    for name in ("cinder.backup", "neutron.qos_policy", "neutron.subnetpool"):
        await stack.refuses(constrained(name, "none"), "(none) could not be found")
    await stack.refuses(constrained("trove.flavor", "a"), "trove.flavor is not supported")


async def test_a_nested_template_chooses_its_reference(alone):
    def with_output(template, name, value):
        return {**template, "outputs": {name: {"value": value}}}

    files = {"a.yaml": str(with_output(hot({}), "OS::stack_id", "chosen"))}
    outer = with_output(hot({"a": resource("a.yaml")}), "id", ref("a"))
    stack = await Stack.create(alone.tenant, outer, files=files)
    assert await alone.tenant.outputs(stack.path) == {"id": "chosen"}


async def test_get_attr_reaches_into_nested_templates(alone):
    files = {
        "a.yaml": str(hot({"b": resource("b.yaml")})),
        "b.yaml": str(hot({"c": resource("OS::Heat::Value", value=7)})),
    }
    paths = {"all": [], "ref": ["resource.b"], "deep": ["resource.b.resource.c.value"]}
    outputs = {name: {"value": {"get_attr": ["a", *path]}} for name, path in paths.items()}
    template = {**hot({"a": resource("a.yaml")}), "outputs": outputs}
    stack = await Stack.create(alone.tenant, template, files=files)
    expected = {"all": {}, "ref": (await stack.ids())["b"], "deep": 7}
    assert await alone.tenant.outputs(stack.path) == expected


async def test_an_update_can_use_a_new_output_of_a_nested_template(alone):
    nested = {"a": resource("a.yaml")}
    stack = await Stack.create(alone.tenant, hot(nested), files={"a.yaml": str(hot({}))})
    files = {"a.yaml": str({**hot({}), "outputs": {"new": {"value": 1}}})}
    user = resource("OS::Heat::Value", value={"get_attr": ["a", "new"]})
    environment = {"parameter_merge_strategies": {"default": "overwrite"}}
    await stack.update(hot({**nested, "b": user}), files=files, environment=environment)
    assert list(await stack.ids()) in (["a", "b"], ["b", "a"])
