"""The commands that pages show are run as they stand there, by the real clients."""

import json
import os
import re
import shlex
import sys
from collections.abc import AsyncIterator
from pathlib import Path
from typing import Any
from urllib.parse import unquote

import pytest
import trio

from tests.dashboard.dashboard_cloud import QCOW2, DashboardCloud, dashboard_cloud
from tests.dashboard.furnishing import TEMPLATE, furnish
from tests.dashboard.text_browser import PATIENCE_S, Browser, Page, form_of

pytestmark = [pytest.mark.slow, pytest.mark.long]

CLIENTS = Path(__file__).parents[2] / ".venv-clients"
RULE = {"Filter": {}, "Status": "Enabled", "Expiration": {"Days": 30}}
STATEMENT = {
    "Effect": "Allow",
    "Principal": "*",
    "Action": "s3:GetObject",
    "Resource": "arn:aws:s3:::photos/*",
}
OF_USER = {"Effect": "Allow", "Action": "s3:GetObject", "Resource": "*"}
TARGET = "arn:aws:s3:::offsite"
COPY = {"Prefix": "", "Status": "Enabled", "Destination": {"Bucket": TARGET}}
SSE = {"ApplyServerSideEncryptionByDefault": {"SSEAlgorithm": "AES256"}}
FILES = {
    "encryption.json": json.dumps({"Rules": [SSE]}).encode(),
    "lock.json": b'{"ObjectLockEnabled": "Enabled"}',
    "replication.json": json.dumps({"Role": "", "Rules": [COPY]}).encode(),
    "debian.qcow2": QCOW2,
    "site.yaml": TEMPLATE.encode(),
    "rules.json": json.dumps({"Rules": [RULE]}).encode(),
    "policy.json": json.dumps({"Statement": [STATEMENT]}).encode(),
    "iam-policy.json": json.dumps({"Version": "2012-10-17", "Statement": [OF_USER]}).encode(),
    ".ssh/id_ed25519.pub": b"ssh-ed25519 AAAAC3NzaC1lZDI1NTE5AAAAI" + b"B" * 43,
}
"""That the commands name."""
DAWN = "objects/photos > dawn"
BUTTONS = (
    ("servers", "Stop", "web-1", "+Stopped"),
    ("servers", "Start", "web-1", "-Stopped"),
    ("servers", "Reboot", "web-1", ""),
    ("servers > web-1", "Stop", "", "+Stopped"),
    ("servers > db-1 > Volumes", "Detach shop-data", "", "-Detach"),
    ("servers > db-1 > Network", "Remove default", "", "-Ingress"),
    ("networks/addresses", "Associate", "web-1", "+db-1"),
    ("networks/addresses", "Delete", "db-1", "-db-1"),
    ("networks/balancers > door", "Remove web-1", "", "+No members"),
    ("networks/balancers", "Delete", "door", "-door"),
    ("servers", "Delete", "db-1", "-db-1"),
    ("networks/list", "Delete", "back", "-back"),
    ("networks/list", "Delete", "spare", "-spare"),
    ("networks/rules > web", "Delete", "port 80", "-port 80"),
    ("networks/rules", "Delete", "web", "-web"),
    ("volumes/backups", "Rehearse now", "nightly", ""),
    ("volumes > db-data", "Revert to before-import", "", ""),
    ("volumes/snapshots", "Delete", "before-import", "-Ready"),
    ("volumes/backups", "Delete", "nightly", ""),
    ("volumes", "Delete", "db-data", "-db-data"),
    ("stacks", "Delete", "shop", "-shop"),
    ("images", "Import Harbour Linux", "", "+Yours"),
    ("images", "Delete", "Debian", "-Debian"),
    (DAWN, "Remove place", "", "-harbour"),
    (DAWN, "Restore version 1", "", "+243 bytes"),
    ("objects/photos", "Delete", "tides", "-tides"),
    ("objects/photos", "Delete folders", "2026", "-2026"),
    ("objects/photos/settings", "Remove rule 2", "", "-second"),
    ("objects/photos/settings", "Remove rule 1", "", "-first"),
    ("objects/photos/settings", "Abort half", "", "-half"),
    ("objects/photos/settings", "Remove replication 2", "", "-second"),
    ("objects/photos/settings", "Remove replication 1", "", "-first"),
    ("objects/photos/settings", "Stop keeping", "", "+gone for good"),
    ("objects/spare", "Upload folder", "", "+site.yaml"),
    ("objects", "Delete", "spare", "-spare"),
    ("access", "Delete", "mira", "-mira"),
    ("access", "Delete IAM keys", "gallery", "-gallery"),
    ("access/users > idle", "Detach reports", "", "-Detach"),
    ("access/users", "Delete users without keys, policies or groups", "idle", "-idle"),
    ("access/policies", "Delete policies with one version", "reports", "-reports"),
    ("access/credentials", "Delete", "backups", "-backups"),
    ("operator/users", "Disable", "mira", "+Disabled"),
    ("operator/users", "Enable", "mira", "-Disabled"),
    ("operator/users/projects > pier", "Remove member from mira", "", "+No role assignments"),
    ("operator/users", "Delete", "mira", "-Enabled"),
    ("operator/users/projects", "Delete", "pier", "-Enabled"),
    ("operator/hosts", "Disable nova-compute on host1", "", "+Disabled"),
    ("operator/hosts", "Disable cinder-volume on host1@simulated", "", "+Disabled"),
)
"""A page and links from there, a button, the row to tick, and the text that comes or goes."""


async def environment(
    cloud: DashboardCloud, browser: Browser, user: str, home: Path
) -> dict[str, str]:
    keys = await (await browser.get("access")).press("Create S3 key")
    programs = (f"{CLIENTS}/{one}/bin" for one in ("openstack", "aws", "gnocchi"))
    return {
        **dict(re.findall(r"export (\w+)=(\S+)", keys.text)),
        "AWS_DEFAULT_REGION": "us-east-1",
        "AWS_EC2_METADATA_DISABLED": "true",
        "HOME": str(home),
        "PATH": ":".join((*programs, str(Path(sys.executable).parent), os.defpath)),
        "OS_AUTH_TYPE": "password",
        "OS_AUTH_URL": cloud.url.replace("dashboard/", "identity/v3"),
        "OS_PASSWORD": getattr(cloud.identity.passwords, user),
        **dict.fromkeys(("OS_USERNAME", "OS_PROJECT_NAME"), user),
        **dict.fromkeys(("OS_USER_DOMAIN_ID", "OS_PROJECT_DOMAIN_ID"), "default"),
    }


async def settle(browser: Browser) -> None:
    """Wait until what a command began is over, as its user would."""
    with trio.fail_after(PATIENCE_S):
        for path in ("stacks", "servers", "volumes", "volumes/snapshots"):
            while re.search("state busy|Verify resize", (page := await browser.get(path)).html):
                for id_ in page.tree.xpath("//tr[contains(., 'Verify resize')]/@id"):
                    await browser.submit("servers", do="keep", server=id_)
                await trio.sleep(0.2)
            assert "state bad" not in page.html, page


@pytest.fixture
def home(tmp_path: Path) -> Path:
    (tmp_path / "home/.ssh").mkdir(parents=True)
    for name, data in FILES.items():
        (tmp_path / "home" / name).write_bytes(data)
    return tmp_path / "home"


@pytest.fixture
async def cloud(mirror: Any, tmp_path: Path) -> AsyncIterator[DashboardCloud]:
    targets = {"s3.replication_targets": {TARGET: mirror.url.replace("//", "//key:secret@")}}
    async with dashboard_cloud(tmp_path, mirror.settings | targets) as cloud:
        await furnish(cloud)
        admin = cloud.identity.admin
        for one in (await admin.get("/v3/endpoints"))["endpoints"]:  # this cloud has another port
            url = one["url"].replace("http://127.0.0.1:5000/", cloud.url.removesuffix("dashboard/"))
            await admin.do("PATCH", f"/v3/endpoints/{one['id']}", {"endpoint": {"url": url}}, 200)
        yield cloud


def copied(shown: Any) -> str:
    return "".join(shown.xpath(".//text()[not(ancestor::*[@hidden])]"))


async def test_those_of_forms_work(cloud: DashboardCloud, mirror: Any, home: Path) -> None:
    ran, failures = set[str](), []
    for user, below in (("demo", ""), ("admin", "operator")):
        browser = await cloud.signed_in(user)
        variables = await environment(cloud, browser, user, home)
        urls = [one.url for one in await browser.crawl(below, once_a_kind=True)]
        for url in sorted(urls, key=lambda one: (one.endswith("password"), one)):
            page = await browser.get(url)
            commands = page.tree.xpath("//*[@class='same']//figure[not(@data-button)]/pre")
            for shown in commands:
                text = copied(shown).replace("https://example.org/disk.qcow2", mirror.url)
                if text in ran or "IMAGE" in text:  # which is not chosen yet
                    continue
                ran.add(text)
                if text.startswith("heat_template_version"):
                    form = await browser.get("stacks/new")
                    await form.press("Create stack", name=f"s{len(ran)}", template=text)
                else:
                    failures += await run(text, variables)
                await settle(browser)
    assert not failures, "\n".join(failures)
    assert len(ran) > 45


async def test_those_of_buttons_work(cloud: DashboardCloud, home: Path) -> None:
    browsers = {user: await cloud.signed_in(user) for user in ("demo", "admin")}
    variables = {user: await environment(cloud, one, user, home) for user, one in browsers.items()}
    await furnish_for_buttons(*browsers.values())
    begin = "aws s3api create-multipart-upload --bucket photos --key half"
    failures = await run(begin, variables["demo"])
    for way, button, row, change in BUTTONS:
        path, *links = way.split(" > ")
        user = "admin" if path.startswith("operator") else "demo"
        page = await browsers[user].get(path)
        for link in links:
            page = await page.follow(link)
        failures += await run(command_of(page, button, row), variables[user])
        if change and not await comes_about(page, change):
            failures.append(f"{way}, {button}: no {change}")
        await settle(browsers["demo"])
    assert not failures, "\n".join(failures)


async def comes_about(page: Page, change: str) -> bool:
    """Load a page again until it has a text more often (+) or less often (-) than it had."""
    sign, text = int(f"{change[0]}1"), change[1:]
    with trio.move_on_after(PATIENCE_S) as waiting:
        while (
            sign * ((await page.browser.get(page.url)).text.count(text) - page.text.count(text))
            <= 0
        ):
            await trio.sleep(0.2)
    return not waiting.cancelled_caught


async def furnish_for_buttons(demo: Browser, admin: Browser) -> None:
    for prefix in ("first", "second"):
        page = await (await demo.get("objects/photos/settings")).press("Add rule", prefix=prefix)
        page = await page.press("Add this rule")
        await page.press("Add replication", target=TARGET, prefix=prefix)
    user = await (await demo.get("access/users")).press("Create user", name="idle")
    await user.press("Attach policy", policy="reports")
    await (await demo.get("objects")).press("Create bucket", name="spare")
    await (await demo.get("networks/list")).press("Create router", name="spare")
    await (await (await demo.get("volumes")).follow("shop-data")).press("Attach volume")
    await (await admin.get("operator/users/projects")).press("Create project", name="pier")
    users = await admin.get("operator/users")
    await users.press("Create user", name="mira", password="s3cret", project="pier")
    await settle(demo)


def command_of(page: Page, button: str, row: str) -> str:
    """Return the command of a button, with a row ticked as the script would have it."""
    part = page.tree
    if row:
        tick = part.xpath("//tbody/tr[contains(., $row)]//input", row=row)[0]
        part = form_of(tick)
        for one in part.xpath(".//var[@data-ticked]"):
            one.text = shlex.quote(unquote(tick.get("value")))
    found = part.xpath(".//figure[figcaption=$button]/pre", button=button)
    assert found, f"no command for {button} on {page}"
    return copied(found[0])


async def run(text: str, variables: dict[str, str]) -> list[str]:
    """Run a command at a terminal where somebody types passwords; return how it failed."""
    if text.endswith("password set"):  # only the present one is typed, and the new one must differ
        text += " --password another"
    keyboard, terminal = os.openpty()
    done = trio.Event()

    async def type_passwords() -> None:
        while not done.is_set():
            os.write(keyboard, f"{variables['OS_PASSWORD']}\n".encode())
            with trio.move_on_after(1):
                await done.wait()

    with os.fdopen(keyboard), os.fdopen(terminal), trio.fail_after(PATIENCE_S * 2):
        async with trio.open_nursery() as nursery:
            nursery.start_soon(type_passwords)
            found = await trio.run_process(
                ["sh", "-ec", text],
                env=variables,
                cwd=variables["HOME"],
                stdin=terminal,
                capture_stdout=True,
                capture_stderr=True,
                check=False,
                start_new_session=True,
            )
            done.set()
    return [f"{text}: {found.stderr.decode()[-300:]}"] if found.returncode else []
