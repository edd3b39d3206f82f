"""The commands that pages show are run as they stand there, by the real clients."""

import json
import os
import re
from pathlib import Path
from typing import Any

import pytest
import trio
from dashboard_cloud import QCOW2, DashboardCloud, dashboard_cloud
from furnishing import TEMPLATE, furnish
from text_browser import PATIENCE_S, Browser

pytestmark = [pytest.mark.slow, pytest.mark.long]

CLIENTS = Path(__file__).parents[2] / ".venv-clients"
RULE = {"Filter": {}, "Status": "Enabled", "Expiration": {"Days": 30}}
STATEMENT = {
    "Effect": "Allow",
    "Principal": "*",
    "Action": "s3:GetObject",
    "Resource": "arn:aws:s3:::photos/*",
}
FILES = {
    "debian.qcow2": QCOW2,
    "site.yaml": TEMPLATE.encode(),
    "rules.json": json.dumps({"Rules": [RULE]}).encode(),
    "policy.json": json.dumps({"Statement": [STATEMENT]}).encode(),
    ".ssh/id_ed25519.pub": b"ssh-ed25519 AAAAC3NzaC1lZDI1NTE5AAAAI" + b"B" * 43,
}
"""That the commands name."""


async def environment(
    cloud: DashboardCloud, browser: Browser, user: str, home: Path
) -> dict[str, str]:
    keys = await (await browser.get("access")).press("Make S3 key")
    programs = (f"{CLIENTS}/{one}/bin" for one in ("openstack", "aws", "gnocchi"))
    return {
        **dict(re.findall(r"export (\w+)=(\S+)", keys.text)),
        "AWS_DEFAULT_REGION": "us-east-1",
        "AWS_EC2_METADATA_DISABLED": "true",
        "HOME": str(home),
        "PATH": ":".join((*programs, os.defpath)),
        "OS_AUTH_TYPE": "password",
        "OS_AUTH_URL": cloud.url.replace("dashboard/", "identity/v3"),
        "OS_PASSWORD": getattr(cloud.identity.passwords, user),
        **dict.fromkeys(("OS_USERNAME", "OS_PROJECT_NAME"), user),
        **dict.fromkeys(("OS_USER_DOMAIN_ID", "OS_PROJECT_DOMAIN_ID"), "default"),
    }


async def settle(browser: Browser) -> None:
    """Wait until what a command began is over, as its user would."""
    with trio.fail_after(PATIENCE_S):
        for path in ("stacks", "servers", "volumes"):
            while re.search("state busy|Resized", (page := await browser.get(path)).html):
                for id_ in page.tree.xpath("//tr[contains(., 'Resized')]/@id"):
                    await browser.submit("servers", do="keep", server=id_)
                await trio.sleep(0.2)
            assert "state bad" not in page.html, page


async def test_they_work(mirror: Any, tmp_path: Path) -> None:
    home, ran, failures = tmp_path / "home", set[str](), []
    (home / ".ssh").mkdir(parents=True)
    for name, data in FILES.items():
        (home / name).write_bytes(data)
    async with dashboard_cloud(tmp_path, mirror.settings) as cloud:
        await furnish(cloud)
        admin = cloud.identity.admin
        for one in (await admin.get("/v3/endpoints"))["endpoints"]:  # this cloud has another port
            url = one["url"].replace("http://127.0.0.1:5000/", cloud.url.removesuffix("dashboard/"))
            await admin.do("PATCH", f"/v3/endpoints/{one['id']}", {"endpoint": {"url": url}}, 200)
        for user, below in (("demo", ""), ("admin", "operator")):
            browser = await cloud.signed_in(user)
            variables = await environment(cloud, browser, user, home)
            urls = [one.url for one in await browser.crawl(below, once_a_kind=True)]
            for url in sorted(urls, key=lambda one: (one.endswith("password"), one)):
                page = await browser.get(url)
                for shown in page.tree.xpath("//details[@class='same']//pre"):
                    text = "".join(shown.xpath(".//text()[not(ancestor::*[@hidden])]"))
                    if text in ran or "IMAGE" in text:  # which is not chosen yet
                        continue
                    ran.add(text)
                    if text.startswith("heat_template_version"):
                        await (await browser.get("stacks/new")).press(
                            "Create stack", name=f"s{len(ran)}", template=text
                        )
                    else:
                        failures += await run(
                            text.replace("https://example.org/disk.qcow2", mirror.url), variables
                        )
                    await settle(browser)
    assert not failures, "\n".join(failures)
    assert len(ran) > 45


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
