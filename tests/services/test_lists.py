"""No list accepts a filter or a page size and then ignores it."""

import re
from urllib.parse import quote

import pytest
import trio

from atoll.registry import SERVICES, load
from tests.atoll.web.asgi_client import ask
from tests.services.tenants import two_tenants

pytestmark = pytest.mark.slow

NAMES = ("identity", "image", "network", "load-balancer", "compute", "placement", "orchestration")
DECLARATIONS = {name: load(SERVICES[name][1]) for name in NAMES}
NOTHING = "00000000-0000-4000-8000-000000000000"
"""A value that no attribute has. A filter of another type refuses it, or takes it as true."""
NOT_FILTERS = {
    *("fields", "sort_keys", "nested_depth", "with_description", "include_names", "effective"),
    *("show_deleted", "show_nested", "show_hidden", "global_tenant", "with_count", "with_detail"),
    *("all_rules", "all_supported", "with_first_boot"),
    *("not-tags", "not-tags-any", "not_tags", "not_tags_any"),  # these select everything
}
EXCEPTIONS = {
    # Keystone takes any text as true.
    ("identity", "scope.system"),
    ("identity", "scope.OS-INHERIT:inherited_to"),
    # Nova applies these only together with all_tenants.
    ("compute", "project_id"),
    ("compute", "tenant_id"),
}
UNPAGED = {
    "role_assignments",
    "os-services",
    "os-simple-tenant-usage",
    "resources",
    "resource_types",
}
"""Lists that have no pages in OpenStack either, or that page by something else."""
TEMPLATE = {
    "heat_template_version": "2018-08-31",
    "resources": {name: {"type": "OS::Heat::None"} for name in "ab"},
}


async def furnish(tenant):
    """Create two resources of the usual kinds, and return the ids that paths need."""
    heat = f"orchestration/v1/{tenant.project_id}"
    for name in "ab":
        server_id = await tenant.boot(name=name)
        await tenant.do("POST", "compute/v2.1/os-keypairs", {"keypair": {"name": name}})
        await tenant.create(
            "compute/v2.1/os-server-groups", "server_group", name=name, policies=["affinity"]
        )
        await tenant.create("network/v2.0/routers", "router", name=name)
        balancer = {"name": name, "vip_subnet_id": tenant.subnet_id}
        await tenant.create("load-balancer/v2/lbaas/loadbalancers", "loadbalancer", **balancer)
        await tenant.do("POST", f"{heat}/software_configs", {"name": name, "config": "true"})
        stack = await tenant.do(
            "POST", f"{heat}/stacks", {"stack_name": name, "template": TEMPLATE}
        )
    ids = {"stack_name": "b", "stack_id": stack["stack"]["id"], "resource_name": "a"}
    with trio.fail_after(60):
        while len((await tenant.do("GET", f"{heat}/stacks?status=COMPLETE"))["stacks"]) < 2:
            await trio.sleep(0.02)
    return {**ids, "server_id": server_id, "project_id": tenant.project_id}


async def entries(tenant, name, path):
    """Return the entries of a list; none if the request is refused."""
    versions = DECLARATIONS[name].microversions
    headers = {"openstack-api-version": f"{versions.kind} latest"} if versions else {}
    response = await ask(
        tenant.app, "GET", f"/{name}{path}", headers={"x-auth-token": tenant.token, **headers}
    )
    assert response.status < 500, (path, response)
    members = response.json.items() if response.status == 200 else ()
    return next(
        (rows for key, rows in members if isinstance(rows, list) and "links" not in key), []
    )


async def ignored(tenant, name, path, listing):
    """Return the parameters of a list that have no effect."""
    names = [
        parameter
        for parameter in (*listing.filters, *listing.also)
        if parameter not in NOT_FILTERS
        and (name, parameter) not in EXCEPTIONS
        and await entries(tenant, name, f"{path}?{quote(parameter)}={NOTHING}")
        and await entries(tenant, name, f"{path}?{quote(parameter)}=0")
    ]
    has_pages = path.rpartition("/")[2] not in UNPAGED
    if has_pages and len(await entries(tenant, name, f"{path}?limit=1")) > 1:
        names.append("limit")
    return names


@pytest.mark.long
async def test_every_declared_filter_has_an_effect(tmp_path):
    more = {name: DECLARATIONS[name] for name in ("load-balancer", "placement", "orchestration")}
    async with two_tenants(tmp_path, **more) as (cloud, owner, _):
        ids = await furnish(owner)
        (user,), (role,) = [
            (await cloud.admin.get(f"/v3/{kind}?name={name}"))[kind]
            for kind, name in (("users", "owner"), ("roles", "admin"))
        ]
        grant = f"/v3/projects/{owner.project_id}/users/{user['id']}/roles/{role['id']}"
        await cloud.admin.do("PUT", grant)
        scope = {"project": {"id": owner.project_id}}
        owner.token = (await cloud.person("owner", "s3cret", scope)).token
        ids["user_id"] = user["id"]
        checked, faults = set(), {}
        for name, service in DECLARATIONS.items():
            for route in service.routes:
                if not route.listing or set(re.findall(r"{(\w+)}", route.path)) - set(ids):
                    continue
                if await entries(owner, name, path := route.path.format_map(ids)):
                    checked.add(path.rpartition("/")[2])
                    faults[route.path] = await ignored(owner, name, path, route.listing)
        lines = [f"{path} ignores {names}" for path, names in faults.items() if names]
        assert not lines, "\n".join(lines)
        assert checked >= {"servers", "users", "ports", "loadbalancers", "stacks", "events"}
