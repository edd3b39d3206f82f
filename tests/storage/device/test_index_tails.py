"""Payloads take no page for their last bytes, and nobody who reads the index can tell."""

import json
from contextlib import closing
from random import Random

import pytest

from atoll.world import real_world
from storage.device.folder import DeviceFolder
from storage.device.lmdb_index import LmdbIndex
from storage.model.checksum import add_checksum

SIZES = (10, 4079, 4080, 4081, 4104, 5104, 5105, 8176, 8200, 65544)


@pytest.fixture
def index(tmp_path):
    with closing(LmdbIndex(tmp_path, map_size_bytes=1 << 30, writable=True, create=True)) as made:
        yield made


def test_a_payload_of_4_kib_takes_one_page(index):
    with index.batch() as batch:
        for number in range(1000):
            batch.put("inline", number.to_bytes(16), add_checksum(b"", bytes(4096)))
    assert index.measure()["pages"] < 1100


def test_values_of_all_sizes_replace_each_other(index):
    rng, model = Random(0), {}
    with index.batch() as batch:
        for _ in range(500):
            key = bytes([rng.randrange(6)])
            if rng.random() < 0.2:
                assert batch.delete("inline", key) == (model.pop(key, None) is not None)
            else:
                model[key] = rng.randbytes(rng.choice(SIZES))
                batch.put("inline", key, model[key])
            after = sorted(entry for entry in model.items() if entry[0] > key)
            before = sorted((entry for entry in model.items() if entry[0] < key), reverse=True)
            assert batch.get("inline", key) == model.get(key)
            assert list(batch.scan("inline", key + b"\0")) == after
            assert list(batch.scan_back("inline", key)) == before
            assert batch.seek("inline", key + b"\0") == next(iter(after), None)
            assert batch.seek_before("inline", key) == next(iter(before), None)
        for key in model:
            batch.delete("inline", key)
    assert index.measure()["inline"] == 0


def test_only_its_writer_gives_a_device_the_format_that_older_programs_refuse(tmp_path):
    world = real_world()
    folder = DeviceFolder(world.disk, tmp_path)
    folder.format(world, "cluster", 0, 1 << 24)
    folder.open_index(folder.read(), writable=True).close()
    path = tmp_path / "device.json"
    path.write_text(json.dumps(json.loads(path.read_text()) | {"format_version": 1}))
    for writable, version in ((False, 1), (True, 2)):
        folder.open_index(folder.read(), writable=writable).close()
        assert folder.read().format_version == version
