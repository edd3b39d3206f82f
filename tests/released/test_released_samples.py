"""The sample service and plug-ins of a released version still load and work."""

import json
from ipaddress import IPv4Address
from pathlib import Path

import pytest

from atoll.config import Config
from atoll.control.chassis import open_chassis
from atoll.control.gateway import Gateway
from atoll.control.opening import open_services
from atoll.roles import RoleContext
from atoll.world import real_world
from compute.driver.loader import find_driver
from metering.sources import find_sources
from net.plugins.interface import Site, load_plugin
from net.protocol.host_names import SEGMENT
from net.protocol.networks import Segment
from orchestration.resources.registry import all_types
from tests.atoll.web.asgi_client import ask
from tests.compute.nova import no_tap, nova
from tests.dashboard.dashboard_cloud import ALL_BUT_THE_STORE, dashboard_cloud
from tests.net.documents import CLOUD, id_, lan
from tests.orchestration.heat_cloud import heat_cloud
from tests.released.df910c93 import resource_type
from tests.released.df910c93.library.api import SERVICE as LIBRARY

SITE = Path(__file__).with_name("df910c93") / "site"
ENTRY_POINTS = """
[atoll.dashboard]
page = old_harbour:PAGE
panel = old_harbour:PANEL
action = old_harbour:ACTION
[atoll.net.plugins]
expedited = tests.released.df910c93.net_plugin:Expedited
[atoll.resources]
Test::Thing = tests.released.df910c93.resource_type:InstalledThingKind
[atoll.meters]
gpu = tests.released.df910c93.metering_source:PLUGGED
[atoll.hypervisors]
old = tests.released.df910c93.compute_driver:SimulatedDriver
"""


@pytest.fixture(autouse=True)
def _installed(tmp_path, monkeypatch):
    """Install the samples, as pip would."""
    (tmp_path / "samples-1.dist-info").mkdir()
    (tmp_path / "samples-1.dist-info" / "entry_points.txt").write_text(ENTRY_POINTS)
    monkeypatch.syspath_prepend(tmp_path)
    monkeypatch.syspath_prepend(SITE)
    all_types.cache_clear()
    yield
    all_types.cache_clear()


async def test_a_service(tmp_path):
    caller = {"user_id": "u", "project_id": "p", "roles": ["reader", "member"]}
    context = RoleContext(config=Config(), data=tmp_path, world=real_world(), name="control")
    async with (
        open_chassis(context) as chassis,
        open_services(context, chassis, {"library": LIBRARY}, 5000) as apps,
    ):

        async def request(method, path, body=None):
            headers = {"x-auth-token": json.dumps(caller)}
            return await ask(
                Gateway(apps, {5000: "library"}), method, path, body=body, headers=headers
            )

        for name in ("art", "history"):
            assert (await request("POST", "/v1/shelves", {"shelf": {"name": name}})).status == 201
        page = await request("GET", "/v1/shelves?limit=1&marker=p-art")
        assert [shelf["name"] for shelf in page.json["shelves"]] == ["history"]
        assert (await request("DELETE", "/v1/shelves/p-art")).status == 403
        assert (await request("POST", "/v1/books", {"book": {"title": "Emma"}})).status == 201
        assert (await request("GET", "/v1/books/emma")).json["book"]["title"] == "Emma"
        assert (await request("DELETE", "/v1/books/emma")).status == 204
        assert (await request("GET", "/v1/books/emma")).json["error"]["code"] == 404


async def test_a_dashboard_extension(tmp_path):
    settings = {"dashboard.site_folder": str(SITE)}
    async with dashboard_cloud(tmp_path, settings, ALL_BUT_THE_STORE) as cloud:
        get = (await cloud.signed_in()).get
        (await get("")).says("Ask the harbour master", "0 berths")
        (await (await get("objects")).press("Create berth")).says("Berth created")
        (await get("site/berths")).says("berth-1")


async def test_a_resource_type(tmp_path):
    def template(size):
        return {
            "heat_template_version": "2021-04-16",
            "resources": {"thing": {"type": "Test::Thing", "properties": {"size": size}}},
            "outputs": {"size": {"value": {"get_attr": ["thing", "size"]}}},
        }

    async with heat_cloud(tmp_path, has_hosts=False) as heat:
        path = await heat.tenant.create("things", template(2))
        await heat.tenant.becomes(path, "CREATE_COMPLETE")
        await heat.tenant.update(path, template(3))
        await heat.tenant.becomes(path, "UPDATE_COMPLETE")
        assert await heat.tenant.outputs(path) == {"size": 3}
        await heat.tenant.do("DELETE", path, status=204)
        await heat.tenant.becomes(path, "DELETE_COMPLETE")
    assert resource_type.REALM.things == {}


async def test_a_compute_driver(tmp_path):
    async with nova(tmp_path) as cloud:
        await cloud.join("host1", find_driver("old")(boot_s=0, answer_s=0), no_tap)
        server_id = await cloud.alice.create(imageRef=cloud.shelf.new_image().id)
        await cloud.alice.becomes(server_id, "ACTIVE")
        await cloud.alice.act(server_id, "os-stop")
        await cloud.alice.becomes(server_id, "SHUTOFF")


def test_a_network_plugin():
    network = lan(segment=Segment(kind="vxlan", number=7, peers=(IPv4Address("192.0.2.2"),)))
    site = Site(CLOUD, address=IPv4Address("192.0.2.1"))
    assert "b8" in load_plugin("expedited").links(site, id_(1), network)[SEGMENT].options


async def test_a_metering_source():
    (source,) = find_sources(("gpu",), {}).values()
    assert source.meters["gpus"].unit == "gpu"
    assert [usage.amounts for usage in await source.look(None)] == [{"gpus": 2}]
