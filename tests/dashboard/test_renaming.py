"""Renaming an object replaces nothing and loses nothing; a folder downloads as a zip archive."""

import json
import tracemalloc
from base64 import b64encode
from hashlib import md5
from io import BytesIO
from itertools import product
from types import SimpleNamespace
from urllib.parse import urlencode
from zipfile import ZipFile

import pytest

from dashboard.pages.objects.archives import paths_of
from dashboard.store import renaming
from dashboard.store.s3 import Bucket
from dashboard.store.swift import Account

EXPIRY = {"x-delete-at": "4000000000"}


async def photos(cloud, bucket="photos"):
    """Return a browser, and clients for a new bucket."""
    store = cloud.identity.apps["dashboard"].state.store
    session = SimpleNamespace(
        token=cloud.demo.token, project_id="demo", credentials=None, is_limited=False
    )
    account = Account(store, session)
    await account.request("PUT", bucket)
    return await cloud.signed_in(), account, Bucket(store, session, bucket)


async def rename(browser, name, new_name, status=200, bucket="photos"):
    page = await browser.get(f"objects/{bucket}/object?{urlencode({'name': name})}")
    return await page.press("Rename object", name=new_name, status=status)


async def contents(account, bucket="photos"):
    names = [one["name"] for one in await account.entries(bucket)]
    return {one: (await account.request("GET", bucket, one)).body for one in names}


@pytest.mark.parametrize("is_versioned", [False, True])
async def test_a_renamed_object_keeps_its_attributes(small, is_versioned):
    browser, account, bucket = await photos(small)
    if is_versioned:
        await account.request("POST", "photos", headers={"x-versions-enabled": "true"})
    shown = {
        "cache-control": "max-age=5",
        "content-type": "text/x-tide",
        "x-amz-meta-place": "harbour",
        "x-amz-server-side-encryption": "AES256",
        "x-amz-storage-class": "STANDARD_IA",
        "x-amz-website-redirect-location": "/elsewhere",
    }
    hidden = {"x-amz-acl": "public-read", "x-amz-tagging": "team=pier"}
    await bucket.request("PUT", "a+b ü", b"high", shown | hidden)
    (await rename(browser, "a+b ü", "2026/c d?")).says("Object renamed", "team: pier")
    assert await contents(account) == {"2026/c d?": b"high"}
    assert shown.items() <= (await bucket.request("HEAD", "2026/c d?")).headers.items()
    assert b"AllUsers" in (await bucket.request("GET", "2026/c d?", acl="")).body


async def test_what_only_swift_knows_is_kept_too(small):
    browser, account, bucket = await photos(small)
    await account.write("photos", "part", b"low", "text/plain")
    await account.write("photos", "expiring", b"high", "text/plain", **EXPIRY)
    await bucket.set_tags("expiring", {"team": "pier"})
    await account.write("photos", "link", b"", "", **{"x-symlink-target": "photos/part"})
    await account.write("photos", "dynamic", b"", "", **{"x-object-manifest": "photos/part"})
    manifest = json.dumps([{"path": "photos/part"}]).encode()
    await account.request(
        "PUT", "photos", "static", query={"multipart-manifest": "put"}, body=manifest
    )
    for name in ("expiring", "link", "dynamic", "static"):
        await rename(browser, name, f"new-{name}")
    references = dict.fromkeys(("new-link", "new-dynamic", "new-static", "part"), b"low")
    assert await contents(account) == {"new-expiring": b"high", **references}
    assert EXPIRY.items() <= (await account.about("photos", "new-expiring")).items()
    assert await bucket.tags("new-expiring") == {"team": "pier"}
    assert "x-static-large-object" in await account.about("photos", "new-static")


async def test_a_multipart_object_under_kms_is_renamed(small):
    browser, account, bucket = await photos(small)
    upload = await bucket.begin("big", {"x-amz-server-side-encryption": "aws:kms"})
    part = await bucket.request("PUT", "big", b"high", uploadId=upload, partNumber="1")
    await bucket.complete("big", upload, [part.headers["x-amz-checksum-crc32"]])
    await rename(browser, "big", "large")
    assert await contents(account) == {"large": b"high"}


@pytest.mark.parametrize("name", ["photos", "Not for S3"])
async def test_no_object_is_replaced(small, name):
    browser, account, _ = await photos(small, name)
    for key in ("a", "b"):
        await account.write(name, key, key.encode(), "text/plain")
    (await rename(browser, "a", "b", 422, name)).says("b exists already")
    for bad in ("a", " ", "folder/"):
        (await rename(browser, "a", bad, 422, name)).says("Enter a new name")
    await rename(browser, "a", "c", bucket=name)
    assert await contents(account, name) == {"b": b"b", "c": b"a"}


async def test_a_rename_that_would_lose_an_attribute_is_undone(small):
    browser, account, bucket = await photos(small)
    await bucket.request("PUT", "a", b"high", {"x-amz-website-redirect-location": "/elsewhere"})
    await account.request("POST", "photos", "a", headers=EXPIRY)
    (await rename(browser, "a", "b", 422)).says("would lose its x-amz-website-redirect-location")
    assert await contents(account) == {"a": b"high"}


def after_the_copy(monkeypatch, write):
    """Let another client write as soon as a rename has made its copy."""
    copy = renaming._copy

    async def copy_and_write(*arguments):
        result = await copy(*arguments)
        await write()
        return result

    monkeypatch.setattr(renaming, "_copy", copy_and_write)


async def test_an_object_that_changes_during_a_rename_is_kept(small, monkeypatch):
    browser, account, _ = await photos(small)
    await account.write("photos", "a", b"old", "text/plain")
    after_the_copy(monkeypatch, lambda: account.write("photos", "a", b"new", "text/plain"))
    (await rename(browser, "a", "b", 422)).says("the original was not deleted")
    assert await contents(account) == {"a": b"new", "b": b"old"}


async def test_tags_that_are_set_during_a_rename_are_kept(small, monkeypatch):
    browser, account, bucket = await photos(small)
    await account.write("photos", "a", b"old", "text/plain")
    after_the_copy(monkeypatch, lambda: bucket.set_tags("a", {"team": "pier"}))
    (await rename(browser, "a", "b", 422)).says("the original was not deleted")
    assert await bucket.tags("a") == {"team": "pier"}


@pytest.mark.parametrize("kind", ["text/plain", "image/png"])
async def test_an_object_that_replaces_the_copy_is_left_alone(small, monkeypatch, kind):
    browser, account, bucket = await photos(small)
    await account.write("photos", "a", b"old", "text/plain")
    await bucket.set_tags("a", {"team": "pier"})
    after_the_copy(monkeypatch, lambda: account.write("photos", "b", b"new", kind))
    page = await rename(browser, "a", "b", 422)
    assert await contents(account) == {"a": b"old", "b": b"new"}
    assert await bucket.tags("b") == {}
    page.says("was not renamed")


@pytest.mark.parametrize("replaced", ["a", "b"])
async def test_a_link_that_is_replaced_during_a_rename_is_kept(small, monkeypatch, replaced):
    browser, account, _ = await photos(small)

    async def link(name, target):
        await account.write("photos", target, target.encode(), "text/plain")
        await account.write("photos", name, b"", "", **{"x-symlink-target": f"photos/{target}"})

    await link("a", "old")
    after_the_copy(monkeypatch, lambda: link(replaced, "new"))
    await rename(browser, "a", "b", 422)
    expected = {"a": b"old", "b": b"old", "old": b"old", "new": b"new", replaced: b"new"}
    assert await contents(account) == expected


async def test_a_folder_downloads_as_a_zip(small, monkeypatch):
    monkeypatch.setattr("dashboard.store.swift.PIECE_BYTES", 4)
    monkeypatch.setattr("dashboard.store.swift.LISTED_MAX", 2)
    browser, account, _ = await photos(small)
    stored = {
        "2026/": b"",
        "2026/ü.txt": b"high tide",
        "2026/empty/": b"",
        "2026/a/b": b"",
        "x": b"x",
    }
    for name, data in stored.items():
        await account.write("photos", name, data, "text/plain")
    for name, target in (("link", "x"), ("broken", "nothing")):
        await account.write(
            "photos", f"2026/{name}", b"", "", **{"x-symlink-target": f"photos/{target}"}
        )
    page = await browser.get("objects/photos?folder=2026/")
    (link,) = page.tree.xpath("//a[contains(., 'Download zip')]/@href")
    answer = await browser.send("GET", link.removeprefix("../"))
    assert answer.headers["content-disposition"] == "attachment; filename*=UTF-8''2026.zip"
    with ZipFile(BytesIO(answer.body)) as archive:
        assert {name: archive.read(name) for name in archive.namelist()} == {
            "2026/a/b": b"",
            "2026/empty/": b"",
            "2026/link": b"x",
            "2026/ü.txt": b"high tide",
            "MISSING.txt": b"'2026/broken' could not be read: HTTP status 404\n",
        }
    assert (await browser.get("objects/photos/zip?folder=none/")).status == 404
    monkeypatch.setattr("dashboard.pages.objects.archives.OBJECTS_MAX", 6)
    (await browser.get("objects/photos/zip")).says("can have 6 objects")


async def test_an_object_under_a_customers_key_does_not_break_a_zip(small):
    browser, account, bucket = await photos(small)
    key, prefix = bytes(32), "x-amz-server-side-encryption-customer-"
    headers = {
        f"{prefix}algorithm": "AES256",
        f"{prefix}key": b64encode(key).decode(),
        f"{prefix}key-md5": b64encode(md5(key, usedforsecurity=False).digest()).decode(),
    }
    await bucket.request("PUT", "a", b"secret", headers)
    await account.write("photos", "b", b"open", "text/plain")
    with ZipFile(BytesIO((await browser.send("GET", "objects/photos/zip")).body)) as archive:
        assert archive.namelist() == ["photos/b", "MISSING.txt"]


def test_paths_in_an_archive_stay_in_its_folder_and_apart():
    names = ["../../x", "/y", "C:\\z", "a", "a/b", "a~1", "./.hidden", ".. /w"]
    assert list(paths_of("..", names)) == [
        f"%2E./{one}"
        for one in (
            *("%2E./%2E./x", "%2F/y", "C%3A%5Cz", "a~1", "a/b", "a~1~1"),
            *("%2E/.hidden", "%2E. /w"),
        )
    ]


def test_the_paths_of_deep_or_clashing_names_stay_small():
    deep = [f"{number}{'/a' * 500}" for number in range(20)]
    tracemalloc.start()
    try:
        assert len(set(paths_of("root", deep))) == len(deep)
        assert tracemalloc.get_traced_memory()[1] < 20 * sum(map(len, deep))
    finally:
        tracemalloc.stop()
    alike = ["".join(parts) for parts in product((":", "%3A"), repeat=8)]
    paths = set(paths_of("root", alike))
    assert len(paths) == len(alike)
    assert max(map(len, paths)) < 40
