"""Short forms for tests that create a stack and update it."""

from dataclasses import dataclass

from orchestration.cloudformation.context import Account
from orchestration.engine.client import ServiceClient
from orchestration.service.trusts import DelegatedAccess
from tests.orchestration.heat_cloud import Tenant


def resource(type_, **properties):
    return {"type": type_, "properties": properties}


def ref(name):
    return {"get_resource": name}


def hot(resources):
    return {"heat_template_version": "2021-04-16", "resources": resources}


def aws(resources, **sections):
    return {"Resources": resources, **sections}


def account_of(heat):
    clients, project_id = heat.state.clients, heat.tenant.project_id
    rights = DelegatedAccess(user_id="", project_id=project_id)
    client = ServiceClient(clients.identity, clients.operations, rights, heat.tenant.token)
    return Account(state=heat.state, client=client, project_id=project_id, caller=None)


@dataclass
class Stack:
    tenant: Tenant
    path: str

    @classmethod
    async def create(cls, tenant, template, name="s", status="CREATE_COMPLETE", **more):
        stack = cls(tenant, await tenant.create(name, template, **more))
        await tenant.becomes(stack.path, status)
        return stack

    async def update(self, template, status="UPDATE_COMPLETE", **more):
        await self.tenant.update(self.path, template, **more)
        await self.tenant.becomes(self.path, status)

    async def delete(self):
        await self.tenant.do("DELETE", self.path, status=204)
        await self.tenant.becomes(self.path, "DELETE_COMPLETE")

    async def act(self, action, status="COMPLETE"):
        await self.tenant.do("POST", f"{self.path}/actions", {action: None}, 204)
        return await self.tenant.becomes(self.path, f"{action.upper()}_{status}")

    async def refuses(self, template, words, status=400, **more):
        """Check that an update is refused, and that nothing has happened."""
        before = await self.events()
        error = await self.tenant.refused(status, "PUT", self.path, {"template": template, **more})
        assert words in error["message"]
        assert await self.events() == before

    async def events(self):
        return (await self.tenant.do("GET", f"{self.path}/events?nested_depth=2"))["events"]

    async def ids(self):
        """Return name → physical id, including the resources of nested stacks."""
        listed = await self.tenant.do("GET", f"{self.path}/resources?nested_depth=2")
        return {one["resource_name"]: one["physical_resource_id"] for one in listed["resources"]}


async def volumes(tenant):
    """Return the project's volumes by id."""
    listed = await tenant.at("volume").get(f"/v3/{tenant.project_id}/volumes/detail")
    return {one["id"]: one for one in listed["volumes"]}


async def admin_of(heat):
    """Return the administrator as a tenant of the project admin."""
    (project,) = (await heat.cloud.admin.get("/v3/projects?name=admin"))["projects"]
    return Tenant(heat.cloud, heat.cloud.admin.token, project["id"])
