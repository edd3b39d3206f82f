"""Octavia reads a certificate from the store only if the caller may read it there."""

import pytest

from identity.settings import IdentitySettings
from tests.identity.identity_cloud import accounts_of, engine_in_memory

pytestmark = pytest.mark.slow


async def test_a_certificate_needs_a_role_of_the_store(cloud):
    subnet = await cloud.alice.subnet("10.0.0.0/24")
    listener = {
        "protocol": "TERMINATED_HTTPS",
        "protocol_port": 443,
        "default_tls_container_ref": "tls/shop.p12",
    }
    body = {"loadbalancer": {"vip_subnet_id": subnet["id"], "listeners": [listener]}}
    async with engine_in_memory() as engine:
        cloud.net.store = accounts_of(engine)
        response = await cloud.alice.ask("POST", "lbaas/loadbalancers", body)
        assert response.status == 400  # it may be read, but does not exist
        cloud.net.identity.settings = IdentitySettings(operator_roles=("admin",), reader_roles=())
        response = await cloud.alice.ask("POST", "lbaas/loadbalancers", body)
        assert response.status == 403
        assert "requires one of the roles admin" in response.json["faultstring"]
