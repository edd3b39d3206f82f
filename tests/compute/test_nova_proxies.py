"""Nova's proxies pass requests to other services, and translate their errors."""

import pytest

from tests.atoll.web.asgi_client import ask
from tests.compute.aws import aws_cloud
from tests.services.tenants import two_tenants


@pytest.mark.slow
async def test_proxies_return_the_results_and_errors_of_other_services(tmp_path):
    async with aws_cloud(tmp_path) as cloud:

        async def request(method, path, body=None):
            headers = {"X-Auth-Token": cloud.demo_person.token}
            return await ask(cloud.app, method, f"/compute/v2.1/{path}", headers=headers, body=body)

        assert (await request("GET", "os-volumes")).json == {"volumes": []}
        image = (await request("GET", "images")).json["images"][0]
        missing = await request("GET", f"os-volumes/{image['id']}")
        assert missing.status == 404
        assert image["id"] in missing.json["itemNotFound"]["message"]

        created = await request("POST", "os-security-groups", {"security_group": {"name": "web"}})
        rule = {"parent_group_id": created.json["security_group"]["id"], "cidr": "10.0.0.0/8"}
        body = {"security_group_rule": rule}
        assert (await request("POST", "os-security-group-rules", body)).status == 200
        duplicate = await request("POST", "os-security-group-rules", body)
        assert duplicate.status == 400, "Neutron's 409"
        assert "already exists" in duplicate.json["badRequest"]["message"]


@pytest.mark.slow
async def test_a_floating_ip_names_its_server_whatever_the_device_id_claims(tmp_path):
    async with two_tenants(tmp_path) as (_, owner, stranger):
        victim, own = await owner.boot(), await stranger.boot()
        (attached,) = await stranger.ports(own)
        claim = {"device_id": victim, "device_owner": "compute:nova"}
        await stranger.do("PUT", f"network/v2.0/ports/{attached['id']}", {"port": claim})
        loose = await stranger.create("network/v2.0/ports", "port", **stranger.network, **claim)

        listed = await stranger.do("GET", "network/v2.0/networks?router:external=true")
        public = listed["networks"][0]["id"]
        gateway = {"external_gateway_info": {"network_id": public}}
        router = await stranger.create("network/v2.0/routers", "router", **gateway)
        path = f"network/v2.0/routers/{router['id']}/add_router_interface"
        await stranger.do("PUT", path, {"subnet_id": stranger.subnet_id})
        expected = {}
        for port, server_id in ((attached, own), (loose, None)):
            fields = {"floating_network_id": public, "port_id": port["id"]}
            address = await stranger.create("network/v2.0/floatingips", "floatingip", **fields)
            expected[address["id"]] = server_id

        rows = (await stranger.do("GET", "compute/v2.1/os-floating-ips"))["floating_ips"]
        assert {row["id"]: row["instance_id"] for row in rows} == expected
