"""Software configs and deployments, with the test in the role of the guest's agent."""

import json
import re
import subprocess
from base64 import b64decode
from email import message_from_string
from pathlib import Path
from urllib.parse import urlsplit

import pytest
import trio
import yaml

from orchestration.resources.user_data import Part, combined, multipart, parts_of
from orchestration.service import software
from tests.atoll.web.asgi_client import ask
from tests.orchestration.heat_cloud import Tenant
from tests.orchestration.stack_driver import Stack, admin_of, hot, ref, resource

SERVER = {"image": "small", "flavor": "m1.nano", "networks": [{"allocate_network": "none"}]}


async def user_data_of(heat, server_id):
    version = {"openstack-api-version": "compute 2.3"}
    shown = await heat.cloud.admin_of("compute").ask(
        "GET", f"/v2.1/servers/{server_id}", None, version
    )
    return b64decode(shown.json["server"]["OS-EXT-SRV-ATTR:user_data"]).decode()


class Agent:
    """Polls and signals as os-collect-config and heat-config do."""

    def __init__(self, heat, user_data):
        self.app = heat.cloud.apps["orchestration"]
        hook = next(part for part in parts_of(user_data) if part.subtype == "cloud-boothook")
        config = json.loads(hook.text.splitlines()[-2])["os-collect-config"]
        self.url = config["request"]["metadata_url"]
        self.seen = set()

    async def send(self, method, url, body=None):
        return await ask(
            self.app, method, "/v1/" + urlsplit(url).path.partition("/v1/")[2], body=body
        )

    async def apply(self, **outputs):
        """Wait for a new config, signal its outputs, and return it with its inputs' values."""
        with trio.fail_after(20):
            while True:
                deployed = (await self.send("GET", self.url)).json["deployments"]
                if config := next((one for one in deployed if one["id"] not in self.seen), None):
                    break
                await trio.sleep(0.05)
        self.seen.add(config["id"])
        inputs = {one["name"]: one["value"] for one in config["inputs"]}
        assert (await self.send("POST", inputs["deploy_signal_id"], outputs)).status in (200, 204)
        return config["config"], inputs


def test_multipart_messages_keep_their_text():
    parts = [Part("#!/bin/sh\necho żółć\n", "x-shellscript", "ä.sh"), Part("From here\n--\n")]
    assert list(parts_of(multipart(parts))) == parts
    assert list(parts_of("#cloud-config\na: b\n")) == [Part("#cloud-config\na: b\n")]


@pytest.mark.process
def test_a_script_stays_a_script(tmp_path):
    script = "#!/bin/sh\ncat <<'END'\n$HOME `id`\nEND\nexit 3"
    text = combined(script, "http://heat/'x", "").replace("/var/lib/heat-cfntools", str(tmp_path))
    done = subprocess.run(["sh", "-c", text], capture_output=True, text=True, check=False)
    assert (done.returncode, done.stdout) == (3, "$HOME `id`\n")
    agent = json.loads((tmp_path / "cfn-init-data").read_text())["os-collect-config"]
    assert agent["request"] == {"metadata_url": "http://heat/'x"}
    assert combined(script, "", "") == script
    assert [part.text for part in parts_of(combined(script, "", "ann"))] == [
        "#cloud-config\nuser: ann\n",
        script,
    ]


@pytest.mark.long
async def test_configs_become_user_data(heat):
    settings = {"write_files": [{"path": "/a", "content": {"get_param": "key"}}], "ratio": 1.5}
    inner = resource("OS::Heat::MultipartMime", parts=[{"config": ref("cloud")}])
    parts = [{"config": ref("inner"), "type": "multipart"}, {"config": ref("script")}]
    resources = {
        "cloud": resource("OS::Heat::CloudConfig", cloud_config=settings),
        "script": resource("OS::Heat::SoftwareConfig", config="#!/bin/sh\necho hi\n"),
        "inner": inner,
        "all": resource("OS::Heat::MultipartMime", parts=parts),
        "server": resource("OS::Nova::Server", **SERVER, user_data=ref("all")),
    }
    template = {**hot(resources), "parameters": {"key": {"type": "string", "hidden": True}}}
    stack = await Stack.create(heat.tenant, template, parameters={"key": "sésame"})
    message = message_from_string(await user_data_of(heat, (await stack.ids())["server"]))
    cloud, script = (part.get_payload(decode=True).decode() for part in message.get_payload())
    assert cloud.startswith("#cloud-config\n")
    assert yaml.safe_load(cloud) == {
        "write_files": [{"path": "/a", "content": "sésame"}],
        "ratio": 1.5,
    }
    assert script == "#!/bin/sh\necho hi\n"
    shown = await heat.tenant.do("GET", f"{stack.path}/resources/cloud")
    assert shown["resource"]["attributes"] == {"config": "******"}
    await stack.delete()
    assert await heat.tenant.do("GET", "software_configs") == {"software_configs": []}


def deployed(**values):
    inputs = [{"name": "port", "default": 80}, {"name": "path", "replace_on_change": True}]
    config = {"listen": [{"get_input": "port"}], "other": {"get_input": "absent"}}
    outputs = [{"name": "result"}, {"name": "broken", "error_output": True}]
    resources = {
        "server": resource("OS::Nova::Server", **SERVER, user_data_format="SOFTWARE_CONFIG"),
        "config": resource(
            "OS::Heat::StructuredConfig", config=config, inputs=inputs, outputs=outputs
        ),
        "run": resource(
            "OS::Heat::StructuredDeployment",
            config=ref("config"),
            server=ref("server"),
            input_values=values,
            actions=["CREATE", "UPDATE", "DELETE"],
        ),
    }
    return {**hot(resources), "outputs": {"result": {"value": {"get_attr": ["run", "result"]}}}}


async def agent_of(heat, stack):
    with trio.fail_after(20):
        while not (server_id := (await stack.ids()).get("server")):
            await trio.sleep(0.05)
    return Agent(heat, await user_data_of(heat, server_id))


@pytest.mark.long
async def test_a_deployment_runs_for_each_action(heat):
    tenant = heat.tenant
    stack = Stack(tenant, await tenant.create("s", deployed(path="/a")))
    agent = await agent_of(heat, stack)
    config, inputs = await agent.apply(result="up", deploy_stdout="x" * 500_000)
    assert (config, inputs["deploy_action"]) == ({"listen": [80], "other": None}, "CREATE")
    await tenant.becomes(stack.path, "CREATE_COMPLETE")
    assert await tenant.outputs(stack.path) == {"result": "up"}
    metadata = (await tenant.do("GET", f"{stack.path}/resources/server/metadata"))["metadata"]
    assert metadata == (await agent.send("GET", agent.url)).json
    forged = agent.url.removesuffix("/metadata")[:-1] + "x/metadata"
    for url in (forged, inputs["deploy_signal_id"] + "/metadata"):
        assert (await agent.send("GET", url)).status == 404

    for failure, reason in (
        ({"deploy_status_code": 3}, "code: 3"),
        ({"broken": "no"}, "broken : no"),
    ):
        await tenant.update(stack.path, deployed(path="/a", port=81))
        config, inputs = await agent.apply(**failure)
        assert (config["listen"], inputs["deploy_action"]) == ([81], "UPDATE")
        assert reason in (await tenant.becomes(stack.path, "UPDATE_FAILED"))["stack_status_reason"]

    await tenant.update(stack.path, deployed(path="/b", port=81))
    assert [(await agent.apply())[1]["deploy_action"] for _ in range(2)] == ["DELETE", "CREATE"]
    await tenant.becomes(stack.path, "UPDATE_COMPLETE")
    await tenant.do("DELETE", stack.path, status=204)
    assert (await agent.apply())[1]["deploy_action"] == "DELETE"
    await tenant.becomes(stack.path, "DELETE_COMPLETE")
    for collection in ("software_configs", "software_deployments"):
        assert await tenant.do("GET", collection) == {collection: []}


@pytest.mark.long
async def test_a_deployment_fails_when_its_stack_stops_waiting(heat):
    tenant = heat.tenant
    stack = Stack(tenant, await tenant.create("s", deployed()))
    with trio.fail_after(20):
        while not (await tenant.do("GET", "software_deployments"))["software_deployments"]:
            await trio.sleep(0.05)
    await tenant.do("POST", f"{stack.path}/actions", {"cancel_without_rollback": None}, 204)
    await tenant.becomes(stack.path, "CREATE_FAILED")
    (deployment,) = (await tenant.do("GET", "software_deployments"))["software_deployments"]
    assert deployment["status"] == "FAILED"


@pytest.mark.long
async def test_a_group_collects_the_outputs(heat):
    template = deployed()
    template["resources"]["run"] = resource(
        "OS::Heat::SoftwareDeploymentGroup",
        config=ref("config"),
        servers={"0": ref("server")},
        input_values={"path": "/a"},
    )
    template["outputs"]["codes"] = {"value": {"get_attr": ["run", "deploy_status_codes"]}}
    stack = Stack(heat.tenant, await heat.tenant.create("s", template))
    _, inputs = await (await agent_of(heat, stack)).apply(result="up", deploy_status_code=0)
    await heat.tenant.becomes(stack.path, "CREATE_COMPLETE")
    assert inputs["path"] == "/a"
    assert await heat.tenant.outputs(stack.path) == {"result": {"0": "up"}, "codes": {"0": 0}}


@pytest.mark.slow
async def test_the_manual_has_valid_templates(heat):
    page = Path(__file__).parents[2] / "docs/how-to/software-config.md"
    first, second = re.findall(r"```yaml\n(.*?)```", page.read_text(), re.DOTALL)
    for template in (first, second):
        body = {"stack_name": "s", "template": template, "parameters": {"image": "small"}}
        await heat.tenant.do("POST", "stacks/preview", body)


@pytest.mark.slow
async def test_the_api_keeps_projects_apart(alone):
    tenant: Tenant = alone.tenant
    other = await admin_of(alone)
    config = (await tenant.do("POST", "software_configs", {"config": "a"}))["software_config"]
    body = {"config_id": config["id"], "server_id": "s"}
    await other.refused(404, "POST", "software_deployments", body)
    await other.refused(404, "GET", f"software_configs/{config['id']}")
    await other.refused(409, "POST", "software_configs", {"id": config["id"]})
    created = (await tenant.do("POST", "software_deployments", body))["software_deployment"]
    path = f"software_deployments/{created['id']}"
    await other.refused(404, "PUT", path, {"status": "FAILED"})
    assert await other.do("GET", "software_deployments/metadata/s") == {"metadata": []}
    assert await tenant.do("GET", "software_deployments/metadata/s") == {"metadata": [config]}
    assert await tenant.do("GET", "software_deployments?server_id=t") == {
        "software_deployments": []
    }
    await tenant.refused(400, "DELETE", f"software_configs/{config['id']}")
    await tenant.refused(400, "POST", "software_configs", {"inputs": [{"type": "String"}]})
    await tenant.refused(400, "POST", "software_configs", {"config": "a" * 3_000_000})


@pytest.mark.slow
async def test_a_project_and_a_response_are_bounded_in_bytes(alone, monkeypatch):
    monkeypatch.setattr(software, "PROJECT_SIZE_BYTES_MAX", 2500)
    tenant, large = alone.tenant, {"input_values": {"a": "x" * 1000}}
    config = (await tenant.do("POST", "software_configs", {"config": "x" * 1000}))[
        "software_config"
    ]
    body = {"config_id": config["id"], "server_id": "s"}
    small = (await tenant.do("POST", "software_deployments", body))["software_deployment"]
    other = await tenant.do("POST", "software_deployments", body | large)
    await tenant.do("PUT", f"software_deployments/{other['software_deployment']['id']}", large)
    await tenant.refused(400, "PUT", f"software_deployments/{small['id']}", large)
    await tenant.refused(400, "POST", "software_configs", {"config": "x" * 1000})
    assert await tenant.do("GET", "software_deployments/metadata/s") == {"metadata": [config]}
