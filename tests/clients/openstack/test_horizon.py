"""OpenStack's dashboard, Horizon, works with Atoll: its panels load and its forms succeed.

The tests share a cloud, and each can run alone.
"""

import json
import logging
import tomllib
from dataclasses import dataclass
from pathlib import Path

import pytest

from identity.roster.folder import IdentityFolder
from tests.clients.openstack.horizon_browser import launch_server, open_page
from tests.clients.openstack.horizon_client import PYTHON, HorizonSite, HorizonUser, horizon_site
from tests.compute.real_user import GLANCE, NEUTRON, NOVA, User, until
from tests.compute.simulated_hosts import simulated_cloud
from tests.dashboard.walking import chromium

pytestmark = [pytest.mark.long, pytest.mark.sandbox, pytest.mark.browser]

FORMS = tomllib.loads(Path(__file__).with_name("horizon_forms.toml").read_text())
SCRIPTED_PANELS = (
    *("images", "key_pairs", "server_groups", "network_topology", "trunks", "network_qos"),
    "containers",
)
"""The project's panels whose scripts load their content."""
PANELS_MIN, FILTERS_MIN = 46, 93
log = logging.getLogger(__name__)


class ResourceIds(dict):
    """Looks resources up by name through the API, for `str.format_map`."""

    def __init__(self, admin):
        self.admin = admin
        self.busy = [f"{NOVA}/servers/detail?all_tenants=1"] + [
            f"{admin.cinder}/{kind}/detail?all_tenants=1"
            for kind in ("volumes", "snapshots", "backups")
        ]
        neutron = ("networks", "subnets", "ports", "routers", "security-groups", "floatingips")
        self.paths = [
            *self.busy,
            *(f"{NEUTRON}/{kind}" for kind in neutron),
            *(f"/v3/{kind}" for kind in ("projects", "users", "groups")),
            *(f"{admin.cinder}/{kind}" for kind in ("types", "group_types", "groups")),
            *(f"{NOVA}/flavors", f"{NOVA}/os-aggregates", f"{GLANCE}/images"),
        ]

    def rows(self, paths):
        for path in paths:
            version = "3.14" if path.startswith(self.admin.cinder) else "2.1"
            members = self.admin.ask("GET", path, version=version).items()
            yield from next(rows for _, rows in members if isinstance(rows, list))

    def __missing__(self, name):
        for row in self.rows(self.paths):
            if (row.get("name") or row.get("description")) == name:
                return self.setdefault(name, row["id"])
        raise KeyError(name)

    def is_idle(self):
        return not any(
            row.get("OS-EXT-STS:task_state")
            or row["status"].endswith(("ing", "ing-up", "reserved"))
            for row in self.rows(self.busy)
        )


@dataclass
class Horizon:
    site: HorizonSite
    member: HorizonUser
    admin: HorizonUser
    api: User
    ids: ResourceIds

    def submit_all(self, user, forms):
        for path, values in forms.items():
            try:
                filled = {
                    name: ... if value == "..." else value.format_map(self.ids)
                    for name, value in values.items()
                }
                user.submit(path.format_map(self.ids), filled)
            except Exception as error:  # such as a missing resource; the other forms still run
                self.site.check(path, [repr(error)])
            until(self.ids.is_idle, 60, 0.1)


@pytest.fixture(scope="module")
def horizon(tmp_path_factory):
    if not PYTHON.exists():
        pytest.skip("Horizon is not installed: run tools/long/horizon.sh")
    folder = tmp_path_factory.mktemp("horizon")
    with simulated_cloud(folder / "data") as cloud:
        clouds = json.loads(IdentityFolder(cloud.folder.root).clouds.read_text())["clouds"]
        logins = [clouds[name]["auth"] for name in ("atoll-demo", "atoll")]
        api = User(cloud.folder.root)
        with horizon_site(logins[0]["auth_url"], folder) as site:
            api.named(f"{GLANCE}/images?status=active", "tiny")
            member, admin = (HorizonUser(site, a["username"], a["password"]) for a in logins)
            yield Horizon(site, member, admin, api, ResourceIds(api))
    assert cloud.surprises() == []


@pytest.fixture(scope="module")
def browser_context():
    with chromium() as browser:
        yield browser.new_context()


@pytest.fixture(scope="module")
def network_and_volume(horizon):
    horizon.submit_all(horizon.member, FORMS["for_wizard"])
    assert horizon.site.take_problems() == []


@pytest.fixture(scope="module")
def form_problems(horizon):
    """Submit the forms, which leaves a resource of each kind, and return what failed."""
    ids = horizon.ids
    horizon.submit_all(horizon.member, FORMS["without_server"])
    server = {"imageRef": ids["tiny"], "flavorRef": ids["m1.nano"], "name": "webserver"}
    server["networks"] = [{"uuid": ids["lan"]}]
    created = horizon.api.ask("POST", f"{NOVA}/servers", {"server": server})
    horizon.api.becomes(created["server"]["id"])
    horizon.submit_all(horizon.member, FORMS["with_server"])
    horizon.submit_all(horizon.admin, FORMS["admin"])
    horizon.submit_all(horizon.member, FORMS["last"])
    return horizon.site.take_problems()


@pytest.mark.usefixtures("network_and_volume")
@pytest.mark.parametrize(("source_type", "source"), [("Image", "tiny"), ("Volume", "system")])
def test_the_wizard_boots_a_server_from_a_volume(
    horizon, browser_context, tmp_path, source_type, source
):
    """The wizard's default is to copy an image to a new volume."""
    name = f"from-{source}"
    with open_page(browser_context, horizon.member, "/project/instances/", tmp_path) as page:
        launch_server(page, name, source_type, source, flavor="m1.nano", network="office")
    assert horizon.site.take_problems() == []
    horizon.api.becomes(horizon.ids[name])
    server = horizon.api.show(horizon.ids[name])
    assert (server["image"], list(server["addresses"])) == ("", ["office"])
    (volume,) = server["os-extended-volumes:volumes_attached"]
    assert (volume["id"] == horizon.ids["system"]) == (source_type == "Volume")


def test_forms_succeed(horizon, form_problems):
    assert form_problems == []
    assert horizon.api.show(horizon.ids["webserver"])["status"] == "VERIFY_RESIZE"


@pytest.mark.usefixtures("form_problems")
def test_panels_and_the_pages_that_they_link_to_load(horizon):
    # As in Neutron without the extension subnet-external-network, a member cannot read the
    # subnet that a router's gateway links to.
    hidden = horizon.api.named(f"{NEUTRON}/networks", "public")["subnets"]
    dashboards = "admin", "identity"
    panels = horizon.admin.panels("project", *dashboards)
    pages = horizon.member.crawl("project", skip=hidden) + horizon.admin.crawl(*dashboards)
    for path in ("/settings/", "/settings/password/"):  # not in the sidebar
        horizon.member.get(path)
    log.info("%d panels, %d pages", len(panels), pages)
    assert horizon.site.take_problems() == []
    assert len(panels) >= PANELS_MIN


def test_scripted_panels_load(horizon, browser_context, tmp_path):
    for panel in SCRIPTED_PANELS:
        with open_page(browser_context, horizon.member, f"/project/{panel}/", tmp_path):
            pass
    assert horizon.site.take_problems() == []


def test_filters_are_accepted(horizon):
    panels = horizon.admin.panels("project", "admin", "identity")
    filters = sum(map(horizon.admin.try_filters, panels))
    log.info("%d filters", filters)
    assert horizon.site.take_problems() == []
    assert filters >= FILTERS_MIN
