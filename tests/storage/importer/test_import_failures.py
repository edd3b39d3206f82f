"""An internal error in one object or bucket does not stop an import."""

import pytest

from storage.importer.catalog import ImportState
from storage.importer.copier import Copier
from storage.importer.s3_source import S3Source
from storage.model.errors import OutcomeUnknownError, PreconditionFailedError
from storage.proxy.objects import grafts
from tests.storage.duties.test_failing_items import broken, failed_items


async def check_import(both, item, failure):
    assert await failed_items(both.target.memory, both.copy) == item
    job = await both.operations.existing("old")
    assert (job.state, job.progress.tally.copied) == (ImportState.INCOMPLETE, 1)
    assert [(entry.bucket, entry.name) for entry in await both.failures()] == [failure]


async def test_a_failing_object_is_skipped_and_named(both, autojump_clock, monkeypatch):
    copy = Copier.copy

    def copy_unless_bad(self, source, record, *rest):
        return broken() if record.name == "bad" else copy(self, source, record, *rest)

    await both.create()
    for name in ("bad", "good"):
        await both.old.put(name)
    await both.start()
    monkeypatch.setattr(Copier, "copy", copy_unless_bad)
    await check_import(both, "object AUTH_test/photos/bad", ("photos", "bad"))
    assert await both.new.keys() == ["bad", "good"]


async def test_a_failing_bucket_is_skipped_and_named(both, autojump_clock, monkeypatch):
    page = S3Source.page

    def list_unless_bad(self, bucket, *rest):
        return broken() if bucket == "bad" else page(self, bucket, *rest)

    await both.old.client.call("CreateBucket", Bucket="bad")
    await both.create()
    await both.old.put("good")
    await both.start()
    monkeypatch.setattr(S3Source, "page", list_unless_bad)
    await check_import(both, "bucket bad", ("bad", ""))


@pytest.mark.parametrize("error", [OutcomeUnknownError, PreconditionFailedError])
async def test_a_version_that_was_stored_without_its_rows_is_listed(
    both, autojump_clock, monkeypatch, error
):
    copy = Copier.copy

    async def copy_and_fail(*arguments):
        await copy(*arguments)
        raise error("the record is stored, but its rows are not")

    await both.create(versioned=True)
    await both.old.put("a")
    await both.old.call("DeleteObject", "a")
    await both.old.put("a")
    await both.start()
    monkeypatch.setattr(Copier, "copy", copy_and_fail)
    monkeypatch.setattr(grafts, "_rows", lambda *_: [])
    assert (await both.copy()).state is ImportState.COMPLETE
    assert await both.new.versions() == await both.source_versions()
