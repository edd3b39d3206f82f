"""MinIO's lifecycle rule that keeps the newest versions, whatever their age."""

import pytest

from atoll.features import FixedFeatures
from storage.model.features import VERSION_LIMITS
from storage.s3.settings import S3Settings
from tests.storage.s3.bucket_steps import BUCKET
from tests.storage.s3.lifecycle.lifecycle_steps import pass_days, rule, set_rules, worker_of
from tests.storage.s3.s3_harness import ApiError, s3_api

KEEP_TWO = {"NoncurrentVersionExpiration": {"NewerNoncurrentVersions": 2}}
KEEP_A_WEEK = {"NoncurrentVersionExpiration": {"NoncurrentDays": 7}}


@pytest.fixture
def is_on():
    return True


@pytest.fixture
async def root(is_on):
    async with s3_api(S3Settings(minio_compatibility=is_on)) as s3:
        root = s3.clients["test:tester"]
        await root.call("CreateBucket", Bucket=BUCKET)
        await set_versioning(root, "Enabled")
        yield root


async def write(root, key, steps):
    """Upload for each "w" and delete for each "d"; return the ids of the versions, oldest first."""
    operations = ({"w": "PutObject", "d": "DeleteObject"}[step] for step in steps)
    return [(await root.call(one, Bucket=BUCKET, Key=key))["VersionId"] for one in operations]


async def set_versioning(root, status):
    configuration = {"Status": status}
    await root.call("PutBucketVersioning", Bucket=BUCKET, VersioningConfiguration=configuration)


async def write_null(root):
    await set_versioning(root, "Suspended")
    await root.call("PutObject", Bucket=BUCKET, Key="a")


async def run_with(root, after_first_page):
    """Run the worker, with a call after its first listing; return how many versions it removed."""
    store = root._s3.memory.store
    with pytest.MonkeyPatch.context() as patch:

        async def list_then_call(*arguments):
            patch.undo()
            page = await store.list_versions(*arguments)
            await after_first_page(page)
            return page

        patch.setattr(store, "list_versions", list_then_call)
        return (await worker_of(root._s3).run_once()).removed


async def versions(root):
    listing = await root.call("ListObjectVersions", Bucket=BUCKET)
    return {one["VersionId"] for one in listing["Versions"] + listing.get("DeleteMarkers", [])}


async def test_only_the_current_and_the_newest_versions_stay(root, monkeypatch):
    monkeypatch.setattr("storage.s3.lifecycle.versions.PAGE", 2)
    kept = await write(root, "other", "wwww")
    for steps in ("w", "wd", "www", "wwww", "wwdwwd"):
        kept += (await write(root, f"logs/{steps}", steps))[-3:]
    await set_rules(root, rule(Filter={"Prefix": "logs/"}, **KEEP_TWO))
    for removed in (4, 0):
        assert (await worker_of(root._s3).run_once()).removed == removed
        assert await versions(root) == set(kept)
        pass_days(root._s3, 1000)


@pytest.mark.parametrize(
    ("action", "steps", "deleted"),
    [(KEEP_TWO, "wwww", -1), (KEEP_TWO, "wwww", -3), (KEEP_A_WEEK, "wd", -1)],
)
async def test_a_version_stays_if_a_newer_one_is_deleted_after_the_listing(
    root, action, steps, deleted
):
    written = await write(root, "a", steps)
    await set_rules(root, rule(**action))
    pass_days(root._s3, 9)

    async def delete(_page):
        await root.call("DeleteObject", Bucket=BUCKET, Key="a", VersionId=written.pop(deleted))

    assert await run_with(root, delete) == 0
    assert await versions(root) == set(written)


async def test_a_version_stays_if_it_becomes_current_just_before_its_removal(root, monkeypatch):
    (version, marker), store = await write(root, "a", "wd"), root._s3.memory.store
    await set_rules(root, rule(**KEEP_A_WEEK))
    pass_days(root._s3, 9)

    async def restore_then_delete(*arguments):
        monkeypatch.undo()
        await root.call("DeleteObject", Bucket=BUCKET, Key="a", VersionId=marker)
        return await store.delete_version(*arguments)

    monkeypatch.setattr(store, "delete_version", restore_then_delete)
    assert (await worker_of(root._s3).run_once()).kept == 1
    assert await versions(root) == {version}


@pytest.mark.parametrize("action", [KEEP_TWO, KEEP_A_WEEK])
async def test_no_version_counts_twice_if_a_page_ends_at_an_overwritten_null_version(
    root, monkeypatch, action
):
    monkeypatch.setattr("storage.s3.lifecycle.versions.PAGE", 4)
    await write(root, "0", "w")
    await write_null(root)
    pass_days(root._s3, 9)
    await set_versioning(root, "Enabled")
    newer = await write(root, "a", "ww")
    await set_versioning(root, "Suspended")
    await set_rules(root, rule(**action))
    assert await run_with(root, lambda _: root.call("PutObject", Bucket=BUCKET, Key="a")) == 0
    assert await versions(root) > set(newer)


async def test_an_outdated_row_of_the_null_version_does_not_count(root):
    written = await write(root, "a", "ww")
    await write_null(root)
    await set_rules(root, rule(**KEEP_TWO))

    async def add_row(page):
        page.insert(2, page[0]._replace(is_latest=False, row=page[1].row))

    assert await run_with(root, add_row) == 0
    assert await versions(root) == {*written, "null"}


async def test_a_rule_without_a_filter_applies_to_all_objects(root):
    written = await write(root, "a", "wwww")
    await set_rules(root, {"Status": "Enabled", **KEEP_TWO})
    await worker_of(root._s3).run_once()
    assert await versions(root) == set(written[1:])


@pytest.mark.parametrize("action", [{}, {"NewerNoncurrentVersions": 0}])
async def test_a_rule_needs_an_age_or_a_number(root, action):
    with pytest.raises(ApiError, match="400"):
        await set_rules(root, rule(NoncurrentVersionExpiration=action))


@pytest.mark.parametrize(("is_on", "code"), [(True, "ServiceUnavailable"), (False, "MalformedXML")])
async def test_the_rule_needs_the_setting_and_upgraded_nodes(root, code):
    root._s3.memory.store.features = FixedFeatures([VERSION_LIMITS])
    with pytest.raises(ApiError, match=code):
        await set_rules(root, rule(**KEEP_TWO))
