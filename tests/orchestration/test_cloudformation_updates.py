"""Updates keep what AWS keeps: volumes, retained resources, exports, unplanned resources."""

import json

import pytest

from orchestration.cloudformation import actions, change_sets, forms
from orchestration.cloudformation.errors import CloudFormationError
from orchestration.errors import InsufficientCapabilities
from tests.orchestration.stack_driver import Stack, account_of, aws, volumes

pytestmark = pytest.mark.slow
HANDLE = {"Type": "AWS::CloudFormation::WaitConditionHandle"}
BROKEN = {"Type": "OS::Heat::TestResource", "Properties": {"fail": True}}


async def plan(heat, name, template):
    """Create a change set for the stack s, and return what names it."""
    named = {"stack_name": "s", "change_set_name": name}
    asked = forms.CreateChangeSet(**named, template_body=json.dumps(template))
    await change_sets.create_change_set(account_of(heat), asked)
    return forms.ExecuteChangeSet(**named)


@pytest.mark.long
async def test_instances_and_volumes_grow_in_place(heat):
    def machine(flavor, size, **more):
        instance = {"ImageId": "small", "InstanceType": flavor, **more}
        return aws(
            {
                "I": {"Type": "AWS::EC2::Instance", "Properties": instance},
                "V": {"Type": "AWS::EC2::Volume", "Properties": {"Size": size}},
            }
        )

    network = heat.tenant.at("network")
    made = (await network.ask("POST", "/v2.0/networks", {"network": {}})).json["network"]
    body = {"subnet": {"network_id": made["id"], "cidr": "10.9.0.0/24", "ip_version": 4}}
    where = {"SubnetId": (await network.ask("POST", "/v2.0/subnets", body)).json["subnet"]["id"]}
    stack = await Stack.create(heat.tenant, machine("m1.nano", 1, **where))
    ids = await stack.ids()
    await stack.refuses(machine("m1.nano", 2, UserData="aGk=", **where), "UserData")
    await stack.update(machine("m1.tiny", 2, **where))
    assert await stack.ids() == ids
    assert (await volumes(heat.tenant))[ids["V"]]["size"] == 2
    shown = await heat.tenant.at("compute").get(f"/v2.1/servers/{ids['I']}")
    flavor = await heat.tenant.at("compute").get(f"/v2.1/flavors/{shown['server']['flavor']['id']}")
    assert flavor["flavor"]["name"] == "m1.tiny"


async def test_policies_decide_what_is_retained(heat):
    def key(name, **policies):
        return {"Type": "OS::Nova::KeyPair", "Properties": {"name": name}, **policies}

    async def names():
        listed = await heat.tenant.at("compute").get("/v2.1/os-keypairs")
        return {one["keypair"]["name"]: one["keypair"]["fingerprint"] for one in listed["keypairs"]}

    stack = await Stack.create(heat.tenant, aws({"K": key("a")}))
    before = await names()
    failing = {
        "K": key("b"),
        "New": key("new", DeletionPolicy="RetainExceptOnCreate"),
        "Broken": {**BROKEN, "DependsOn": ["K", "New"]},
    }
    await stack.update(aws(failing), "ROLLBACK_COMPLETE", disable_rollback=False)
    assert await names() == before, "the old key is back, not another of its name"
    await stack.update(aws({"K": key("b", UpdateReplacePolicy="Retain")}))
    await stack.update(aws({"K": key("c", UpdateReplacePolicy="Delete", DeletionPolicy="Retain")}))
    await stack.delete()
    assert (await names()).keys() == {*before, "c"}


async def test_a_stale_change_set_is_obsolete(alone):
    stack, account = await Stack.create(alone.tenant, aws({"H": HANDLE})), account_of(alone)
    first = await plan(alone, "first", aws({"H": HANDLE, "A": HANDLE}))
    second = await plan(alone, "second", aws({"H": HANDLE, "B": HANDLE}))
    await change_sets.execute_change_set(account, first)
    await alone.tenant.becomes(stack.path, "UPDATE_COMPLETE")
    assert (await change_sets.describe_change_set(account, second))["ExecutionStatus"] == "OBSOLETE"
    with pytest.raises(CloudFormationError, match="OBSOLETE"):
        await change_sets.execute_change_set(account, second)
    assert set(await stack.ids()) == {"H", "A"}

    policy = await plan(
        alone, "policy", aws({"H": HANDLE, "A": {**HANDLE, "DeletionPolicy": "Retain"}})
    )
    assert (await change_sets.describe_change_set(account, policy))[
        "ExecutionStatus"
    ] == "AVAILABLE"


async def test_a_change_set_shows_replacements_that_follow_from_others(alone):
    def chain(salt):
        word = "OS::Heat::RandomString"
        first = {"Type": word, "Properties": {"salt": salt}}
        return aws({"A": first, "B": {"Type": word, "Properties": {"salt": {"Ref": "A"}}}})

    await Stack.create(alone.tenant, chain("x"))
    named = await plan(alone, "c", chain("y"))
    shown = await change_sets.describe_change_set(account_of(alone), named)
    assert [one["ResourceChange"]["Replacement"] for one in shown["Changes"]] == ["True", "True"]


async def test_previous_values_and_tags_stay(alone):
    def salted(default):
        word = {"Type": "OS::Heat::RandomString", "Properties": {"salt": {"Ref": "P"}}}
        return aws({"W": word}, Parameters={"P": {"Type": "String", "Default": default}})

    stack = await Stack.create(alone.tenant, salted("old"), tags="team=a")
    ids = await stack.ids()
    previous = [forms.Parameter(parameter_key="P", use_previous_value=True)]
    body = json.dumps(salted("new"))
    asked = forms.UpdateStack(stack_name="s", template_body=body, parameters=previous)
    await actions.update_stack(account_of(alone), asked)
    shown = await alone.tenant.becomes(stack.path, "UPDATE_COMPLETE")
    assert (await stack.ids(), shown["tags"]) == (ids, ["team=a"])


async def test_an_export_in_use_stays(alone):
    def exporting(value):
        return aws({"H": HANDLE}, Outputs={"O": {"Value": value, "Export": {"Name": "x"}}})

    tenant = alone.tenant
    exporter = await Stack.create(tenant, exporting("1"))
    importing = aws({"H": HANDLE}, Outputs={"O": {"Value": {"Fn::ImportValue": "x"}}})
    importer = await Stack.create(tenant, importing, "user")
    await exporter.refuses(exporting("2"), "user imports it", 409)
    await exporter.refuses(aws({"H": HANDLE}), "user imports it", 409)
    await importer.refuses(exporting("3"), "already exported")
    await tenant.refused(409, "DELETE", exporter.path)
    await tenant.refused(409, "DELETE", f"{exporter.path}/abandon")
    await exporter.update(exporting("1"))
    await importer.delete()
    await exporter.delete()


@pytest.mark.long
async def test_an_export_in_use_does_not_change_through_an_attribute(heat):
    def exporting(name):
        output = {"Value": {"Fn::GetAtt": ["N", "name"]}, "Export": {"Name": "x"}}
        network = {"Type": "OS::Neutron::Net", "Properties": {"name": name}}
        word = {"Type": "OS::Heat::RandomString", "Properties": {"salt": name}}
        return aws({"N": network, "Replaced": word, name: HANDLE}, Outputs={"O": output})

    exporter = await Stack.create(heat.tenant, exporting("old"))
    await Stack.create(
        heat.tenant, aws({}, Outputs={"O": {"Value": {"Fn::ImportValue": "x"}}}), "u"
    )
    ids = await exporter.ids()
    await exporter.update(exporting("new"), "ROLLBACK_COMPLETE", disable_rollback=False)
    assert await exporter.ids() == ids
    assert "u imports it" in (await heat.tenant.show(exporter.path))["stack_status_reason"]
    assert await heat.tenant.outputs(exporter.path) == {"O": "old"}


async def test_a_request_with_the_same_token_is_performed_once(alone):
    account = account_of(alone)
    fields = {"stack_name": "s", "client_request_token": "t"}
    request = forms.CreateStack(**fields, template_body=json.dumps(aws({"H": HANDLE})))
    first = await actions.create_stack(account, request)
    assert await actions.create_stack(account, request) == first
    with pytest.raises(CloudFormationError, match="other parameters"):
        await actions.create_stack(account, request.model_copy(update={"disable_rollback": True}))
    await actions.delete_stack(account, forms.DeleteStack(**fields))
    await alone.tenant.becomes(f"stacks/s/{first['StackId'].rpartition('/')[2]}", "DELETE_COMPLETE")
    assert await actions.create_stack(account, request) != first


async def test_on_failure_can_delete_the_stack(alone):
    body = json.dumps(aws({"B": BROKEN}))
    request = forms.CreateStack(stack_name="s", template_body=body, on_failure="DELETE")
    created = await actions.create_stack(account_of(alone), request)
    id_ = created["StackId"].rpartition("/")[2]
    await alone.tenant.becomes(f"stacks/s/{id_}", "DELETE_COMPLETE")


async def test_capabilities_that_are_sent_must_suffice(alone):
    body = json.dumps(aws({"U": {"Type": "AWS::IAM::User", "Properties": {"UserName": "u"}}}))
    request = forms.CreateStack(stack_name="s", template_body=body, capabilities=["CAPABILITY_IAM"])
    with pytest.raises(InsufficientCapabilities, match="CAPABILITY_NAMED_IAM"):
        await actions.create_stack(account_of(alone), request)
