"""A payload that is written ahead of its record changes nothing but the time that a PUT takes."""

import random
from contextlib import suppress

import pytest

from atoll.world import DiskError
from storage.device.pack_format import scan
from storage.device.pack_index import read_totals
from storage.model.mutation import WriteEarly
from storage.writer.compaction import QUIET_LEVEL
from storage.writer.early_writes import SLOW_MS, EarlyWriter, LastHint
from tests.storage.device.test_packs import (
    ROOT,
    SIZE,
    CrashError,
    Device,
    body,
    delete,
    fragment,
    put,
    stamp,
)


def hint(n):
    return WriteEarly(stamp(n), body(n))


def test_the_pack_is_the_same_as_without_hints():
    plain, hinted = Device(), Device()
    for n in range(3):
        assert plain.accepts(put(n))
        assert all(map(hinted.accepts, (hint(n), put(n))))
    assert (hinted.writer.appender.early_hits, hinted.writer.commits) == (2, 3)
    hinted.cut_power()
    for path, file in plain.disk.files.items():
        assert hinted.disk.files[path].written == file.written


@pytest.mark.parametrize("error", [CrashError(), DiskError("write", ROOT, "I/O error")])
def test_no_order_of_hints_entries_and_failures_damages_an_acknowledged_payload(error):
    hits = 0
    for seed in range(150):
        rng, device, acknowledged = random.Random(seed), Device(), []
        device.fail_at(rng.randrange(80), error)
        with suppress(CrashError):
            for n in range(8):
                wrong = WriteEarly(stamp(n), rng.randbytes(rng.choice((SIZE, 3 * SIZE))))
                device.accepts(rng.choice((hint(n), hint(n), hint(n + 1), wrong)))
                if rng.random() < 0.2 and device.accepts(fragment(100 + n)):
                    acknowledged.append((100 + n, fragment(n).fragment.file_name[len(stamp(n)) :]))
                if rng.random() < 0.2:
                    with suppress(DiskError):
                        device.writer.compaction.step(QUIET_LEVEL)
                if device.accepts(put(n)):
                    acknowledged.append((n, b""))
        hits += device.writer.appender.early_hits
        device.cut_power(seed)
        device.settle()
        assert all(device.has(*one) for one in acknowledged), seed
    assert hits > 50


@pytest.mark.parametrize("reason", ["unused", "slow"])
def test_hints_are_ignored_while_they_do_not_pay(reason):
    device = Device()
    device.writer.appender.size_bytes_max = 2**20
    assert device.accepts(put(0))
    sync_ms = SLOW_MS + 1 if reason == "slow" else 0
    early = EarlyWriter(device.writer.appender, lambda: device.operations.count("sync") * sync_ms)
    device.operations.clear()
    for n in range(1, 64):
        early.write(hint(n if reason == "slow" else 0))
        assert device.accepts(put(n))
    assert device.operations.count("sync") <= 63 + 7
    sync_ms = 0
    for n in range(64, 200):
        early.write(hint(n))
        assert device.accepts(put(n))
    assert device.writer.appender.early_hits > 64


def test_a_payload_crosses_its_connection_once():
    client, server = LastHint(), LastHint()
    wrong = WriteEarly(stamp(3), body(4))
    groups = [[hint(1)], [put(2)], [], [put(1), delete(9)], [put(1)], [wrong], [put(3)]]
    sent = [client.shorten(group) for group in groups]
    assert [at for at, group in enumerate(groups) if sent[at] != group] == [3]
    assert sent[3][0].payload == put(1).payload[SIZE:]
    assert [server.restore(group) for group in sent] == groups
    with pytest.raises(ValueError, match="was not sent"):
        server.restore(sent[3])


def test_compaction_frees_a_payload_whose_record_never_came():
    device = Device()
    assert all(map(device.accepts, (put(0), hint(1))))
    device.settle()
    assert device.has(0)
    assert sum(len(file.written) for file in device.disk.files.values()) < 2 * SIZE


def test_an_unused_payload_is_ordinary_garbage():
    device = Device()
    assert all(map(device.accepts, (put(0), hint(1), put(2))))
    pack = device.writer.appender.pack
    names = [one.name for one in scan(device.disk.open(device.payloads.pack_path(pack)), pack)]
    assert names == [stamp(0), bytes(len(stamp(1))), stamp(2)]
    assert device.look(read_totals).garbage_bytes > SIZE
    device.settle()
    device.check_accounts(2)
