"""MD5 side by side equals hashlib's, however streams are cut and whoever gives up."""

import hashlib
from random import Random
from unittest.mock import Mock

import pytest
import trio

import native.md5
from atoll import cohort
from atoll.world import real_world
from native.dispatch import Level, supported_levels
from native.md5 import LANES, Md5, SeparateSha256, update_together
from storage.proxy.payloads import hashing
from storage.proxy.payloads.hashing import Hashes, HashLanes, hash_together
from tests.atoll.fairness.test_priority import start_in_order


@pytest.mark.parametrize("level", supported_levels())
def test_any_pieces_in_any_company(level, monkeypatch):
    monkeypatch.setattr(native.md5, "LEVEL", level)
    rng = Random(1)
    twins = {Md5(): hashlib.md5(usedforsecurity=False) for _ in range(12)}
    for _ in range(400):
        chosen = rng.sample(list(twins), rng.randint(0, LANES))
        pairs = [(one, rng.randbytes(rng.randrange(rng.choice((2, 70, 2000))))) for one in chosen]
        update_together(pairs)
        for one, piece in pairs:
            twins[one].update(piece)
            assert one.hexdigest() == twins[one].hexdigest()


@pytest.mark.parametrize("level", supported_levels())
def test_a_single_sha256_of_any_length_and_alignment(level, monkeypatch):
    monkeypatch.setattr(native.md5, "LEVEL", level)
    data = memoryview(Random(4).randbytes(4000))
    for size_bytes in range(0, 2000, 31):
        first, second = data[size_bytes % 64 :][:size_bytes], data[size_bytes : size_bytes + 1100]
        digest = SeparateSha256()
        for piece in (first, second):
            update_together([(digest, piece)])
        assert digest.digest() == hashlib.sha256(bytes(first) + second).digest()


@pytest.mark.parametrize("is_native", sorted({False, native.md5.CAN_SHA256}))
def test_sha256_in_the_same_pass(is_native, monkeypatch):
    monkeypatch.setattr("storage.proxy.payloads.hashing.CAN_SHA256", is_native)
    rng = Random(3)
    given = {Hashes(): b"" for _ in range(12)}
    sha256s = {one: one.add_sha256() for one in list(given)[:8]}
    for _ in range(200):
        chosen = rng.sample(list(given), rng.randint(1, LANES))
        pairs = [(one, rng.randbytes(rng.randrange(rng.choice((2, 70, 900))))) for one in chosen]
        hash_together(pairs)
        for one, piece in pairs:
            given[one] += piece
            assert one.md5.hexdigest() == hashlib.md5(given[one], usedforsecurity=False).hexdigest()
            if one in sha256s:
                assert sha256s[one].digest() == hashlib.sha256(given[one]).digest()


async def test_uploads_that_are_cancelled_spoil_no_others():
    lanes, rng = HashLanes(real_world().threads), Random(2)

    async def upload(patience_s):
        digest, piece = Hashes(), rng.randbytes(100_001)
        with trio.move_on_after(patience_s):
            for _ in range(10):
                await lanes.update(digest, piece)
            assert (
                digest.md5.hexdigest() == hashlib.md5(10 * piece, usedforsecurity=False).hexdigest()
            )

    async with trio.open_nursery() as nursery:
        for number in range(30):
            nursery.start_soon(upload, number / 2000 if number % 2 else 600)


@pytest.mark.parametrize("size_bytes", [20_000, 300_000])
async def test_a_cohort_and_two_threads_give_each_upload_its_hashes(size_bytes, monkeypatch):
    monkeypatch.setattr("storage.proxy.payloads.hashing.CAN_SHA256", False)
    lanes = HashLanes(real_world().threads)
    update = lanes.update_in_cohort if size_bytes < 65_536 else lanes.update

    async def upload(number):
        cohort.join(19)
        hashes, piece = Hashes(), Random(number).randbytes(size_bytes + 50 * number)
        sha256 = hashes.add_sha256()
        await update(hashes, memoryview(piece))
        assert sha256.digest() == hashlib.sha256(piece).digest()
        assert hashes.md5.hexdigest() == hashlib.md5(piece, usedforsecurity=False).hexdigest()

    async with trio.open_nursery() as nursery:
        for number in range(19):
            nursery.start_soon(upload, number)


async def test_quiet_accounts_get_all_lanes_but_one(autojump_clock, monkeypatch):
    async def record(pairs):
        turns.append(b"".join(piece for _, piece in pairs).decode())
        await trio.sleep(1)

    lanes, turns = HashLanes(real_world().threads), []
    monkeypatch.setattr("storage.proxy.payloads.hashing.LEVEL", None)  # any level with vectors
    monkeypatch.setattr(lanes, "_hash", record)
    async with trio.open_nursery() as nursery:
        names = "abcdefghijABCDEFGH"
        await start_in_order(nursery, names, lambda name: lanes.update(Hashes(), name.encode()))
    assert turns == ["a", "ABCDEFGb", "Hcdefghi", "j"]


async def test_a_failed_cohort_fails_all_of_its_uploads(monkeypatch):
    lanes = HashLanes(real_world().threads)
    monkeypatch.setattr(hashing, "_update_others", Mock(side_effect=MemoryError))

    async def upload():
        cohort.join(4)
        with pytest.raises(RuntimeError, match="could not be hashed"):
            await lanes.update_in_cohort(Hashes(), memoryview(b"piece"))

    async with trio.open_nursery() as nursery:
        for _ in range(4):
            nursery.start_soon(upload)


async def test_a_failed_turn_fails_all_of_its_uploads(monkeypatch):
    lanes, failures = HashLanes(real_world().threads), []
    monkeypatch.setattr(hashing, "LEVEL", Level.AVX2)
    monkeypatch.setattr(hashing, "_update_others", Mock(side_effect=[None, MemoryError, None]))

    async def upload():
        try:
            await lanes.update(Hashes(), memoryview(b"piece"))
        except RuntimeError as error:
            failures.append(error)

    async with trio.open_nursery() as nursery:
        for _ in range(4):  # the first has a turn of its own
            nursery.start_soon(upload)
    assert len(failures) == 3
