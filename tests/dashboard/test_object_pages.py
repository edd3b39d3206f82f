"""Objects: versions, links, tags, access, lifecycle, and what the uploader relies on."""

import json
import re
from typing import Any
from urllib.parse import urlencode

import pytest

from atoll.aws.xml import Element, parse
from atoll.web import HttpError
from dashboard.pages.objects.details import as_text
from dashboard.store.s3 import Bucket, checksum_of
from tests.atoll.web.asgi_client import ask
from tests.dashboard.dashboard_cloud import DashboardCloud
from tests.dashboard.text_browser import Page


@pytest.fixture
async def bucket(small: DashboardCloud) -> Page:
    return await (await (await small.signed_in()).get("objects")).press(
        "Create bucket", name="photos"
    )


async def status_of(cloud: DashboardCloud, url: str, method: str = "GET", **headers: str) -> int:
    """Return what the store answers any other client."""
    store = cloud.identity.apps["dashboard"].state.store
    try:
        return int((await store.ask(method, url.removeprefix(store.url), headers)).status)
    except HttpError as error:
        return error.status


async def post(bucket: Page, path: str, body: Any, status: int = 200, **query: object) -> Any:
    """Send a request as the uploader does."""
    data = body if isinstance(body, bytes) else json.dumps(body).encode()
    headers = {"sec-fetch-site": "same-origin", "accept": "application/json"}
    answer = await bucket.browser.send(
        "POST", f"objects/photos/{path}?{urlencode(query)}", data, headers
    )
    assert answer.status == status, answer
    return answer.json if status == 200 else None


async def store(bucket: Page, files: dict[str, bytes], **told: object) -> Any:
    about = [
        {"name": name, "size": len(data), "mtime": "5", "checksums": [checksum_of(data)], **told}
        for name, data in files.items()
    ]
    return await post(
        bucket, "batch", json.dumps(about).encode() + b"\n" + b"".join(files.values())
    )


async def test_versions_are_restored_and_go_with_their_bucket(bucket: Page) -> None:
    await bucket.upload({"a.txt": b"first words"})
    await (await bucket.follow("Settings")).press("Keep deleted objects")
    await bucket.upload({"a.txt": b"second words", "d/b.txt": b""})
    page = await (await bucket.upload({"a.txt": b"third words"})).follow("a.txt")
    page = (await page.says("third words").press("Restore version 2")).says("second words")
    (await page.press("Restore", version="", status=422)).says("second words")
    page = await (await page.press("Delete")).says("You can restore it").press("Delete a.txt")
    page = await (await page.follow("Deleted")).follow("a.txt")
    (await page.says("was deleted").press("Restore version 1")).says("first words")
    await post(bucket, "begin", {"name": "unfinished", "size": 5})
    (await (await bucket.follow("Buckets")).delete("photos")).says("No buckets yet")


async def test_links_end_and_buckets_are_published(small: DashboardCloud, bucket: Page) -> None:
    page = await (await bucket.upload({"ä ?.txt": b"hello"})).follow("ä")
    links = [
        re.findall(r"Link (http\S+)", (await page.press("Create temporary URL", seconds=one)).text)[
            0
        ]
        for one in ("60", "1 day")
    ]
    assert [await status_of(small, one) for one in links] == [200, 200]
    small.identity.clock.ahead_s = 120
    assert [await status_of(small, one) for one in links] == [403, 200]
    settings = await (await bucket.follow("Settings")).press("Revoke temporary URLs")
    assert await status_of(small, links[1]) == 403
    settings = await (await settings.press("Publish bucket")).press("Publish photos")
    assert await status_of(small, links[1].partition("?")[0]) == 200
    await settings.press("Make bucket private")
    assert await status_of(small, links[1].partition("?")[0]) == 403


async def test_a_policy_denies_deletions_here_too(bucket: Page) -> None:
    page = await (await bucket.upload({"a": b"hello"})).follow("a")
    denial = {"Effect": "Deny", "Principal": "*", "Action": "s3:DeleteObject"}
    policy = json.dumps({"Statement": [{**denial, "Resource": "arn:aws:s3:::photos/*"}]})
    await (await bucket.follow("Settings")).press("Save policy", policy=policy)
    with pytest.raises(AssertionError, match=r"Forbidden|denied"):
        await page.delete()
    await (await bucket.browser.get("objects/photos")).follow("a")


async def test_tags_lifecycle_and_policy(small: DashboardCloud, bucket: Page) -> None:
    page = await (await bucket.upload({"a": b"hello"})).follow("a")
    await page.says("Storage class", "STANDARD").press("Add tag", tag="team", value="blue")
    page = await (await page.press("Add tag", tag="year", value="2026")).press("Remove team")
    assert "blue" not in page.says("year: 2026").text
    page = await bucket.follow("Settings")
    for what in ("Objects", "Older versions", "Unfinished uploads"):
        page = await (await page.press("Add rule", what=what, days="9", prefix="<t>/")).press("Add")
    page = (await page.press("Remove rule 2")).says(
        "Objects are deleted after 9 days. Only below <t>/"
    )
    assert "Older versions are" not in page.says("Unfinished uploads are").text
    (await page.press("Save policy", policy="{nonsense", status=422)).says("{nonsense")
    allowed = {
        "Effect": "Allow",
        "Principal": "*",
        "Action": "s3:GetObject",
        "Resource": "arn:aws:s3:::photos/*",
    }
    for policy, status in ((json.dumps({"Statement": [allowed]}), 200), ("", 403)):
        await page.press("Save policy", policy=policy)
        assert await status_of(small, "/photos/a") == status


async def test_a_token_has_its_users_rights_in_s3(small: DashboardCloud, bucket: Page) -> None:
    async def rights(token: str) -> list[int]:
        return [
            await status_of(small, "/photos/a", one, authorization=f"Keystone {token}")
            for one in ("PUT", "GET")
        ]

    async def token_of(name: str, **limits: object) -> str:
        (user,) = (await small.identity.admin.get("/v3/users?name=demo"))["users"]
        kind = "application_credential"
        made = await small.demo.make(f"/v3/users/{user['id']}/{kind}s", kind, name=name, **limits)
        proof = {"methods": [kind], kind: {"id": made["id"], "secret": made["secret"]}}
        answer = await ask(
            small.identity.app, "POST", "/v3/auth/tokens", body={"auth": {"identity": proof}}
        )
        return str(answer.headers["x-subject-token"])

    assert await rights(small.demo.token) == [200, 200]
    assert await rights(small.demo.token[:-8]) == await rights("nonsense") == [400, 400]
    assert await rights(await token_of("reader", roles=[{"name": "reader"}])) == [403, 200]
    rule = {"service": "object-store", "method": "GET", "path": "/**"}
    assert await rights(await token_of("ruled", access_rules=[rule])) == [400, 400]
    small.identity.clock.ahead_s = 30 * 86400
    assert await rights(small.demo.token) == [400, 400]


async def test_a_namesake_in_s3_is_left_alone(small: DashboardCloud, bucket: Page) -> None:
    admin = small.identity.admin
    (project,) = (await admin.get("/v3/projects?name=admin"))["projects"]
    await status_of(
        small, f"/v1/AUTH_{project['id']}/photos", "PUT", **{"x-auth-token": admin.token}
    )
    page = (await (await small.signed_in("admin")).get("objects/photos/settings")).says(
        "not available through S3"
    )
    assert await post(page, "begin", {"name": "a", "size": 5}) is None
    await post(page, "whole", b"hello", name="a", size=5)
    await post(page, "whole", b"cut", 400, name="a", size=5)
    assert (await page.browser.get("objects/photos/download?name=a")).html == "hello"
    (await bucket.browser.get(bucket.url)).says("Nothing here yet")


async def test_nothing_is_stored_that_differs_from_the_file(bucket: Page) -> None:
    refused = await store(bucket, {"a": b"good", "b": b"g00d"}, checksums=[checksum_of(b"good")])
    assert refused == [["b", "It was corrupted in transit."]]
    assert "line break" in (await store(bucket, {"b": b""}, type="a\r\nx-delete-after: 1"))[0][1]
    asked = [{"name": name, "size": 4, "mtime": at} for name, at in ("a5", "a6", "b5")]
    assert await post(bucket, "stored", asked) == ["a"]

    file, good = {"name": "big one+", "size": 4}, checksum_of(b"good")
    file["upload"] = (await post(bucket, "begin", {**file, "upload": "forgotten"}))["upload"]
    for data in (b"g00d", b"goo", b"good and more"):
        await post(bucket, "part", data, 400, **file, number=1, checksum=good)
    await post(bucket, "part", b"good", **file, number=1, checksum=good)
    assert (await post(bucket, "begin", file))["parts"] == {"1": good}
    await post(bucket, "complete", {**file, "checksums": [good, good]}, 409)
    await post(bucket, "complete", {**file, "checksums": [good]})
    answer = await bucket.browser.send(
        "GET", "objects/photos/download?name=big+one%2B", headers={"range": "bytes=1-"}
    )
    assert (answer.status, answer.body, answer.headers["content-range"]) == (
        206,
        b"ood",
        "bytes 1-3/4",
    )
    await post(bucket, "begin", file)
    assert "big one" not in (await (await bucket.follow("Settings")).press("Abort big one+")).text


async def test_odd_names_are_listed_once_and_deleted_alone(
    bucket: Page, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("dashboard.pages.objects.folders.ROWS", 2)
    names = ("/a", " a", "a", "a\nb", "a\r\nb", "a ", "a%20", "d/1", "d/2", "d/3", "..", "z")
    assert await store(bucket, dict.fromkeys(names, b"x")) == []

    async def keys() -> list[str]:
        pages = [await bucket.browser.get(bucket.url)]
        while "Show more" in pages[-1].text:
            pages.append(await pages[-1].follow("Show more"))
        return [key for one in pages for key in one.tree.xpath("//input[@name='key']/@value")]

    left = await keys()
    assert len(set(left)) == len(left) == 10
    while left:
        await bucket.browser.submit(bucket.url, do="delete", sure="yes", key=left.pop(0))
        assert await keys() == left


@pytest.mark.parametrize("encoding", ["utf-8", "utf-8-sig", "utf-16", "cp1252"])
def test_text_is_previewed_in_its_encoding(encoding: str) -> None:
    assert as_text("Grüße\r\nü".encode(encoding)[:-1]) == "Grüße\r\n"
    assert as_text(b"\x89PNG\0\0") == ""


async def test_a_transition_is_not_shown_as_a_deletion(
    bucket: Page, monkeypatch: pytest.MonkeyPatch
) -> None:
    rule = b"""<Rule><ID>a</ID><Status>Enabled</Status><Expiration><Days>90</Days></Expiration>
        <Transition><Days>0</Days><StorageClass>GLACIER</StorageClass></Transition></Rule>"""

    async def rules(_: Bucket) -> list[Element]:
        return [parse(rule, "Rule")]

    monkeypatch.setattr(Bucket, "rules", rules)
    page = await bucket.follow("Settings")
    page.says("Objects move to GLACIER after 0 days.", "Objects are deleted after 90 days.")
