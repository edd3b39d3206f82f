"""Salvage finds packed payloads again, whatever the index has lost."""

import json
import shutil
from contextlib import closing

import msgpack
import pytest
from click.testing import CliRunner

from storage.administration.salvage_cli import device_group
from storage.device.ledger import damages
from storage.device.pack_appender import PackAppender
from storage.device.pack_index import NAMES, PREFIXES, TABLE
from storage.device.payload import build_image
from storage.model.fragments import FRAGMENT_VERSION, Fragment
from storage.model.mutation import TrashObject
from storage.model.trash import ORDER, TOTALS, read_totals
from storage.model.versions import newest
from storage.salvage import packs
from storage.writer.writer import Writer
from tests.storage.salvage.test_salvage import BODIES, empty_device
from tests.storage.storage_samples import Samples
from tests.storage.stored_payloads import packed


def opened(device):
    return closing(device.open_index(device.read(), writable=True))


@pytest.fixture
def device(tmp_path):
    """A device with `BODIES` in two packs."""
    device, samples = empty_device(tmp_path), Samples()
    appender = PackAppender(device.payloads, size_bytes_max=4000, indexed_bytes_max=0)
    appender.is_active = True
    with opened(device) as index, closing(appender):
        writer = Writer(
            index, device.payloads, reclaim_age_s=60, reserve_bytes=0, appender=appender
        )
        writer.apply([[samples.account()], [samples.container()]])
        writer.apply([samples.put(name, body) for name, body in BODIES.items()])
    assert len(device.payloads.list_packs()) == 2
    return device


def run(device, *options):
    data = str(device.root.parents[1])
    return CliRunner().invoke(device_group, ["salvage", "0", "--data", data, *options])


def rot(device, table, prefixes):
    with opened(device) as index, index.batch() as batch:
        for key in [key for key, _ in batch.scan(table, b"") if key.startswith(prefixes)]:
            batch.put(table, key, bytes(40))


def served(device):
    with opened(device) as index:
        return sorted(device.payloads.read_packed(*entry) for entry in packed(index).items())


def extracted(device):
    folder = device.root / "salvage/1"
    lines = map(json.loads, (folder / "payloads.jsonl").read_text().splitlines())
    return {
        line["name"]: (folder / "payloads" / line["file"]).read_bytes()[: line["size_bytes"]]
        for line in lines
    }


@pytest.mark.parametrize("prefixes", [NAMES, b"pe", b"ps", PREFIXES])
def test_lost_places_cost_no_object(device, prefixes):
    rot(device, TABLE, prefixes)
    result = run(device)
    assert (result.exit_code, "lost  " in result.output) == (3, False), result.exception
    assert served(device) == list(BODIES.values())
    assert extracted(device) == {}
    assert run(device).exit_code == 0


def test_the_trash_keeps_its_payloads_and_still_expires(device):
    name_hash, limits = Samples.name_hash("name-2"), {"reclaim_age_s": 60, "reserve_bytes": 0}
    with opened(device) as index:
        with index.snapshot() as view:
            record = newest(view, bytes(2) + name_hash)
        writer = Writer(index, device.payloads, **limits)
        writer.trash.is_enabled = True
        writer.apply([[TrashObject(0, name_hash, record.write_id, record.changed)]])
    rot(device, TABLE, (NAMES, ORDER, TOTALS))
    assert run(device).exit_code == 3
    assert (served(device), extracted(device)) == (list(BODIES.values()), {})
    with opened(device) as index:
        with index.snapshot() as view:
            assert read_totals(view).size_bytes == record.size_bytes
        assert Writer(index, device.payloads, **limits).expiry.step()
    assert BODIES["name-2"] not in served(device)


def test_the_payload_of_a_lost_record_is_extracted(device):
    rot(device, "objects", bytes(2) + Samples.name_hash("name-2"))
    assert "lost    AUTH_a/c/name-2" in run(device).output
    assert extracted(device) == {"name-2": BODIES["name-2"]}
    assert len(served(device)) == len(BODIES) - 1


def test_the_objects_of_a_lost_pack_are_named_and_queued_for_repair(device):
    device.payloads.pack_path(device.payloads.list_packs()[0]).unlink()
    device.fail("for the test")
    assert run(device).output.count("lost    AUTH_a/c/") == len(served(device)) == 3
    with opened(device) as index, index.snapshot() as view:
        assert len(damages(view, b"", 10)) == 3


def test_a_fragment_that_only_its_pack_knows_is_indexed(device):
    image, checksum = build_image(b"piece", {})
    fragment = Fragment(FRAGMENT_VERSION, 0, Samples.name_hash("o"), bytes(12), 0, 2, 1, 64, 10)
    fragment = fragment._replace(checksum=checksum)
    with closing(PackAppender(device.payloads, b"salt")) as appender:
        appender.append(fragment.file_name, image, 5, checksum, msgpack.packb(fragment))
        appender.sync()
    device.fail("for the test")
    assert run(device).exit_code == 3
    assert b"piece" in served(device)


@pytest.mark.parametrize("place", ["device", "ssd"])
def test_without_an_index_the_payloads_are_extracted_from_the_packs(device, place, monkeypatch):
    assert "the index exists" in str(run(device, "--lost-index").exception)
    shutil.rmtree(device.root / "index")
    if place == "ssd":
        device.set_index_id("ab" * 16)
    first = device.payloads.pack_path(device.payloads.list_packs()[0])
    first.write_bytes(bytes(20) + first.read_bytes()[20:])
    assert "index" in str(run(device).exception)
    assert first.exists()
    with monkeypatch.context() as interrupted:
        interrupted.delattr(packs, "_keep_remains")
        assert run(device, "--lost-index").exit_code == 1
    result = run(device, "--lost-index")
    assert result.exit_code == 3, result.exception
    assert extracted(device) == {name: BODIES[name] for name in list(BODIES)[1:]}
    assert BODIES["name-0"] in (device.root / f"salvage/1/payloads/{first.name}.pack").read_bytes()
    assert (device.failure(), device.payloads.list_packs()) == (None, [])


@pytest.mark.parametrize("is_last", [False, True])
def test_an_unused_early_write_leaves_no_remains(device, is_last):
    image, checksum = build_image(b"stored", {"name": "extra"})
    with closing(PackAppender(device.payloads, b"salt")) as appender:
        appender.append(b"first name 1", image, 6, checksum)
        appender.sync()
        appender.write_early(b"never stored", b"early" * 100)
        if not is_last:
            appender.append(b"later name 2", image, 6, checksum)
    shutil.rmtree(device.root / "index")
    assert run(device, "--lost-index").exit_code == 3
    assert extracted(device) == BODIES | {"extra": b"stored"}
    assert not list(device.root.glob("salvage/1/payloads/*.pack"))
