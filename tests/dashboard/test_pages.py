"""Every page answers, and has on it what it should; a browser without script is enough."""

import csv
import json
import re
import tomllib
from base64 import b32decode
from decimal import Decimal
from pathlib import Path

import pytest

from compute.service.states import STATUS_OF_STATE, STATUS_OF_TASK
from dashboard.formatting import SERVER_STATUSES, parse_time
from dashboard.pages.usage import KINDS, Used, cost_of
from identity.credentials.totp import STEP_S, _code
from tests.dashboard.dashboard_cloud import (
    ALL_BUT_THE_STORE,
    QCOW2,
    DashboardCloud,
    dashboard_cloud,
)
from tests.dashboard.furnishing import TEMPLATE
from tests.dashboard.text_browser import Browser


async def test_signing_in_and_out(small: DashboardCloud) -> None:
    browser = small.browser()
    page = await browser.get("objects?sort=-name")
    assert page.title == "Sign in to Atoll"
    page = await browser.submit("sign-in", user="demo", password="wrong", next="objects")
    assert page.status == 422
    assert "Incorrect user name, password or one-time code." in page.text
    assert 'value="demo"' in page.html
    assert "wrong" not in page.html
    page = await browser.submit("sign-in", user="demo", password=small.password, next="objects")
    assert (page.title, page.url) == ("Buckets", f"{browser.root}objects")
    kept = dict(browser.cookies)
    page = await browser.submit("sign-out")
    assert page.title == "Sign in to Atoll"
    browser.cookies = kept
    assert (await browser.get("objects")).title == "Sign in to Atoll", "the token has ended"


@pytest.mark.process
async def test_a_server_from_the_form_to_its_end(cloud: DashboardCloud) -> None:
    get = (await cloud.signed_in()).get
    (await get("servers")).says("Start your first server")
    (await get("servers/new")).says("Debian 13 Downloaded first")
    await cloud.new_image("Debian 13")
    form = (await get("servers/new")).says(
        "openstack server create server-1 \\ --image 'Debian 13'", "About € 14.60 a month"
    )
    page = await (await form.press("Create server", name="web")).becomes("Running")
    page.says("Server created", "Debian 13", "2 GB", "Network No measures yet")
    (await get("")).says("1 of 1 running", "Servers 1 of 10", "Memory 2 of 50", "€ 0.00")
    assert json.loads((await get(page.url.partition("?")[0] + "/load")).html)["memory_mib"] == 2048
    page = await (await page.press("Resize server")).becomes("Confirm resize")
    page = await (await page.press("Confirm resize")).becomes("Running")
    page = await page.says("Flavor 2 vCPUs, 4 GB").press("Rename server", name="www")
    page = await (await (await get("search?q=stop+server+ww")).press("Stop www")).becomes(
        "Debian 13 Stopped"
    )
    (await (await page.follow("www")).follow("Events")).says("Stop", "Resize", "Create")
    await (await get("")).becomes("Stop server: www")
    (await (await get("usage")).becomes("Server 0.")).says("Bill so far", "0.01 EUR")
    (row, *_) = csv.DictReader((await get("usage.csv")).html.splitlines())
    assert (row["kind"], row["unit"]) == ("Server", "hours")
    assert (await get("usage?month=9999-12")).status == 400
    asking = await page.press("Delete", "www")
    (await get("servers")).says("www Debian 13 Stopped")
    await (await asking.press("Delete www")).becomes("Start your first server")


@pytest.mark.long
@pytest.mark.process
async def test_a_failed_server_is_found_among_many_and_started_again(
    cloud: DashboardCloud, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("dashboard.pages.overview.LATEST", 0)
    get, admin = (await cloud.signed_in()).get, cloud.identity.admin_of("compute")
    failed, _ = await cloud.new_server("db"), await cloud.new_server("web")
    await admin.do(
        "POST", f"/v2.1/servers/{failed}/action", {"os-resetState": {"state": "error"}}, 202
    )
    (await get("")).says("1 of 2 running", "1 failed")
    page = await (await (await get(f"servers/{failed}")).press("Hard reboot")).becomes("db Running")
    await (await page.press("Stop")).becomes("db Stopped")
    (await get("")).says("1 of 2 running", "1 stopped")
    statuses = {*STATUS_OF_STATE.values(), *STATUS_OF_TASK.values()}
    assert statuses - SERVER_STATUSES == {"DELETED", "SOFT_DELETED"}


@pytest.mark.long
async def test_an_image_gets_the_size_that_it_needs(cloud: DashboardCloud) -> None:
    await cloud.new_image()
    hungry = await cloud.new_image("hungry", min_ram=3000)
    form = await (await cloud.signed_in()).get("servers/new")
    await form.press("Create server", image=hungry, size="1", status=422)
    (await form.press("Create server", image=hungry)).says("Flavor 2 vCPUs, 4 GB")


@pytest.mark.long
@pytest.mark.process
async def test_volumes_snapshots_and_backups(cloud: DashboardCloud) -> None:
    server_id = await cloud.new_server("web")
    get = (await cloud.signed_in()).get
    page = await (await get("volumes")).press("Create volume", name="data", size="0", status=422)
    page = await (await page.press("Create volume", size="5")).becomes("data Available")
    page = await (await page.press("Create snapshot", name="first")).becomes("Revert to first")
    page = await (await page.press("Revert")).says("is lost").press("Revert to first")
    page = await page.becomes("data Available")
    page = await (await page.press("Back up volume", name="nightly")).becomes("ehearsed")
    page = await (await page.press("Attach volume")).becomes("In use")
    await (await get(f"servers/{server_id}/disks")).press("Detach data")
    page = await page.becomes("Available")
    page = await (await page.press("Extend volume", size="9")).becomes("9 GB")
    (await (await page.press("Delete")).press("Delete data", status=422)).says("snapshot")
    await (await (await get("volumes/snapshots")).delete("first")).becomes("No snapshots yet")
    await (await page.delete()).becomes("No volumes yet")
    page = await (await (await get("volumes/backups")).press("Rehearse now", "nightly")).becomes(
        "Rehearsed"
    )
    (await (await page.press("Restore backup", name="back")).becomes("back Available")).says("5 GB")


async def test_images(cloud: DashboardCloud) -> None:
    page = (await (await cloud.signed_in()).get("images")).says("No images yet")
    await page.upload({"other.img": bytes(1024)})
    (await page.upload({"tiny.qcow2": QCOW2})).says("tiny Yours Ready")
    page = await page.upload({"bad.qcow2": b"QFI\xfb and nonsense"})
    assert page.status == 422
    found = (await cloud.api("image").get("/v2/images?sort=name:asc"))["images"]
    assert [one["disk_format"] for one in found] == ["raw", "qcow2"], "half of one is none"
    (await (await page.delete("tiny")).delete("other")).says("No images yet")


@pytest.mark.long
@pytest.mark.process
async def test_networks_addresses_and_rules(cloud: DashboardCloud) -> None:
    server_id = await cloud.new_server("web")
    get = (await cloud.signed_in()).get
    page = await (await get("networks/list")).press(
        "Create network", name="office", range="nonsense", status=422
    )
    assert not (await cloud.api("network").get("/v2.0/networks?name=office"))["networks"]
    page = (await page.press("Create network", range="10.9.0.0/24")).says(
        "office 10.9.0.0/24 router"
    )
    (await page.press("Delete", "private", 422)).says("private can't be deleted yet")
    assert "10.9.0.0/24" not in (await page.delete("office")).text

    page = await (await get("networks/rules")).press("Create security group", name="www")
    (await page.press("Add rule")).says("HTTPS (port 443) IPv4 Ingress Any")
    (await page.press("Add rule", ports="8000-8080", range="10.0.0.0/8")).says(
        "8000 to 8080 IPv4 Ingress 10.0.0.0/8"
    )
    for ports in ("many", "", "70000"):
        (await page.press("Add rule", ports=ports, status=422)).says("from 1 to 65,535")
    page = await (await get(f"servers/{server_id}/network")).press(
        "Add security group", group="www"
    )
    page.says("Ingress: HTTPS (port 443); TCP, ports 8000 to 8080 from 10.0.0.0/8")

    page = await (await get("networks/addresses")).press("Allocate floating IP", port="web")
    (address,) = re.findall(r"Allocated (\S+)", page.text)
    (await get("servers")).says(address)
    answer = await (await (await get("networks?port=5432")).press("Internet")).press("web")
    answer.says("No. Internet can't reach web on port 5432", "Blocked here")
    await answer.press("Apply this change", remedy="what it once said", status=422)
    (await answer.press("Apply this change")).says("reachable from this machine only")
    assert re.search(r"PostgreSQL \(port 5432\)(?! from)", (await get("networks/rules")).text)
    (await (await answer.press("web")).press("Internet")).says("Yes. web reaches Internet")
    page = (await page.press("Associate", address, port="No server")).says(f"{address} No server")
    assert address not in (await page.delete(address)).text


async def test_the_usage_file_keeps_its_released_kinds(cloud: DashboardCloud) -> None:
    get = (await cloud.signed_in()).get
    await (await get("networks/addresses")).press("Allocate floating IP")
    await (await get("usage")).becomes("Floating IP")
    rows = csv.DictReader((await get("usage.csv")).html.splitlines())
    assert "Public address" in {row["kind"] for row in rows}


@pytest.mark.process  # qemu-img
async def test_the_network_tab_ignores_ports_that_only_claim_the_server(
    cloud: DashboardCloud,
) -> None:
    server_id, neutron = await cloud.new_server("web"), cloud.api("network")
    (own,) = (await neutron.get(f"/v2.0/ports?device_id={server_id}"))["ports"]
    group = await neutron.make("/v2.0/security-groups", "security_group", name="impostors")
    forged = await neutron.make(
        "/v2.0/ports",
        "port",
        network_id=own["network_id"],
        device_id=server_id,
        security_groups=[group["id"]],
    )
    page = await (await cloud.signed_in()).get(f"servers/{server_id}/network")
    assert page.says("Remove default").tree.xpath("//input[@name='port']/@value") == [own["id"]]
    assert "Remove impostors" not in page.text
    assert forged["id"] not in page.html


@pytest.mark.long
@pytest.mark.process
async def test_balancers(cloud: DashboardCloud) -> None:
    await cloud.new_server("web")
    get = (await cloud.signed_in()).get
    page = await (await get("networks")).follow("Load balancers")
    page = await page.press("Create load balancer", name="front", port="0", status=422)
    page = await page.says("No load balancers yet").press("Create load balancer", port="8080")
    page.says("HTTP on port 8080", "No members", "not scheduled on a host")
    page = await (await page.press("Add member")).says(", port 8080").press("Allocate floating IP")
    (await get("networks/addresses")).says("front")
    assert "faultstring" not in (await page.press("Add member", status=422)).text
    (await get("search?q=load+balancer")).says("front load balancer")
    page = (await page.press("Remove web")).says("No members")
    (await page.delete()).says("No load balancers yet")


@pytest.mark.long
async def test_keys_and_stacks(cloud: DashboardCloud) -> None:
    get = (await cloud.signed_in()).get
    (await (await get("access")).press("Add key pair", name="laptop")).says("PRIVATE KEY")
    page = await get("access")
    assert "PRIVATE KEY" not in page.text
    (await page.press("Add key pair", name="bad", public="nonsense", status=422)).says("nonsense")
    assert "Select laptop" not in (await page.delete("laptop")).html

    page = await (await get("stacks/new")).press(
        "Create stack", name="site", template="nonsense", status=422
    )
    page = (await page.press("Create stack", template=TEMPLATE)).says("Template parameters")
    page = await (await page.press("Create stack", **{"parameter:size": "3"})).becomes(
        "site Created"
    )
    assert page.text.index("site: created") < page.text.index("data: created")  # newest first
    (await page.follow("data")).says("3 GB")
    await (await (await get("search?q=delete+stack")).delete()).becomes("No stacks yet")


async def test_credentials_and_passwords(small: DashboardCloud) -> None:
    get = (await small.signed_in()).get
    found = json.loads((await get("clouds.yaml")).html)["clouds"]["atoll"]["auth"]
    assert (found["username"], found["auth_url"].endswith("/identity/v3")) == ("demo", True)
    page = await (await get("access")).press("Create S3 key")
    ((key, secret),) = re.findall(r"KEY_ID=(\S+) .*ACCESS_KEY=(\S+)", page.text)
    assert (await small.identity.workers.find(key)).secret == secret
    await page.delete(key)
    assert await small.identity.workers.find(key) is None
    page = await (await get("access/credentials")).press(
        "Create credential", name="ci", role="reader", until="2099-01-02T03:04"
    )
    page.says("CREDENTIAL_SECRET=", "ci reader 2 January 2099")
    (await page.delete("ci")).says("No application credentials yet")
    page = await (await get("access/password")).press(
        "Change password", old="wrong", new="s3cret", again="s3cret", status=422
    )
    assert "s3cret" not in page.says("current password is incorrect").html
    page = await page.press("Change password", old=small.password, new="s3cret", again="s3cret")
    assert (await page.press("Sign in", password="s3cret")).title == "Overview"


@pytest.mark.long
@pytest.mark.process
async def test_users_quotas_hosts_and_audit(cloud: DashboardCloud) -> None:
    get = (await cloud.signed_in("admin")).get
    project = await (await get("operator/users/projects")).press("Create project", name="pier")
    users = await (await get("operator/users")).press(
        "Create user", name="mira", password="s3cret", project="pier"
    )
    (field,) = project.tree.xpath("//label[.='vCPUs']/../input/@name")
    mira = cloud.browser()
    await mira.submit("sign-in", user="mira", password="s3cret")
    for typed, limit in (("7", 7), ("0", 0), ("", 20)):
        project = await project.press("Save quotas", **{field: typed})
        (await mira.get("")).says(f"vCPUs 0 of {limit} ")
    assert "Operator" not in (await mira.get("")).text
    for path in ("nodes", "nodes/ledger", "nodes/drain?devices=0", "hosts", "users", "audit"):
        assert (await mira.get(f"operator/{path}")).status == 403, path
    assert (await mira.submit("operator/users/projects", do="create", name="mine")).status == 403
    await (await get("operator/audit?refused=true")).becomes("Create project: refused, 403")
    (await mira.get("")).says("No changes yet")
    await (await mira.get("images")).upload({"own.qcow2": QCOW2})
    server = await (await mira.get("servers/new")).says("A new one").press("Create server")
    await server.becomes("associate a floating IP")
    project = (await project.press("Assign role", user="demo", role="reader")).says("demo reader")
    assert "demo reader" not in (await (await project.press("Remove reader")).press("Remove")).text
    await users.press("Disable", "admin", 422)
    await users.press("Disable", "mira")
    assert (await mira.get("")).title == "Sign in to Atoll"
    hosts = await get("operator/hosts")
    for agent in ("cinder-volume", "nova-compute"):
        await (await hosts.press(f"Disable {agent}")).press(f"Enable {agent}")


async def test_services_that_do_not_run_leave_no_dead_links(small: DashboardCloud) -> None:
    titles = {one.title for one in await (await small.signed_in("admin")).crawl()}
    assert {"Buckets", "Access", "Audit"} <= titles
    assert not titles & {"Servers", "Volumes", "Stacks", "Usage"}


def test_a_month_is_expected_to_go_on_like_yesterday() -> None:
    used = Used(id="1", name="web", kind=KINDS["instance"])
    used.days.update({1: Decimal(1), 2: Decimal(4), 3: Decimal(2)})
    cost = cost_of([used], "2026-11", parse_time("2026-11-03T12:00").timestamp(), "EUR")
    assert (cost.sums, cost.expected) == ([0, 1, 5, 7], 7 + 27.5 * 4)
    cost = cost_of([used], "2026-11", parse_time("2026-12-03").timestamp(), "EUR")
    assert (len(cost.sums), cost.expected) == (31, None)


async def test_another_project(small: DashboardCloud) -> None:
    admin = small.identity.admin
    work = await admin.make("/v3/projects", "project", name="work")
    (role,) = (await admin.get("/v3/roles?name=member"))["roles"]
    (user,) = (await admin.get("/v3/users?name=demo"))["users"]
    await admin.do("PUT", f"/v3/projects/{work['id']}/users/{user['id']}/roles/{role['id']}")
    browser = await small.signed_in()
    assert "Switch project" in (await browser.get("")).text
    page = await (await browser.get("projects")).press("work")
    assert "Project: work" in page.text
    assert (await browser.submit("project", project="nothing")).status in (403, 404)


async def test_another_region(small: DashboardCloud) -> None:
    admin, url = small.identity.admin, "https://south.example/dashboard/"
    await admin.make("/v3/regions", "region", id="South")
    service = await admin.make("/v3/services", "service", type="dashboard")
    await admin.make(
        "/v3/endpoints",
        "endpoint",
        service_id=service["id"],
        interface="public",
        region_id="South",
        url=url,
    )
    page = await (await small.signed_in()).get("")
    assert page.tree.xpath("//a[.='Region South']/@href") == [url]


async def test_a_second_factor(small: DashboardCloud) -> None:
    admin, secret = small.identity.admin, "GEZDGNBVGY3TQOJQ"
    (user,) = (await admin.get("/v3/users?name=demo"))["users"]
    told = {"type": "totp", "user_id": user["id"], "blob": secret}
    await admin.make("/v3/credentials", "credential", **told)
    options = {"multi_factor_auth_enabled": True, "multi_factor_auth_rules": [["password", "totp"]]}
    await admin.do("PATCH", f"/v3/users/{user['id']}", {"user": {"options": options}}, 200)
    browser = small.browser()
    page = await browser.submit("sign-in", user="demo", password=small.password, next="objects")
    assert "One-time password" in page.text
    assert "gAAAA" not in page.html, "the receipt lets in"
    (receipt,) = re.findall('name="receipt" value="(.*?)"', page.html)
    typed = {"user": "demo", "receipt": receipt, "next": "objects"}
    page = await browser.submit("sign-in", **typed, code="000000")
    assert (page.status, "One-time password" in page.text) == (422, True)
    step = int(small.identity.clock.wall_ns() / 1e9) // STEP_S
    code = _code(b32decode(secret), step).decode()
    thief = Browser(small.app, agent="Mosaic")
    assert (await thief.submit("sign-in", **typed, code=code)).status == 422
    assert (await browser.submit("sign-in", **typed, code=code)).title == "Buckets"


async def test_a_site_of_its_own(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    sample = Path(__file__).with_name("site")
    points = tomllib.loads((sample / "pyproject.toml").read_text())["project"]["entry-points"]
    installed = tmp_path / "harbour-1.dist-info"  # as pip would write it
    installed.mkdir()
    lines = (f"{name} = {value}" for name, value in points["atoll.dashboard"].items())
    (installed / "entry_points.txt").write_text("\n".join(("[atoll.dashboard]", *lines)))
    for folder in (sample, tmp_path):
        monkeypatch.syspath_prepend(folder)
    settings = {"dashboard.site_folder": str(sample)}
    async with dashboard_cloud(tmp_path, settings, ALL_BUT_THE_STORE) as cloud:
        get = (await cloud.signed_in()).get
        page = (await get("")).says("Harbour Cloud", "Ask the harbour master", "Berths", "0 berths")
        assert page.tree.xpath("//link[contains(@href, 'site.css')]")
        (logo,) = page.tree.xpath("//a[@class='logo']/img/@src")
        assert (await get(logo)).html == (sample / "logo.svg").read_text()
        (await (await get("objects")).press("Create berth")).says("Berth created")
        (await get("site/berths")).says("berth-1")
        assert (await get("site/nothing")).status == 404
