"""What the dashboard refuses, and what stays text whatever it is."""

import csv
import gzip
import re
import shlex
from typing import Any

import lxml.html
import pytest

from atoll.client.errors import error_message
from dashboard.commands import command
from dashboard.declaration import ROUTES
from dashboard.formatting import memory, moment, plain, size
from dashboard.rendering import STATIC
from tests.dashboard.dashboard_cloud import DashboardCloud
from tests.dashboard.furnishing import furnish
from tests.dashboard.text_browser import Browser, Page, form_of

MARKUP = "=1+1\"'><x-evil x-evil>&amp;{{ 7*191 }}{name}--></textarea></title><x-evil>"


async def test_a_foreign_site_changes_nothing(small: DashboardCloud) -> None:
    browser = await small.signed_in()
    url, form = f"{browser.root}objects", {"content-type": "application/x-www-form-urlencoded"}
    for headers in (
        {"sec-fetch-site": "cross-site"},
        {"sec-fetch-site": "same-site", "origin": "http://127.0.0.1:5000"},
        {"origin": "http://evil.example"},
        {"origin": "null"},
        {},
    ):
        answer = await browser.send("POST", url, b"do=create&name=photos", {**form, **headers})
        assert answer.status == 403, headers
        assert b"nothing was changed" in answer.body
    assert "No buckets yet" in (await browser.get("objects")).text
    for route in ROUTES:
        if route.method == "POST":
            path = re.sub(r"\{\w+\}", "x", route.path[1:])
            answer = await browser.send("POST", path, b"", {"sec-fetch-site": "cross-site"})
            assert answer.status == 403, path
    own = {"origin": "http://127.0.0.1:5000"}
    answer = await browser.send("POST", url, b"do=create&name=photos", {**form, **own})
    assert answer.status == 303


async def test_a_session_is_its_browsers_alone_and_ends(small: DashboardCloud) -> None:
    browser = await small.signed_in()
    other = Browser(small.app, agent="Mosaic", cookies=dict(browser.cookies))
    assert (await other.get("objects")).title == "Sign in to Atoll"
    changed = {"atoll": browser.cookies["atoll"][:-4] + "AAAA"}
    other = Browser(small.app, cookies=changed)
    assert (await other.get("objects")).title == "Sign in to Atoll"
    assert (await browser.get("objects")).title == "Buckets"
    small.identity.clock.ahead_s = 30 * 86400
    assert (await browser.get("objects")).title == "Sign in to Atoll"


async def test_a_copied_cookie_opens_nothing_elsewhere(small: DashboardCloud) -> None:
    away = {"x-forwarded-for": "192.0.2.7", "sec-fetch-site": "same-origin"}
    for key in ("", "its-own"):
        browser = small.browser()
        await browser.submit("sign-in", user="demo", password=small.password, key=key)
        await browser.submit("project", project="demo")
        assert (await browser.send("GET", "objects", b"", away)).status == 303
        for guess in (b"", b"key=", b"key=%C3%A4"):
            assert (await browser.send("POST", "resume", guess, away)).status == 401
    resumed = await browser.send("POST", "resume", b"key=its-own", away)
    away["cookie"] = resumed.headers["set-cookie"].partition(";")[0]
    for named, status in (("192.0.2.8", 200), ("192.0.2.7, 198.51.100.1", 303), ("nonsense", 303)):
        answer = await browser.send("GET", "objects", b"", {**away, "x-forwarded-for": named})
        assert answer.status == status, named


@pytest.mark.process
async def test_a_console_is_opened_by_our_own_page_alone(cloud: DashboardCloud) -> None:
    server_id, browser = await cloud.new_server("web"), await cloud.signed_in()
    assert "token" not in (await browser.get(f"servers/{server_id}/console")).html
    path = f"console/serial?server={server_id}"
    assert "frame-ancestors 'self'" in (await browser.get(path)).headers["content-security-policy"]
    foreign = {"upgrade": "websocket", "origin": "http://127.0.0.1:8080"}
    assert (await browser.send("GET", path, b"", foreign)).status == 403
    assert (await cloud.browser().get(path)).title == "Sign in to Atoll"
    assert (await browser.get("console/other")).status == 404


async def test_the_cookie_is_kept_from_scripts_and_from_plain_http(small: DashboardCloud) -> None:
    browser = small.browser()
    body = f"user=demo&password={small.password}".encode()
    headers = {
        "sec-fetch-site": "same-origin",
        "content-type": "application/x-www-form-urlencoded",
        "x-forwarded-proto": "https",
    }
    answer = await browser.send("POST", f"{browser.root}sign-in", body, headers)
    told = answer.headers["set-cookie"]
    assert {"HttpOnly", "SameSite=lax", "Secure"} <= set(told.split("; "))
    assert "Path" not in told, "it goes where the dashboard is, wherever a proxy has that"
    for secret in (small.password, "gAAAA"):
        assert secret not in told + answer.body.decode()


async def test_signing_in_leads_to_no_other_site(small: DashboardCloud) -> None:
    for after in ("//evil.example", "http://evil.example", "javascript:alert(1)", "/x", "a\r\nb:"):
        page = await small.browser().submit(
            "sign-in", user="demo", password=small.password, next=after
        )
        assert page.url == Browser.root


def check(page: Page) -> None:
    """Insist that nothing that users typed has become more than text."""
    assert page.status < 500, page
    assert not page.tree.xpath("//x-evil | //*[@x-evil] | //*[@style] | //body//script"), page
    assert "1337{name}" not in page.html
    assert "gAAAAA" not in page.html + page.url, "a token"
    policy = page.headers["content-security-policy"]
    assert ("default-src 'none'" in policy, "unsafe" in policy) == (True, False)


@pytest.mark.slow
@pytest.mark.long
async def test_whatever_is_put_into_any_field_stays_text(cloud: DashboardCloud) -> None:
    browsers = ((await furnish(cloud, MARKUP), ""), (await cloud.signed_in("admin"), "operator"))
    tried = set()
    for browser, below in browsers:
        for page in await browser.crawl(below, once_a_kind=True):
            check(page)
            for field in page.tree.xpath(
                "//main//textarea | //main//select | //main//input[@class][not(@type='file')]"
            ):
                form = form_of(field)
                key = (page.title, form.get("id"), re.sub("[0-9a-f]{32}", "", field.name))
                if key not in tried:
                    tried.add(key)
                    needed = {
                        one.name: "plain" for one in form.xpath(".//input[@required][@value='']")
                    }
                    check(await page.send(form.find(".//button"), {**needed, field.name: MARKUP}))
        for page in await browser.crawl(below):
            check(page)
    assert len(tried) > 70


@pytest.mark.process
async def test_downloads_run_nothing(cloud: DashboardCloud) -> None:
    await cloud.new_server(MARKUP)
    get = (await cloud.signed_in()).get
    await (await get("usage")).becomes(MARKUP)
    assert f"'{MARKUP}" in [
        one["name"] for one in csv.DictReader((await get("usage.csv")).html.splitlines())
    ]
    bucket = await (await get("objects")).press("Create bucket", name="photos")
    for name in ('a";.html', "b.svg"):
        page = await (await bucket.upload({name: MARKUP.encode()})).follow(name)
        check(page)
        headers = (await page.follow("Download")).headers
        assert re.fullmatch(
            r"attachment; filename\*=UTF-8''[\w%.]+", headers["content-disposition"]
        )
        assert headers["content-security-policy"].startswith("sandbox;")
        assert "html" not in headers["content-type"]
    assert "Send us money" not in (await get("?done=Send+us+money")).text


async def test_the_first_page_is_light(cloud: DashboardCloud) -> None:
    browser = await cloud.signed_in()
    paths = ["", *(f"static/{one.name}" for one in STATIC.iterdir())]
    answers = [await browser.send("GET", one, headers={"accept-encoding": "gzip"}) for one in paths]
    assert b"<h1>Overview" in gzip.decompress(answers[0].body)
    assert sum(len(one.body) for one in answers) < 50_000


async def test_refusals_are_pages_that_say_why(cloud: DashboardCloud) -> None:
    await cloud.new_image()
    browser = await cloud.signed_in()
    page = await browser.get("servers/nothing")
    assert (page.status, page.title) == (404, "Not found")
    assert "req-" in page.text
    assert 'href="../static/atoll.css' in page.html
    assert (await browser.get("nowhere/at/all")).status == 404
    page = await browser.submit(
        "servers/new", do="create", name="kept", image="none", size="1", boot="#!/bin/sh"
    )
    assert page.status == 422
    for text in ("The action failed", "Can not find requested image none", "#!"):
        assert text in page.text
    assert 'value="kept"' in page.html
    for name in ("", "a/b"):
        page = await browser.submit("objects", do="create", name=name)
        assert (page.status, page.title) == (422, "Buckets")


@pytest.mark.parametrize(
    ("body", "reason"),
    [
        (b'{"error": {"code": 401, "message": "No."}}', "No."),
        (b'{"NeutronError": {"type": "X", "message": "No.", "detail": ""}}', "No."),
        (b'{"code": 400, "message": "No."}', "No."),
        (b'{"faultcode": "Client", "faultstring": "No.", "debuginfo": null}', "No."),
        (b'{"error_message": {"faultcode": "Client", "faultstring": "No."}}', "No."),
        (b"<html>", "<html>"),
        (b"{}", "{}"),
    ],
)
def test_reasons_are_found_in_every_form(body: bytes, reason: str) -> None:
    assert error_message(body) == reason


def test_commands_can_be_pasted() -> None:
    html = command(
        "openstack {name} {--image image} {--key key}", {"name": MARKUP, "image": "", "key": "$x"}
    )
    text = "".join(lxml.html.fromstring(html).xpath("//pre//text()[not(ancestor::*[@hidden])]"))
    assert shlex.split(text.replace("\\\n", "")) == ["openstack", MARKUP, "--key", "$x"]


@pytest.mark.parametrize(
    ("told", "wanted"),
    [
        (size(0), "0 bytes"),
        (size(48_300), "48 kB"),
        (size(999_600), "1 MB"),
        (size(6_240_000), "6.2 MB"),
        (memory(512), "512 MB"),
        (memory(2048), "2 GB"),
        (moment("2026-12-24T09:41:00Z", 1798106400), "Today, 09:41 UTC"),
        (moment("2026-12-23T09:41:00.000000", 1798106400), "Yesterday, 09:41 UTC"),
        (moment("2026-11-03T09:41:00Z", 1798106400), "3 November"),
        (moment("2025-11-03T09:41:00Z", 1798106400), "3 November 2025"),
        (plain("\x1b[1;31mred\x1b[0m\r\nnext\x07\x1b]0;title\x07"), "red\nnext"),
    ],
)
def test_words(told: Any, wanted: str) -> None:
    assert told.replace("\N{NO-BREAK SPACE}", " ") == wanted
