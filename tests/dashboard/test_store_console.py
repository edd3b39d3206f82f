"""The console of a cloud that runs only the store."""

import json
import re

import pytest

from atoll.aws.xml import document, parse
from atoll.http.client import HttpClient
from atoll.http.majority import MAJORITY
from dashboard.events import describe
from dashboard.pages.objects.notifications import describe_notification
from dashboard.store.swift import Account
from tests.dashboard.dashboard_cloud import ALL_BUT_THE_STORE, dashboard_cloud
from tests.dashboard.test_guards import MARKUP, check
from tests.dashboard.test_object_pages import status_of

HOOK = "arn:minio:sqs::primary:webhook"


async def test_s3_comes_first_and_older_pages_remain(small):
    browser = await small.signed_in()
    bucket = await browser.submit("objects", do="create", name="photos")
    page = await (await bucket.upload({"a b.txt": b"hello"})).follow("a b.txt")
    shared = await page.press("Create temporary URL")
    (link,) = re.findall(r"Link (http\S+)", shared.text)
    assert re.search(r":\d+/photos/a%20b.txt\?X-Amz-", link)
    assert await status_of(small, link) == 200
    overview = await browser.get("")
    assert (await overview.follow("photos")).title == "photos"
    assert overview.tree.xpath("//a[contains(@href, 'clouds.yaml')]/ancestor::details[not(@open)]")
    others = [await browser.get(one) for one in ("objects", "objects/photos/settings", "access")]
    for one in (bucket, shared, *others):
        assert not re.search("openstack|swift|AUTH_|and roles", one.html, re.IGNORECASE), one
    others[-1].says("signs shared links")
    for path in ("clouds.yaml", "access/members", "access/credentials", "projects"):
        assert (await browser.get(path)).status == 200


@pytest.mark.parametrize(
    ("operation", "target", "user_name", "expected"),
    [
        ("s3:CreateBucket", "arn:aws:s3:::logs", "demo:alice", "Create bucket|logs|alice"),
        ("s3:DeleteBucket", "arn:aws:s3:::logs", "demo:admin", "Delete bucket|logs|admin"),
        ("s3:DeleteBucketPolicy", "arn:aws:s3:::logs", "x:bo", "Remove policy|logs|bo"),
        ("s3:PutBucketLifecycleConfiguration", "arn:aws:s3:::a", "x:bo", "Change lifecycle|a|bo"),
        ("swift:update_container", "/v1/A/a?x-container-read=", "x:bo", "Change access|a|bo"),
        ("swift:delete_container", "/v1/A/a%20b", "x:id", "Delete bucket|a b|another user"),
        ("iam:CreateAccessKey", "UserName=bob&AccessKeyId=K", "x:bo", "Create access key|bob|bo"),
    ],
)
def test_events_name_their_subject_and_author(operation, target, user_name, expected):
    record = {"operation": operation, "target": target, "user_id": "id", "user_name": user_name}
    event = describe(record, {}, {})
    assert f"{event.action}|{event.subject}|{event.author}" == expected


async def test_one_switch_keeps_deleted_objects_and_they_are_restored(small, monkeypatch):
    reads, request = [], HttpClient.request

    async def note_reads(client, method, target, headers=(), *more, **options):
        if method in ("GET", "HEAD") and re.match(r"(/v1/AUTH_\w+)?/photos", target):
            reads.append(MAJORITY in dict(headers))
        return await request(client, method, target, headers, *more, **options)

    monkeypatch.setattr(HttpClient, "request", note_reads)
    bucket = await (await small.signed_in()).submit("objects", do="create", name="photos")
    await bucket.upload({name: f"old {name}".encode() for name in ("a", "d/1", "d/2", "d/e/3")})
    settings = await (await bucket.follow("Settings")).press("Keep deleted objects")
    settings.says("restored for 7 days", "Older versions are deleted after 7 days")
    question = await settings.press("Save days", days="2")
    (await bucket.follow("Settings")).says("restored for 7 days")
    settings = (await question.press("Keep for only 2 days")).says("restored for 2 days")
    await bucket.browser.submit(bucket.url, do="delete", sure="yes", key=["a", "d/"])
    deleted = await (await bucket.upload({"d/2": b"new d/2"})).follow("Deleted")
    (await deleted.press("Restore", "a")).says("Restored 1 object")
    (await deleted.press("Restore", "a", status=422)).says("a was not restored. It is not deleted")
    (await (await deleted.press("Restore", "d")).press("Restore d/")).says("Restored 2 objects")
    assert set(reads) == {True}, "the console would write back what a stale read has found"
    for content in ("old a", "old d/1", "new d/2", "old d/e/3"):
        download = await bucket.browser.get(f"objects/photos/download?name={content[4:]}")
        assert download.html == content
    (await settings.press("Stop keeping")).says("gone for good")


async def test_a_restore_asks_before_it_replaces_a_version_for_good(small):
    bucket = await (await small.signed_in()).submit("objects", do="create", name="photos")
    settings = await (await bucket.follow("Settings")).press("Keep deleted objects")
    await bucket.upload({"a": b"old words"})
    await settings.press("Stop keeping")
    page = await (await bucket.upload({"a": b"new words"})).follow("a")
    question = (await page.press("Restore version 1")).says("replaced for good")
    (await page.browser.get(page.url)).says("new words")
    (await question.press("Restore this version")).says("old words")


async def test_a_bucket_that_may_not_be_deleted_is_not_emptied(small):
    browser = await small.signed_in()
    bucket = await browser.submit("objects", do="create", name="photos")
    await bucket.upload({"a.txt": b"words"})
    denial = {"Effect": "Deny", "Principal": "*", "Action": "s3:DeleteBucket"}
    statement = {**denial, "Resource": "arn:aws:s3:::photos"}
    policy = json.dumps({"Version": "2012-10-17", "Statement": [statement]})
    (await browser.submit("objects/photos/settings", do="policy", policy=policy)).says("saved")
    assert (await browser.submit("objects", do="delete", bucket="photos", sure="yes")).status == 422
    (await browser.get(bucket.url)).says("a.txt")


async def test_webhooks_from_minios_variables_are_offered(tmp_path):
    hooks = {"primary": {"endpoint": "http://127.0.0.1:9/never-contacted"}}
    settings = {"s3.minio_webhook_targets": hooks}
    async with dashboard_cloud(tmp_path, settings, ALL_BUT_THE_STORE) as cloud:
        bucket = await (await cloud.signed_in()).submit("objects", do="create", name="photos")
        page = await (await bucket.follow("Settings")).press("Add notification", target=HOOK)
        page.says(f"Uploads are sent to {HOOK}")


def test_a_rule_does_not_promise_events_for_reads():
    events = [("Event", f"s3:Object{kind}:*") for kind in ("Created", "Removed", "Accessed")]
    rule = parse(document("QueueConfiguration", events), "QueueConfiguration")
    assert describe_notification(rule)["events"] == "Uploads and deletions"


async def test_notifications_are_added_and_removed(tmp_path, monkeypatch):
    tested, configured = [], []

    async def try_targets(_request, arns, _world, s3_settings):
        tested.extend(arns)
        configured.append(s3_settings.notification_targets)

    monkeypatch.setattr("storage.s3.subresources.notification.try_targets", try_targets)
    settings = {"s3.notification_targets": {HOOK: "http://127.0.0.1:9/never-contacted"}}
    async with dashboard_cloud(tmp_path, settings, ALL_BUT_THE_STORE) as cloud:
        bucket = await (await cloud.signed_in()).submit("objects", do="create", name="photos")
        page = (await bucket.follow("Settings")).says("No events are sent")
        (await page.press("Add notification", target="x", status=422)).says("Unable to validate")
        await page.press("Add notification", target=HOOK, events="Deletions")
        page = await page.press("Add notification", target=HOOK, prefix=MARKUP, suffix=" %41")
        check(page.says(f"Deletions are sent to {HOOK}", f"below {MARKUP}", "end in %41"))
        page = await page.press("Add notification", target=HOOK, events="Expirations")
        tested.clear()
        page = (await page.press("Remove notification 3")).says("Uploads are sent", MARKUP)
        assert not tested, "an unreachable target would prevent the removal"
        configured[0].clear()  # the operator removes the target
        page = (await page.press("Remove notification 1")).says("Uploads are sent", MARKUP)
        (await page.press("Remove notification 1")).says("No rules")


@pytest.mark.parametrize(
    ("header", "is_null"),
    [("x-symlink-target", False), ("x-symlink-target", True), ("x-object-manifest", False)],
)
async def test_a_restored_symlink_still_follows_its_target(small, monkeypatch, header, is_null):
    bucket = await (await small.signed_in()).submit("objects", do="create", name="photos")
    settings = await bucket.follow("Settings")
    if not is_null:
        await settings.press("Keep deleted objects")
    bucket = await bucket.upload({"target": b"old words"})
    about = Account.about

    async def add_link(account, *names, **options):
        monkeypatch.undo()
        await account.request("PUT", "photos", "link", headers={header: "photos/target"})
        return await about(account, *names, **options)

    monkeypatch.setattr(Account, "about", add_link)  # the console cannot create one
    await bucket.follow("target")
    if is_null:
        await settings.press("Keep deleted objects")
    page = await (await bucket.upload({"link": b"no link"})).follow("link")
    (await page.press("Restore version 1")).says("old words")
    await bucket.upload({"target": b"new words"})
    (await page.browser.get(page.url)).says("new words")
