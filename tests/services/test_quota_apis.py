"""The four quota APIs share their handlers, and each keeps its own form."""

import pytest

from atoll import registry
from tests.identity.identity_cloud import open_cloud

SERVICES = ("image", "network", "load-balancer", "volume", "compute")
# Service, path, member, resource, suffix for details, key of the usage, status of PUT and DELETE
APIS = (
    ("compute", "/v2.1/os-quota-sets", "quota_set", "cores", "/detail", "in_use", 200, 202),
    ("volume", "/v3/{}/os-quota-sets", "quota_set", "volumes", "?usage=1", "in_use", 200, 200),
    ("network", "/v2.0/quotas", "quota", "floatingip", "/details", "used", 200, 204),
    ("load-balancer", "/v2/lbaas/quotas", "quota", "pool", "/details", "used", 202, 202),
)


@pytest.fixture
async def cloud(tmp_path):
    services = {name: registry.load(registry.SERVICES[name][1]) for name in SERVICES}
    async with open_cloud(tmp_path, **services) as cloud:
        yield cloud


async def in_own_project(cloud, path):
    (project,) = (await cloud.admin.get("/v3/projects?name=admin"))["projects"]
    return path.format(project["id"])


async def test_a_quota_is_set_shown_and_reset(cloud):
    project_id = (await cloud.admin.make("/v3/projects", "project", name="empty"))["id"]
    for service, root, member, name, details, used, set_status, reset_status in APIS:
        admin, path = cloud.admin_of(service), f"{await in_own_project(cloud, root)}/{project_id}"
        before = (await admin.get(path))[member]
        assert before.get("id") == (project_id if member == "quota_set" else None)

        changed = (await admin.do("PUT", path, {member: {name: 3}}, set_status)).json[member]
        assert changed == {key: before[key] for key in before if key != "id"} | {name: 3}
        view = (await admin.get(path + details))[member]
        assert view[name] == {"limit": 3, used: 0, "reserved": 0}
        defaults = f"{path}/defaults" if member == "quota_set" else f"{path}/default"
        assert (await admin.get(defaults))[member] == before

        assert (await admin.do("DELETE", path, status=reset_status)).body == b""
        assert (await admin.get(path))[member] == before


async def test_the_quota_class_holds_the_defaults(cloud):
    for service, root, member, name, *_ in APIS[:2]:
        sets = await in_own_project(cloud, root)
        admin, path = cloud.admin_of(service), sets.replace("-sets", "-class-sets/default")
        await admin.do("PUT", path, {"quota_class_set": {name: 7}}, 200)
        assert (await admin.get(path))["quota_class_set"][name] == 7
        assert (await admin.get(f"{sets}/demo"))[member][name] == 7
        await admin.do("GET", path.replace("default", "gold"), status=404)
