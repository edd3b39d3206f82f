"""Nova's proxies pass requests to other services, and translate their errors."""

import pytest

from tests.chassis.asgi_client import ask
from tests.compute.aws import aws_cloud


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
