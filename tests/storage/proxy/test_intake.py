"""However a body arrives, it is passed on in pieces that a disk takes without a copy."""

import hashlib
from random import Random

import pytest

from atoll.buffers import ALIGNMENT_BYTES, address_of
from atoll.world.simulated import simulated_world
from storage.model.blocks import BLOCK_SIZE_BYTES
from storage.proxy.payloads.upload import Intakes
from storage.proxy.settings import EngineSettings

MEMORY_BYTES = 6 * BLOCK_SIZE_BYTES


class ChoppedBody:
    def __init__(self, data, rng):
        self._rest, self._rng = data, rng

    async def receive(self):
        size = self._rng.choice((1, 1000, BLOCK_SIZE_BYTES, 300_001))
        chunk, self._rest = self._rest[:size], self._rest[size:]
        return chunk


class RecordingSpread:
    def __init__(self):
        self.pieces = []

    async def write(self, piece):
        self.pieces.append(piece)

    def end(self):
        pass


@pytest.mark.parametrize("is_declared", [True, False])
@pytest.mark.parametrize("size", [BLOCK_SIZE_BYTES + 1, 8 * BLOCK_SIZE_BYTES, 900_001])
async def test_pieces_are_aligned_whole_blocks_within_the_memory_limit(size, is_declared):
    rng, spread = Random(size), RecordingSpread()
    data = rng.randbytes(size)
    intakes = Intakes(simulated_world(1), EngineSettings(pieces_bytes_max=MEMORY_BYTES))

    intake = await intakes.take(ChoppedBody(data, rng), spread, size if is_declared else None)

    assert intake.etag == hashlib.md5(data, usedforsecurity=False).hexdigest()
    assert b"".join(spread.pieces) == data
    assert {address_of(piece) % ALIGNMENT_BYTES for piece in spread.pieces} == {0}
    assert not any(len(piece) % BLOCK_SIZE_BYTES for piece in spread.pieces[:-1])
    assert max(map(len, spread.pieces)) <= MEMORY_BYTES // 3
