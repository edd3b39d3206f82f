"""The value of a hidden parameter reaches its resources, and nothing that a reader sees."""

import json
from base64 import b64encode
from collections.abc import Mapping
from typing import Any

import pytest

from orchestration.cloudformation import change_sets, describe, forms
from orchestration.resources.properties import ANY, INTEGER, Property
from orchestration.resources.registry import all_types
from orchestration.resources.resource_type import Job, RefusedError, ResourceType
from tests.orchestration.heat_cloud import Heat, Tenant
from tests.orchestration.stack_driver import account_of

pytestmark = pytest.mark.slow

SECRET, PIN = 's3cr3t"Pässw0rd', 73914682
TRACES = ("s3cr3t", "w0rd", str(PIN), b64encode(SECRET.encode()).decode()[:8])
HOT = {"heat_template_version": "2021-04-16"}
PARAMETERS = {
    "secret": {"type": "string", "hidden": True},
    "pin": {"type": "number", "hidden": True},
}
GIVEN = {"secret": SECRET, "pin": PIN}
URL = {"str_replace": {"template": "db://me:$p@h", "params": {"$p": {"get_param": "secret"}}}}


class Echo(ResourceType):
    """Like a real service, it returns what it was sent without marks, and quotes it in errors."""

    type = "Test::Echo"
    properties: Mapping[str, Property] = {
        "text": Property(type=ANY),
        "number": Property(type=INTEGER),
        "fails": Property(choices=("refusal", "crash")),
    }
    attributes: Mapping[str, str] = {"echo": "The properties."}

    async def create(self, job: Job) -> str:
        if job["fails"] == "refusal":
            raise RefusedError(400, f"Invalid input {json.dumps(job['text'])} ({job['text'][:18]})")
        if job["fails"] == "crash":
            int(job["text"])
        return job.full_name

    async def show(self, job: Job) -> Mapping[str, Any]:
        return {"echo": json.loads(json.dumps(job.properties))}


@pytest.fixture(autouse=True)
def _echo(monkeypatch):
    monkeypatch.setitem(all_types(), Echo.type, Echo())


def assert_hidden(shown: object) -> None:
    text = json.dumps(shown, ensure_ascii=False)
    assert not [trace for trace in TRACES if trace in text], text


async def assert_all_hidden(tenant: Tenant, root: str) -> int:
    """Read everything about every stack; return how many there are."""
    stacks = (await tenant.do("GET", "stacks?show_nested=true"))["stacks"]
    for stack in stacks:
        path = f"stacks/{stack['stack_name']}/{stack['id']}"
        shown = await tenant.show(path)
        assert_hidden({**shown, "outputs": None} if path == root else shown)
        parts = ["template", "environment", "files", "export", "events", "resources"]
        for name in await tenant.resources(path):
            parts += [f"resources/{name}", f"resources/{name}/metadata"]
        for part in parts:
            assert_hidden((path, part, await tenant.do("GET", f"{path}/{part}")))
    return len(stacks)


def echo(**properties: object) -> dict[str, Any]:
    return {"type": Echo.type, "properties": properties}


INNER = {
    **HOT,
    "parameters": {
        "plain": {"type": "string"},
        "count": {"type": "number", "default": 1},
        "shared": {"type": "string", "hidden": True, "default": ""},
    },
    "resources": {"it": echo(text={"get_param": "plain"}, number={"get_param": "count"})},
    "outputs": {"back": {"value": {"get_attr": ["it", "echo", "text"]}}},
}
VALUES = {"plain": URL, "count": {"get_param": "pin"}}
INLINE = json.dumps({**HOT, "resources": {"it": echo(text="$p")}})
TREE = {
    **HOT,
    "parameters": PARAMETERS,
    "resources": {
        "file": {"type": "inner.json", "properties": VALUES, "metadata": {"url": URL}},
        "group": {
            "type": "OS::Heat::ResourceGroup",
            "properties": {"resource_def": {"type": "inner.json", "properties": VALUES}},
        },
        "stack": {
            "type": "OS::Heat::Stack",
            "properties": {
                "template": {"get_file": "inner.json"},
                "parameters": {"plain": {"get_attr": ["file", "back"]}},
            },
        },
        "inline": {
            "type": "OS::Heat::Stack",
            "properties": {
                "template": {
                    "str_replace": {"template": INLINE, "params": {"$p": {"get_param": "pin"}}}
                }
            },
        },
    },
    "outputs": {"published": {"value": {"get_attr": ["stack", "outputs", "back"]}}},
}
BODY = {
    "files": {"inner.json": json.dumps(INNER)},
    "parameters": GIVEN,
    "environment": {"parameter_defaults": {"shared": SECRET, "secret": SECRET}},
}


async def test_a_secret_follows_its_value_through_a_tree(alone: Heat) -> None:
    tenant = alone.tenant
    preview = {"stack_name": "a", "template": TREE, **BODY}
    assert_hidden(await tenant.do("POST", "stacks/preview", preview))
    path = await tenant.create("a", TREE, **BODY)
    await tenant.becomes(path, "CREATE_COMPLETE")
    assert await tenant.outputs(path) == {"published": f"db://me:{SECRET}@h"}
    assert await assert_all_hidden(tenant, path) == 6


async def test_failures_quote_no_secret(alone: Heat, capfd) -> None:
    tenant = alone.tenant
    encoded = {"Fn::Base64": {"Ref": "secret"}}
    aws = {
        "Parameters": {"secret": {"Type": "String", "NoEcho": True}, "pin": {"Type": "Number"}},
        "Resources": {"it": {"Type": Echo.type, "Properties": {"number": encoded}}},
    }
    for template in (
        {**HOT, "parameters": PARAMETERS, "resources": {"it": echo(number=URL)}},
        {**HOT, "parameters": PARAMETERS, "resources": {"it": echo(fails=URL)}},
        {**HOT, "parameters": PARAMETERS, "resources": {"it": echo(text={"get_file": URL})}},
        aws,
    ):
        body = {"stack_name": "a", "template": template, "parameters": GIVEN}
        error = await tenant.refused(400, "POST", "stacks", body)
        assert "******" in error["message"]
        assert_hidden(error)
    resources = {
        "refused": echo(text=URL, fails="refusal"),
        "crashed": echo(text=URL, fails="crash"),
        "value": {"type": "OS::Heat::Value", "properties": {"value": URL, "type": "number"}},
        "late": {"type": "OS::Heat::Value", "properties": {"value": URL}},
        "nested": {"type": "inner.json", "properties": {"plain": {"get_attr": ["late", "value"]}}},
    }
    strict = {"plain": {"type": "string", "constraints": [{"allowed_values": ["a"]}]}}
    files = {"inner.json": json.dumps({**HOT, "parameters": strict})}
    template = {**HOT, "parameters": PARAMETERS, "resources": resources}
    path = await tenant.create("a", template, parameters=GIVEN, files=files)
    await tenant.becomes(path, "CREATE_FAILED")
    refused = (await tenant.resources(path))["refused"]
    assert "Invalid input" in refused["resource_status_reason"]
    await assert_all_hidden(tenant, path)
    logged = "".join(capfd.readouterr())
    assert "a resource failed" in logged
    assert_hidden(logged)


async def test_adoption_restores_masked_values(alone: Heat) -> None:
    tenant = alone.tenant
    template = {**HOT, "parameters": PARAMETERS, "outputs": {"url": {"value": URL}}}
    path = await tenant.create("a", template, parameters=GIVEN)
    await tenant.becomes(path, "CREATE_COMPLETE")
    left = await tenant.do("DELETE", f"{path}/abandon")
    assert_hidden(left)
    bare = {name: one for name, one in left.items() if name != "hidden_values"}
    for data, message in ((bare, "is masked"), ({**bare, "hidden_values": "AAAA"}, "not from")):
        body = {"stack_name": "b", "adopt_stack_data": data}
        assert message in (await tenant.refused(400, "POST", "stacks", body))["message"]
    path = await tenant.create("b", None, adopt_stack_data=json.dumps(left))
    await tenant.settles(path)
    assert await tenant.outputs(path) == {"url": f"db://me:{SECRET}@h"}
    await assert_all_hidden(tenant, path)


@pytest.mark.long
async def test_an_update_hides_copies_that_were_stored_unmarked(alone: Heat) -> None:
    """So are those of a parameter that was not hidden before, and those of earlier releases."""
    tenant, plain = alone.tenant, {name: {"type": one["type"]} for name, one in PARAMETERS.items()}
    resources = {name: TREE["resources"][name] for name in ("file", "group")}
    template = {**HOT, "parameters": plain, "resources": {**resources, "own": echo(text=URL)}}
    path = await tenant.create("a", template, **BODY)
    await tenant.becomes(path, "CREATE_COMPLETE")
    await tenant.update(path, {**template, "parameters": PARAMETERS}, **BODY)
    await tenant.becomes(path, "UPDATE_COMPLETE")
    await assert_all_hidden(tenant, path)


async def test_cloudformation_shows_no_secret(alone: Heat) -> None:
    tenant, account = alone.tenant, account_of(alone)
    path = await tenant.create("a", TREE, **BODY)
    await tenant.becomes(path, "CREATE_COMPLETE")
    named = {"stack_name": "a", "change_set_name": "next"}
    values = [forms.Parameter(parameter_key=name, parameter_value=f"{PIN}1") for name in GIVEN]
    asked = forms.CreateChangeSet(**named, use_previous_template=True, parameters=values)
    await change_sets.create_change_set(account, asked)
    planned = await change_sets.describe_change_set(account, forms.OfChangeSet(**named))
    assert planned["Changes"]
    assert_hidden(planned)
    for stack in (await describe.describe_stacks(account, forms.OfAnyStack()))["Stacks"]:
        assert_hidden({**stack, "Outputs": None} if stack["StackName"] == "a" else stack)
        of_stack = forms.OfStack(stack_name=stack["StackId"])
        assert_hidden(await describe.get_template(account, of_stack))
        assert_hidden(await describe.describe_stack_events(account, of_stack))
    of_resource = forms.OfResource(stack_name="a", logical_resource_id="file")
    assert_hidden(await describe.describe_stack_resource(account, of_resource))
