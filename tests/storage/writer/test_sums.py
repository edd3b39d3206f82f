"""Sums of an index that an older program made are counted again, and stay right afterwards."""

from __future__ import annotations

from storage.model.checksum import pack
from storage.model.mutation import MarkDamaged, PutObject
from storage.model.object import DAMAGES
from storage.model.sums import TABLE, Sum, encode_sum, read_sum, ring_key
from storage.writer.recount import count_sums, upgrade_sums
from tests.storage.storage_samples import Samples, spoil
from tests.storage.writer.test_writer import Bench


def test_old_sums_are_counted_again() -> None:
    bench = Bench()
    bench.accept(*(bench.samples.put(name, b"1") for name in "abc"))
    put, row = bench.samples.put("d", b"2")
    assert isinstance(put, PutObject)
    bench.accept([put, row])
    spoil(bench.index, bench.payloads, put.record.write_id)
    bench.accept([MarkDamaged(0, put.name_hash, put.record.write_id)])
    assert not upgrade_sums(bench.index)
    with bench.index.batch() as batch:
        for key, total in count_sums(batch).items():
            batch.put(TABLE, key, pack(key, total.digest.to_bytes(16)))  # its older form
        for key in [bytes(key) for key, _ in batch.scan("ledger", DAMAGES)]:
            batch.delete("ledger", key)
        batch.put("ledger", b"range", pack(b"range", {"at_s": 5}))
    assert upgrade_sums(bench.index)
    bench.check()
    bench.accept(bench.samples.put("e", b"3"))
    bench.check()
    with bench.index.snapshot() as snapshot:
        assert read_sum(snapshot, ring_key(0) + b"root").entries == 5


def test_a_sum_is_stored_with_its_sign() -> None:
    bench = Bench()
    total = Sum((1 << 128) - 1, -3)
    with bench.index.batch() as batch:
        batch.put(TABLE, Samples.name_hash("k"), encode_sum(Samples.name_hash("k"), total))
        assert read_sum(batch, Samples.name_hash("k")) == total
