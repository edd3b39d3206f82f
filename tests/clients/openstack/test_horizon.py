"""OpenStack's dashboard, Horizon, works with Atoll: its panels load and its forms succeed."""

import json
import logging
import tomllib
from pathlib import Path

import pytest
from playwright.sync_api import Error as BrowserError

from identity.roster.folder import IdentityFolder
from tests.clients.openstack.horizon_client import PYTHON, HorizonUser, horizon_site, unexpected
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
PANELS_MIN, FILTERS_MIN = 40, 50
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


def submit_all(user, ids, forms):
    for path, values in forms.items():
        try:
            filled = {
                name: ... if value == "..." else value.format_map(ids)
                for name, value in values.items()
            }
            user.submit(path.format_map(ids), filled)
        except Exception as error:  # such as a missing resource; the other forms still run
            user.site.check(path, [repr(error)])
        until(ids.is_idle, 60, 0.1)


def launch(page):
    """Launch a server with the wizard's defaults, which boot it from a new volume."""
    page.click("#instances__action_launch-ng")
    page.fill(".ng-wizard #name", "webserver")
    for step, name in (("Source", "tiny"), ("Flavor", "m1.nano"), ("Networks", "lan")):
        page.locator(".wizard-nav").get_by_text(step, exact=True).click()
        if step == "Source":
            page.select_option("#boot-source-type", label="Image")
        row = page.locator(".step:visible .transfer-available tr").filter(
            has=page.get_by_text(name, exact=True)
        )
        row.locator(".fa-arrow-up").first.dispatch_event("click")  # a message may cover it
    with page.expect_response(
        lambda response: response.request.method == "POST" and response.url.endswith("/servers/")
    ):
        page.click(".ng-wizard .finish")


def use_browser(user, folder):
    site, failures = user.site, []

    def check_response(response):
        if response.status >= 400 and "/api/" in response.url:
            failures.extend(unexpected([f"{response.status} {response.url}"]))

    with chromium() as browser:
        context = browser.new_context()
        context.set_default_timeout(40_000)
        cookies = user.session.cookies.items()
        context.add_cookies([{"name": k, "value": v, "url": site.url} for k, v in cookies])
        page = context.new_page()
        page.on("response", check_response)
        for panel in (*SCRIPTED_PANELS, "instances"):
            page.goto(f"{site.url}/project/{panel}/", wait_until="networkidle")
            site.check(f"the panel {panel}", failures)
            failures.clear()
        try:
            launch(page)
        except BrowserError as error:
            page.screenshot(path=folder / "wizard.png")
            failures.append(str(error))
        site.check("the launch wizard", failures)


def test_panels_load_and_forms_succeed(tmp_path):
    if not PYTHON.exists():
        pytest.skip("Horizon is not installed: run tools/long/horizon.sh")
    with simulated_cloud(tmp_path / "data") as cloud:
        clouds = json.loads(IdentityFolder(cloud.folder.root).clouds.read_text())["clouds"]
        logins = [clouds[name]["auth"] for name in ("atoll-demo", "atoll")]
        ids = ResourceIds(User(cloud.folder.root))
        ids.admin.named(f"{GLANCE}/images?status=active", "tiny")
        with horizon_site(logins[0]["auth_url"], tmp_path) as site:
            member, admin = (HorizonUser(site, a["username"], a["password"]) for a in logins)
            submit_all(member, ids, FORMS["before_launch"])
            use_browser(member, tmp_path)
            until(ids.is_idle, 60)
            submit_all(member, ids, FORMS["after_launch"])
            submit_all(admin, ids, FORMS["admin"])
            submit_all(member, ids, FORMS["last"])
            panels = admin.panels("project", "admin", "identity", "settings")
            # A router's gateway links to its subnet, which only administrators can see.
            hidden = ids.admin.named(f"{NEUTRON}/networks", "public")["subnets"]
            pages = member.crawl("project", skip=hidden) + admin.crawl("admin", "identity")
            filters = sum(map(admin.try_filters, panels))
        log.info("%d panels, %d pages, %d filters", len(panels), pages, filters)
        assert len(site.problems) == 0, "see the captured log"
        assert len(panels) >= PANELS_MIN
        assert filters >= FILTERS_MIN
        server = ids.admin.show(ids["webserver"])
        assert (server["image"], list(server["addresses"])) == ("", ["lan"])
        assert server["status"] == "VERIFY_RESIZE"
    assert cloud.surprises() == []
