"""What the pages say about access is what the store does."""

import json
import re
from dataclasses import replace

import pytest
import trio
from botocore.auth import S3SigV4Auth
from botocore.awsrequest import AWSRequest
from botocore.credentials import Credentials
from starlette.requests import Request

from atoll.aws.xml import document
from atoll.web import HttpError
from dashboard.store.s3 import checksum_of
from storage.s3.access.publisher import Publisher
from tests.dashboard.dashboard_cloud import ALL_BUT_THE_STORE, dashboard_cloud
from tests.dashboard.text_browser import PATIENCE_S
from tests.revocation.site import FORM

TARGET = "arn:aws:s3:::offsite"
SWIFT = "/v1/AUTH_demo/photos/a"


class Console:
    """The user demo with the bucket photos, in a browser and as a client of the store."""

    def __init__(self, cloud, browser):
        self.cloud, self.browser, self.get = cloud, browser, browser.get
        self.store = cloud.identity.apps["dashboard"].state.store

    async def settings(self):
        return await self.get("objects/photos/settings")

    async def s3(self, method, path, body=b"", **headers):
        headers = {name.replace("_", "-"): value for name, value in headers.items()}
        headers["authorization"] = f"Keystone {self.cloud.demo.token}"
        if body:
            headers["x-amz-checksum-crc32"] = checksum_of(body)
        return await self.store.request(method, path, headers, body)

    async def status(self, method, path, key=None):
        request = AWSRequest(method, self.store.url + path)
        if key:
            S3SigV4Auth(Credentials(*key), "s3", "us-east-1").add_auth(request)
        try:
            return (await self.store.request(method, path, dict(request.headers))).status
        except HttpError as error:
            return error.status

    async def set_policy(self, *statements):
        await self.s3("PUT", "/photos?policy", json.dumps({"Statement": statements}).encode())


def statement(effect="Allow", action="s3:GetObject", below="/*", **more):
    return {
        "Effect": effect,
        "Principal": "*",
        "Action": action,
        "Resource": f"arn:aws:s3:::photos{below}",
        **more,
    }


def key_on(page):
    return re.search(r"KEY_ID=(\S+) .*ACCESS_KEY=(\S+)", page.text).groups()


@pytest.fixture
async def console(tmp_path):
    settings = {"s3.replication_targets": {TARGET: "http://key:secret@127.0.0.1:9/offsite"}}
    async with dashboard_cloud(tmp_path, settings, ALL_BUT_THE_STORE) as cloud:
        console = Console(cloud, await cloud.signed_in())
        for path in ("/photos", "/photos/a", "/photos/pub/a"):
            await console.s3("PUT", path)
        yield console


async def test_a_bucket_is_called_public_if_anybody_can_read_it(console):
    referer = {"StringLike": {"aws:Referer": "https://example.org/*"}}
    network = {"IpAddress": {"aws:SourceIp": "192.0.2.0/24"}}
    for statements, text, statuses in (
        ([statement()], "Anybody can read objects. Statement 1 of the bucket's", [200, 200]),
        ([statement(below="/pub/*")], "Anybody can read pub/*", [403, 200]),
        ([statement(action="s3:PutObject")], "Anybody can upload", [403, 403]),
        ([statement(Condition=referer)], "may be public", [403, 403]),
        ([statement(Condition=network)], "is private", [403, 403]),
    ):
        await console.set_policy(*statements)
        (await console.settings()).says(text)
        assert [await console.status("GET", f"/photos/{one}") for one in ("a", "pub/a")] == statuses
    await console.s3("PUT", "/photos/a?acl", x_amz_acl="public-read")
    (await console.get("objects")).says("photos May be public")
    (await console.get("objects/photos/object?name=a")).says("Access Public An S3 ACL")
    (await console.get("objects/photos/object?name=pub/a")).says("Access Private")


async def test_publishing_reports_what_happened(console):
    block = document("PublicAccessBlockConfiguration", [("IgnorePublicAcls", True)])
    await console.s3("PUT", "/photos?publicAccessBlock", block)
    page = await (await console.settings()).says("Partly on").press("Publish bucket")
    page = (await page.press("Publish photos", status=422)).says("not published", "is private")
    page = await (await page.press("Turn off")).press("Turn off")
    assert await console.status("GET", SWIFT) == 401
    page = (await (await page.press("Publish bucket")).press("Publish")).says("is public")
    assert [await console.status("GET", path) for path in (SWIFT, "/photos/a")] == [200, 200]
    page = (await page.says(f"{console.store.url}/photos/").press("Make bucket private")).says(
        "is private"
    )
    draft = await page.press("Draft policy", preset="Public downloads")
    assert await console.status("GET", "/photos/a") == 403
    page = (await (await draft.press("Save policy")).press("Make bucket private")).says(
        "is private"
    )
    assert [await console.status("GET", path) for path in (SWIFT, "/photos/a")] == [401, 403]
    page = await (await page.press("Publish bucket")).press("Publish")
    draft = await page.press("Draft policy", preset="Public downloads below public/")
    page = await (await draft.press("Save policy")).press("Make bucket private", status=422)
    page = await page.says("still public. Statement 1 (PublicFolder)").press("Block public access")
    assert await console.status("GET", "/photos/a") == 403
    await page.says("is private").press("Publish bucket", status=422)
    (await page.press("Save policy", status=422)).says("refuses public policies")


async def test_a_bucket_that_an_older_release_published_keeps_its_address(console, monkeypatch):
    with monkeypatch.context() as patches:
        patches.setattr(Publisher, "_mark", lambda self: {})
        await (await (await console.settings()).press("Publish bucket")).press("Publish")
    (await console.settings()).says("at the Swift address only", "/v1/AUTH_demo/photos/")
    assert [await console.status("GET", path) for path in (SWIFT, "/photos/a")] == [200, 403]
    await console.s3("DELETE", "/photos?policy")
    (await console.settings()).says("is private", "Publish bucket")


async def test_a_policy_that_denies_everything_can_be_removed(console):
    await console.set_policy(statement("Deny", "s3:*", "*"))
    page = (await console.settings()).says("Public access is unknown")
    (await page.press("Save policy", policy="")).says("is private")


async def test_the_check_agrees_with_real_requests_and_names_the_statement(console):
    await console.s3("PUT", "/other")
    key = key_on(
        await (await console.get("access")).press("Create bucket key", name="job", bucket="photos")
    )
    await console.set_policy(
        statement(action="s3:PutObject", below="/in/*"), statement("Deny", below="/pub/*", Sid="No")
    )
    form = await console.get("access/check")
    for method, action, path, text in (
        ("GET", "GetObject", "photos/a", "Allowed Statement 1 of the policy photos of user job"),
        ("GET", "GetObject", "photos/pub/a", "Denied Statement 2 (No) of the bucket's policy"),
        ("PUT", "PutObject", "photos/in/a", "Allowed Statement 1 of the bucket's policy"),
        ("PUT", "PutObject", "photos/a", "Denied No policy"),
        ("GET", "ListBucket", "other", "Denied No policy"),
        ("GET", "ListAllMyBuckets", "", "Denied No policy"),
    ):
        (await form.press("Check", key=key[0], operation=action, resource=path)).says(text)
        assert await console.status(method, f"/{path}", key) == (200 if "Allowed" in text else 403)
    await console.set_policy(statement(Condition={"IpAddress": {"aws:SourceIp": "192.0.2.0/24"}}))
    (await form.press("Check", resource="photos/a", conditions="aws:SourceIp=192.0.2.7")).says(
        "Allowed"
    )
    for field, value in (
        ("operation", "Fly"),
        ("resource", "photos"),
        ("resource", "none/a"),
        ("conditions", "aws:Moon=1"),
        ("key", "ATOLNONE"),
    ):
        await form.press("Check", status=422, **{"resource": "photos/a", field: value})


async def test_other_projects_and_readers_learn_nothing(console):
    key = key_on(await (await console.get("access")).press("Create S3 key"))[0]
    other = await console.cloud.signed_in("admin")
    (await other.get("access")).says("No S3 keys yet")
    form = await other.get("access/check")
    (await form.press("Check", resource="photos/a", status=422)).says("another account")
    (await form.press("Check", key=key, status=422)).says("not an active key")
    await (await other.get("operator/users")).press(
        "Create user", name="mira", password="s3cret", project="demo", role="reader"
    )
    await other.submit("sign-in", user="mira", password="s3cret")
    assert key not in (await other.get("access")).says("Only your own").text
    (await other.get("objects")).says("photos Private")
    for path in ("access/users", "access/check", "operator/buckets", "operator/performance"):
        assert (await other.get(path)).status == 403


async def test_users_policies_and_keys(console):
    await (await console.get("access/users")).press("Create user", name="job")
    policy = await (await console.get("access/policies")).press("Create policy", name="reads")
    user = await (await console.get("access/users")).follow("job")
    key = key_on(await (await user.press("Attach policy", policy="reads")).press("Create key"))
    assert await console.status("GET", "/photos/a", key) == 403
    policy = await policy.press(
        "Save", document=policy.tree.findtext(".//textarea").replace("reports", "photos")
    )
    assert await console.status("GET", "/photos/a", key) == 200
    for _ in range(3):
        await policy.press("Save")
    await policy.press("Save", document="{", status=422)
    (await (await policy.press("Save")).press("Delete version v1")).says("Version v6")
    await (await console.get(user.url)).press("Deactivate")
    assert await console.status("GET", "/photos/a", key) == 403
    (await console.get("access")).says(f"{key[0]} job, IAM user · Inactive No record")
    with pytest.raises(AssertionError, match="in use"):
        await (await console.get("access/policies")).delete("reads")
    (await (await console.get("access/users")).delete("job")).says("No IAM users")
    (await (await console.get("access/policies")).delete("reads")).says("No managed policies")


async def test_a_locked_object_offers_no_deletion(console):
    page = await (await (await console.settings()).press("Keep deleted objects")).press(
        "Save lock", mode="Compliance", period="1"
    )
    (await page.says("not even an operator").press("Lock")).says("Compliance, 1 day")
    for path in ("/photos/b", "/photos/pub/b"):
        await console.s3("PUT", path, b"kept")
    folder = await console.get("objects/photos")
    assert folder.tree.xpath("//input[@name='key']/@value") == ["a", "pub/"]
    assert not re.search("Delete|Rename", (await folder.follow("b")).says("is locked").text)
    (await folder.press("Delete", "pub", 422)).says("photos/pub/b is locked")
    await (await console.get("objects")).press("Delete", "photos", 422)
    await folder.delete("a")


async def test_encryption_quota_transitions_and_replication(console):
    page = await (await console.settings()).press("Save encryption", algorithm="SSE-S3")
    assert (await console.s3("PUT", "/photos/b")).headers[
        "x-amz-server-side-encryption"
    ] == "AES256"
    (await page.says("Encryption SSE-S3").press("Save encryption", algorithm="None")).says(
        "Encryption None"
    )
    await page.press("Save quota", size="-1", status=422)
    page = (await page.press("Save quota", size="0.000001")).says("Quota 1 kB")
    with pytest.raises(HttpError, match=r"(?i)quota"):
        await console.s3("PUT", "/photos/c", bytes(1001))
    (await page.press("Save quota", size="")).says("Quota None")
    (await page.press("Add transition", status=422)).says("an operator can map it")
    page = await page.press("Keep deleted objects")
    await page.press("Add replication", target=TARGET, prefix="first/")
    page = await page.press("Add replication", target=TARGET, deletions="Replicated")
    page = await page.says("first/").press("Remove replication 1")
    assert "first/" not in page.says(f"All objects and deletions are copied to {TARGET}").text
    (await page.press("Remove replication")).says("Nothing is copied")


async def test_a_store_on_all_addresses_is_linked_by_the_browsers_host(small):
    dashboard = small.identity.apps["dashboard"].state
    request = Request({"type": "http", "path": "/", "headers": [(b"host", b"nas.test:9001")]})
    for settings, url in (
        ({}, dashboard.store.url),
        ({"server.listen": "0.0.0.0:9000"}, dashboard.store.url.replace("127.0.0.1", "nas.test")),
        ({"swift.storage_url": "https://s3.test"}, "https://s3.test"),
    ):
        config = dashboard.config.replace("the test", settings)
        assert replace(dashboard, config=config).store_url(request) == url


async def test_an_object_is_private_only_if_no_stranger_can_read_it(console):
    elsewhere = {
        "StringNotLike": {"aws:Referer": "https://example.org/*"},
        "StringEquals": {"aws:PrincipalType": "Anonymous"},
    }
    await console.set_policy(statement(), statement("Deny", Condition=elsewhere))
    await console.store.request("GET", "/photos/a", {"referer": "https://example.org/"})
    (await console.get("objects/photos/object?name=a")).says("Access May be public")
    for statements, text, status in (
        ([statement(action="s3:GetObjectVersion")], "May be public", 200),
        (
            [statement(effect, "s3:GetObjectVersion") for effect in ("Allow", "Deny")],
            "Private",
            403,
        ),
        ([statement(below="/pub/*", Condition=elsewhere)], "Private", 403),
    ):
        await console.set_policy(*statements)
        assert await console.status("GET", "/photos/a?versionId=null") == status
        (await console.get("objects/photos/object?name=a")).says(f"Access {text}")


async def test_an_account_that_admits_all_users_has_no_private_bucket(console):
    acl = {"x-account-access-control": '{"read-only": ["*:*"]}'}
    token = {"x-auth-token": console.cloud.demo.token}
    await console.store.request("POST", "/v1/AUTH_demo", {**token, **acl})
    (await console.settings()).says("may be public", "admits all users")


async def test_the_check_names_the_condition_keys_that_it_lacked(console):
    local = {"IpAddress": {"aws:SourceIp": "127.0.0.0/8"}}
    await console.set_policy(statement(), statement("Deny", below="/a", Condition=local))
    assert await console.status("GET", "/photos/a") == 403
    form, hint = await console.get("access/check"), "may change with a value for aws:sourceip"
    (await form.press("Check", resource="photos/a")).says("Allowed", hint)
    assert hint not in (await form.press("Check", resource="photos/b")).text
    page = await form.press("Check", resource="photos/a", conditions="aws:SourceIp=127.0.0.1")
    assert hint not in page.says("Denied").text


async def test_the_check_reads_names_as_the_store_does(tmp_path):
    settings = {"s3.minio_compatibility": True}
    async with dashboard_cloud(tmp_path, settings, ALL_BUT_THE_STORE) as cloud:
        console = Console(cloud, await cloud.signed_in())
        await console.s3("PUT", "/photos")
        top = {"StringEquals": {"s3:prefix": ""}}
        await console.set_policy(
            statement(action="s3:PutObject", below="/in/*"),
            statement(action="s3:ListBucket", below="", Condition=top),
        )
        form = await console.get("access/check")
        for method, path, action, resource in (
            ("PUT", "/photos//in/a", "PutObject", "photos//in/a"),
            ("GET", "/photos", "ListBucket", "photos"),
            ("GET", "/photos?prefix=", "ListBucket", "photos/"),
        ):
            page = await form.press("Check", operation=action, resource=resource)
            page.says("Allowed" if await console.status(method, path) == 200 else "Denied")


async def test_a_policys_text_stays_text(console):
    form = await console.get("access/check")
    for text in ("</textarea><blink>&#x1;", "\0\x1b\uffff", "\ud800"):
        await console.set_policy(statement(below=f"/{text}*"), statement(below="/a", Sid=text))
        for page in (
            (await console.settings()).says("is public"),
            (await form.press("Check", resource="photos/a")).says("Allowed"),
        ):
            assert "<blink" not in page.html
        stored = json.loads((await console.s3("GET", "/photos?policy")).body)
        assert json.loads((await console.settings()).tree.findtext(".//textarea")) == stored


async def test_a_token_has_its_users_rights_in_iam_and_none_in_sts(console):
    cloud, kind = console.cloud, "application_credential"
    (user,) = (await cloud.identity.admin.get("/v3/users?name=demo"))["users"]

    async def delegate(name, **limits):
        created = await cloud.demo.make(
            f"/v3/users/{user['id']}/{kind}s", kind, name=name, **limits
        )
        response = await cloud.identity.log_in(
            **{kind: {"id": created["id"], "secret": created["secret"]}}
        )
        return response.headers["x-subject-token"]

    async def call(token, action, version="2010-05-08"):
        body = f"Action={action}&Version={version}&UserName=job&ActionName=ListAllMyBuckets"
        headers = {**FORM, "authorization": f"Keystone {token}"}
        await console.store.request("POST", "/", headers, body.encode())

    rule = {"service": "object-store", "method": "POST", "path": "/**"}
    refusals = {
        await delegate("reader", roles=[{"name": "reader"}]): "not authorized",
        await delegate("ruled", access_rules=[rule]): "token",
        (await cloud.identity.person("demo", cloud.password, "unscoped")).token: "token",
    }
    for action in ("CreateUser", "ListAccountAccessKeys", "SimulateAccess"):
        for token, message in refusals.items():
            with pytest.raises(HttpError, match=message):
                await call(token, action)
        await call(cloud.demo.token, action)
    with pytest.raises(HttpError, match="Authorization"):
        await call(cloud.demo.token, "GetSessionToken", "2011-06-15")


async def test_a_deleted_project_leaves_no_record_of_its_keys(small):
    admin, usage = small.identity.admin, small.identity.app.state.key_usage
    project = (await admin.make("/v3/projects", "project", name="brief"))["id"]
    usage.record(f"AUTH_{project}", "key", "s3")
    await usage.flush()
    assert await usage.read(f"AUTH_{project}")
    await admin.do("DELETE", f"/v3/projects/{project}")
    with trio.fail_after(PATIENCE_S):
        while await usage.read(f"AUTH_{project}"):
            await trio.sleep(0.05)


async def test_the_command_of_a_check_has_its_conditions(small):
    form = await (await small.signed_in("admin")).get("access/check")
    page = await form.press("Check", operation="ListAllMyBuckets", conditions="aws:Referer=<a> {b}")
    page.says("ListAllMyBuckets '' ", "--context 'aws:Referer=<a> {b}'")
