"""IAM users sign in with an access key, and can do exactly what their policies allow."""

import json
import re
from collections.abc import AsyncIterator
from dataclasses import dataclass
from datetime import UTC, datetime
from io import BytesIO
from pathlib import Path
from random import Random
from urllib.parse import quote
from zipfile import ZipFile

import pytest

from atoll.failures import UnavailableError
from dashboard.declaration import ROUTES
from dashboard.session import Session
from dashboard.store.iam import Iam
from dashboard.store.s3 import checksum_of
from storage.importer.identities import DENY_ALL
from storage.s3.iam.principals import key_sealer
from storage.s3.iam.store import DirectoryStore, KeyLimits
from tests.dashboard.dashboard_cloud import ALL_BUT_THE_STORE, DashboardCloud, dashboard_cloud
from tests.dashboard.test_guards import MARKUP, check
from tests.dashboard.test_object_pages import post, status_of, store
from tests.dashboard.text_browser import PATIENCE_S, Browser, Page

SIGN_IN = "Sign in to Atoll"
WRITE = "ListBucket GetObject PutObject DeleteObject"


def allow(actions, *paths, **more):
    return {
        "Effect": "Allow",
        "Action": [one if ":" in one else f"s3:{one}" for one in actions.split()],
        "Resource": [f"arn:aws:s3:::{path}" for path in paths or ("photos", "photos/*")],
        **more,
    }


@dataclass
class Store:
    """A store with the buckets photos and payroll, and the IAM user alice."""

    cloud: DashboardCloud
    root: Browser
    iam: Iam
    key: dict

    async def manage(self, action, **params):
        return await self.iam.call(action, UserName="alice", **params)

    async def set_policy(self, *statements):
        document = json.dumps({"Version": "2012-10-17", "Statement": statements})
        await self.manage("PutUserPolicy", PolicyName="work", PolicyDocument=document)

    async def set_secret(self, secret):
        """Change the key's secret, as a second `mc admin user add` does."""
        identity, key_id = self.cloud.identity, self.key["AccessKeyId"]
        sealed = key_sealer(identity.secret, Random(0)).seal(secret.encode(), key_id.encode())

        def change(directory):
            user = directory.users["alice"]
            directory.users["alice"] = user._replace(keys=(user.keys[0]._replace(sealed=sealed),))

        await DirectoryStore(identity.engine).change("AUTH_demo", change)

    async def sign_in(self, *statements, secret=None) -> Page:
        if statements:
            await self.set_policy(*statements)
        password = self.key["SecretAccessKey"] if secret is None else secret
        browser = self.cloud.browser()
        return await browser.submit("sign-in", user=self.key["AccessKeyId"], password=password)

    async def open(self, path, *statements) -> Page:
        return await (await self.sign_in(*statements)).browser.get(path)


@pytest.fixture
async def atoll(tmp_path: Path, request, monkeypatch) -> AsyncIterator[Store]:
    # On a busy machine, the short deadline would make a valid key look unknown.
    monkeypatch.setattr("identity.facade.key_logins.LOOKUP_DEADLINE_S", PATIENCE_S)
    settings = getattr(request, "param", None)
    async with dashboard_cloud(tmp_path, settings, ALL_BUT_THE_STORE) as cloud:
        root = await cloud.signed_in()
        for name in ("photos", "payroll"):
            page = await root.submit("objects", do="create", name=name)
            await page.upload({"a.txt": f"words of {name}".encode()})
        names = dict.fromkeys(("user_id", "user", "project_id", "project"), "demo")
        session = Session(token=cloud.demo.token, expires_s=0, roles=(), regions={}, **names)
        iam = Iam(cloud.identity.apps["dashboard"].state.store, session)
        await iam.call("CreateUser", UserName="alice")
        key = (await iam.call("CreateAccessKey", UserName="alice"))["AccessKey"]
        yield Store(cloud, root, iam, key)


async def test_a_reader_is_offered_no_change_and_can_force_none(atoll):
    overview = await atoll.sign_in(allow("ListBucket GetObject"))
    assert overview.tree.xpath("//nav[@id='side']/a/@title") == ["Overview", "Buckets"]
    folder = await overview.says("Sign out alice").press("Open bucket", name="photos")
    page = (await folder.follow("a.txt")).says("words of photos")
    for label in ("Upload", "Delete", "Settings", "New folder", "Rename", "Add tag"):
        assert label not in folder.text + page.text
    browser = page.browser
    for path in ("object?name=a.txt", "download?name=a.txt", "zip"):
        assert (await browser.get(f"objects/payroll/{path}")).status == 403
    for path in ("objects/payroll", "search?q=payroll/", "objects/payroll/settings"):
        assert "a.txt" not in (await browser.get(path)).text
    fields = {"name": "new", "key": "a.txt", "bucket": "photos", "sure": "yes", "on": "yes"}
    for path, actions in {
        "objects": "create delete",
        "objects/photos": "create delete restore",
        "objects/photos/object?name=a.txt": "rename tag",
        "objects/photos/settings": "publish quota keep versions block policy end_links",
    }.items():
        for action in actions.split():
            assert (await browser.submit(path, do=action, **fields)).status == 422, action
    assert "denied" in (await store(folder, {"a.txt": b"other"}))[0][1]
    (await atoll.root.get("objects/photos/object?name=a.txt")).says("words of photos", "Private")


async def test_all_other_routes_are_refused(atoll):
    browser = (await atoll.sign_in({"Effect": "Allow", "Action": "*", "Resource": "*"})).browser
    open_to_all = r"/($|objects|own-keys|search|sign-|static|resume|link|sso)"
    routes = [route for route in ROUTES if not re.match(open_to_all, route.path)]
    assert len(routes) > 80
    for route in routes:
        page = await browser.go(route.method, re.sub(r"\{\w+\}", "x", route.path[1:]))
        assert page.status == 403, route.path
    for page in await browser.crawl():
        assert not re.search("OpenStack|Swift|swift|openstack|AUTH_", page.html), page


@pytest.mark.parametrize("end", ["deactivate", "disable", "delete", "sign out", "expire"])
async def test_a_session_ends(atoll, end):
    browser = (await atoll.sign_in(allow(WRITE))).browser
    copy, key = dict(browser.cookies), {"AccessKeyId": atoll.key["AccessKeyId"]}
    if end == "deactivate":
        await atoll.manage("UpdateAccessKey", Status="Inactive", **key)
    elif end == "disable":
        await atoll.manage("PutUserPolicy", PolicyName="off", PolicyDocument=DENY_ALL)
    elif end == "delete":
        await atoll.root.submit("access/users", do="delete", user="alice", sure="yes")
    elif end == "sign out":
        await browser.submit("sign-out")
    else:
        atoll.cloud.identity.clock.ahead_s = 30 * 86400
    browser.cookies = copy
    assert (await browser.get("objects/photos")).title == SIGN_IN
    if end in ("deactivate", "disable", "delete"):
        (await atoll.sign_in()).says("Incorrect user name")
    if end == "deactivate":
        await atoll.manage("UpdateAccessKey", Status="Active", **key)
        assert (await browser.get("objects/photos")).title == SIGN_IN


async def test_a_changed_secret_ends_a_session(atoll):
    browser = (await atoll.open("objects/photos", allow(WRITE))).says("a.txt").browser
    await atoll.set_secret("another secret")
    assert (await browser.get("objects/photos")).title == SIGN_IN
    (await atoll.sign_in()).says("Incorrect user name")
    assert (await atoll.sign_in(secret="another secret")).title == "Overview"
    await atoll.set_secret(atoll.key["SecretAccessKey"])
    assert (await browser.get("objects/photos")).title == SIGN_IN


async def test_a_session_that_a_policy_revoked_stays_so_after_a_restart(atoll):
    identity, download = atoll.cloud.identity, "objects/photos/download?name=a.txt"
    browser = (await atoll.sign_in(allow(WRITE))).browser
    revoked = datetime.fromtimestamp(identity.identity.now_s() + 30, UTC)
    older = {"DateLessThan": {"aws:TokenIssueTime": f"{revoked:%Y-%m-%dT%H:%M:%SZ}"}}
    identity.clock.ahead_s = 60
    await atoll.set_policy(allow(WRITE), allow(WRITE, Effect="Deny", Condition=older))
    assert (await browser.get(download)).status == 403
    (await identity.identity.iam())._sessions.clear()  # as in a new process
    assert (await browser.get(download)).status == 403
    assert (await atoll.open(download)).status == 200


async def test_signing_out_does_not_look_up_the_key(atoll, monkeypatch):
    async def fail(*_):
        raise UnavailableError("The store does not respond.")

    browser = (await atoll.sign_in(allow(WRITE))).browser
    copy = dict(browser.cookies)
    with monkeypatch.context() as patch:
        patch.setattr("storage.services.iam.Iam.find_user", fail)
        assert (await browser.submit("sign-out")).title == SIGN_IN
    browser.cookies = copy
    assert (await browser.get("objects/photos")).title == SIGN_IN


@pytest.mark.parametrize("atoll", [{"identity.guesses_per_minute_max": 2}], indirect=True)
async def test_guesses_of_a_secret_are_throttled(atoll):
    for guess in ("", "wrong"):
        (await atoll.sign_in(secret=guess)).says("Incorrect user name")
    (wait_s,) = re.findall(r"Wait (\d+) seconds", (await atoll.sign_in()).text)
    assert int(wait_s) <= 30


@pytest.mark.parametrize("atoll", [{"s3.minio_compatibility": True}], indirect=True)
async def test_a_narrow_key_does_not_get_the_rights_of_its_user(atoll):
    browser = (await atoll.sign_in(allow("*", "*"))).browser
    policy = json.dumps({"Version": "2012-10-17", "Statement": [allow("GetObject")]})
    await DirectoryStore(atoll.cloud.identity.engine).add_key(
        atoll.key["AccessKeyId"], "AUTH_demo", KeyLimits(policy), overwrite=True
    )
    overview = await atoll.sign_in(allow(WRITE, "*"))
    for one in (browser, overview.browser):
        assert (await one.get("objects/photos/download?name=a.txt")).status == 200
        assert (await one.get("objects/payroll/download?name=a.txt")).status == 403
        await one.submit("own-keys", do="create")
    assert len((await atoll.manage("ListAccessKeys"))["AccessKeyMetadata"]) == 1


@pytest.mark.parametrize("atoll", [{"s3.minio_compatibility": True}], indirect=True)
async def test_a_user_who_may_list_no_bucket_can_enter_its_name(atoll):
    overview = await atoll.sign_in(allow("PutObject"))
    (await overview.press("Open bucket", name="photos")).says("Upload files")


async def test_conditions_test_the_browser_and_not_the_console(atoll):
    async def from_afar(scope, receive, send):
        await atoll.cloud.app({**scope, "client": ("192.0.2.7", 40000)}, receive, send)

    browser, key = Browser(from_afar), atoll.key
    await browser.submit("sign-in", user=key["AccessKeyId"], password=key["SecretAccessKey"])
    for condition, status in (
        ({"IpAddress": {"aws:SourceIp": "127.0.0.0/8"}}, 403),
        ({"IpAddress": {"aws:SourceIp": "192.0.2.0/24"}}, 200),
        ({"Bool": {"aws:SecureTransport": "true"}}, 403),
    ):
        await atoll.set_policy(allow(WRITE, Condition=condition))
        download = await browser.get("objects/photos/download?name=a.txt")
        assert download.status == status, condition


async def test_a_user_with_one_folder_works_there(atoll):
    listing = allow("ListBucket", "photos", Condition={"StringLike": {"s3:prefix": "alice/*"}})
    page = await atoll.open("objects/photos", listing, allow(WRITE, "photos/${aws:username}/*"))
    assert "Upload files" not in page.says("You can't list").text
    page = await (await page.press("Open folder", name="alice")).upload({"b": b"mine", "c": b""})
    page = await (await page.press("Create folder", name="drafts")).delete("c")
    archive = await page.browser.send("GET", "objects/photos/zip?folder=alice/")
    assert ZipFile(BytesIO(archive.body)).namelist() == ["alice/b", "alice/drafts/"]
    page = await (await page.follow("b")).says("mine").press("Create temporary URL")
    (link,) = re.findall(r"Link (http\S+)", page.text)
    assert await status_of(atoll.cloud, link) == 200
    assert await status_of(atoll.cloud, link.replace("alice/b", "a.txt")) == 403


async def test_large_files_need_only_the_right_to_write(atoll):
    page = await atoll.open("objects/photos", allow("PutObject"))
    file, checksum = {"name": "big", "size": 4}, checksum_of(b"good")
    file["upload"] = (await post(page, "begin", file))["upload"]
    etag = await post(page, "part", b"good", **file, number=1, checksum=checksum)
    wrong = checksum_of(b"g00d")
    await post(page, "complete", {**file, "checksums": [wrong], "etags": [etag]}, 400)
    await post(page, "complete", {**file, "checksums": [checksum], "etags": [etag]})
    assert (await atoll.root.get("objects/photos/download?name=big")).html == "good"


async def test_a_bucket_is_not_emptied_by_a_user_who_cannot_delete_it(atoll):
    own = allow("CreateBucket DeleteBucket ListBucket", "alice-*")
    page = await atoll.open("objects", allow(WRITE), own)
    await page.browser.submit("objects", do="delete", bucket="photos", sure="yes")
    (await atoll.root.get("objects/photos")).says("a.txt")
    settings = await (await page.press("Create bucket", name="alice-1")).follow("Settings")
    await (await settings.press("Delete bucket")).press("Delete alice-1")
    assert "alice-1" not in (await atoll.root.get("objects")).text


async def test_odd_names_stay_text_and_are_deleted_alone(atoll, monkeypatch):
    monkeypatch.setattr("dashboard.pages.objects.folders.ROWS", 3)
    page = await atoll.open("objects/photos", allow("*"))
    await (await page.follow("Settings")).press("Keep deleted objects")
    names = (
        MARKUP.replace("/", ""),
        " a",
        "a\r\nb",
        "a\x01",
        "a+ %20?#",
        "é\u202e",
        "..",
        "d/1",
        "d/2",
    )
    assert await store(page, {name: name.encode() for name in names}) == []
    for name in names:
        check(await page.browser.get(f"objects/photos/object?name={quote(name)}"))
        download = await page.browser.get(f"objects/photos/download?name={quote(name)}")
        assert download.html == name

    async def keys(query=""):
        pages = [await page.browser.get(page.url + query)]
        while "Show more" in pages[-1].text:
            pages.append(await pages[-1].follow("Show more"))
        for one in pages:
            check(one)
        return [key for one in pages for key in one.tree.xpath("//input[@name='key']/@value")]

    left = (everything := await keys()).copy()
    assert len(set(left)) == len(left) == 9
    while left:
        await page.browser.submit(page.url, do="delete", sure="yes", key=left.pop(0))
        assert await keys() == left
    assert await keys("?deleted=yes") == everything
    await page.browser.submit(f"{page.url}?deleted=yes", do="restore", sure="yes", key=everything)
    assert await keys() == everything


async def test_users_manage_their_own_keys(atoll):
    own = {"Effect": "Allow", "Action": "iam:*AccessKey*", "Resource": "arn:aws:iam::*:user/alice"}
    page = await (await atoll.sign_in(own)).follow("a new one")
    page = await page.says("You signed in with this key").press("Create key")
    (key_id,), (secret,) = (
        re.findall(f"{one}=(\\S+)", page.text) for one in ("KEY_ID", "ACCESS_KEY")
    )
    other = await atoll.cloud.browser().submit("sign-in", user=key_id, password=secret)
    assert other.title == "Overview"
    page = (await page.press("Deactivate")).says("Inactive")
    assert (await other.browser.get("")).title == SIGN_IN
    assert key_id not in (await page.delete()).text
    current = atoll.key["AccessKeyId"]
    (await page.browser.submit("own-keys", do="delete", key=current, sure="yes")).says(
        "signed in with"
    )
