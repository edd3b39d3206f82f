"""The checker of the conformance tests must catch each kind of wrong block."""

import pytest

from tests.conformance.blocks import BLOCK_BYTES, Blocks, split

pytestmark = pytest.mark.process

OLD, NEW = Blocks(seed=1, size_bytes=4 << 20), Blocks(seed=2, size_bytes=4 << 20)


def test_concurrent_writes_give_the_expected_image(tmp_path):
    OLD.write(tmp_path / "disk")
    OLD.check(tmp_path / "disk")
    NEW.write(tmp_path / "disk", "--direct=0")
    NEW.check(tmp_path / "disk", OLD)


def test_a_lost_partial_overwrite_is_named(tmp_path):
    patched = Blocks(seed=3, size_bytes=OLD.size_bytes, base=OLD)
    OLD.write(tmp_path / "disk")
    with pytest.raises(AssertionError, match=r"(?s)^[123]\d\d of 1024 blocks.*stale block"):
        patched.check(tmp_path / "disk")
    patched.write(tmp_path / "disk")
    patched.check(tmp_path / "disk")


def test_two_seeds_share_no_block():
    assert not set(split(OLD.data)) & set(split(NEW.data))


def test_swapped_stale_zeroed_and_damaged_blocks_are_named():
    blocks = list(split(NEW.data))
    blocks[3], blocks[700] = blocks[700], blocks[3]
    blocks[5] = list(split(OLD.data))[5]
    blocks[8] = bytes(BLOCK_BYTES)
    blocks[1023] = blocks[1023][:-1] + bytes([blocks[1023][-1] ^ 1])
    with pytest.raises(AssertionError) as failure:
        NEW.check(b"".join(blocks), OLD)
    assert str(failure.value).splitlines() == [
        "5 of 1024 blocks are wrong:",
        "block 3 holds block 700",
        "block 5 holds stale block 5 of seed 1",
        "block 8 holds zeros",
        "block 700 holds block 3",
        "block 1023 holds unknown data",
    ]


def test_a_short_image_is_refused():
    with pytest.raises(AssertionError, match="read 4190208 of 4194304 bytes"):
        NEW.check(NEW.data[:-BLOCK_BYTES])
