"""Messages: cut anywhere they come out whole; what is none is refused, in one way, at once."""

from __future__ import annotations

from itertools import pairwise
from typing import Any

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from atoll.buffers import ALIGNMENT_BYTES, address_of
from storage.rpc import message
from storage.rpc.errors import CallRefusedError, ProtocolError
from storage.rpc.message import (
    CALL,
    JOINED_BYTES_MAX,
    LARGE_BYTES_MIN,
    PING,
    REFUSED,
    Message,
    MessageDecoder,
    encode,
)
from tests.distinct import distinct_bytes

LIMIT = 1 << 20
PROPERTY = settings(max_examples=150, deadline=None, derandomize=True)
VALUES: st.SearchStrategy[Any] = st.recursive(
    st.none() | st.booleans() | st.integers(-(2**63), 2**64 - 1) | st.text(max_size=9)
    | st.binary(max_size=9),
    lambda inner: st.lists(inner, max_size=3).map(tuple)
    | st.dictionaries(st.text(max_size=3), inner, max_size=3),
    max_leaves=6,
)  # fmt: skip
SIZES = st.sampled_from([0, 1, 100, JOINED_BYTES_MAX, JOINED_BYTES_MAX + 1, LARGE_BYTES_MIN + 7])
MESSAGES = st.builds(
    Message, st.integers(0, REFUSED), st.integers(0, 2**64 - 1), VALUES, SIZES.map(bytes)
)


def encoded(one: Message, limit: int = LIMIT) -> bytes:
    first, rest = encode(one.kind, one.call, one.head, one.data, limit)
    return first + bytes(rest)


def plain(found: list[Message]) -> list[Message]:
    return [one._replace(data=bytes(one.data)) for one in found]


@PROPERTY
@given(st.lists(MESSAGES, max_size=5), st.lists(st.floats(0, 1), max_size=12))
def test_cut_anywhere_they_come_out_whole(sent: list[Message], cuts: list[float]) -> None:
    whole = b"".join(encoded(one) for one in sent)
    bounds = sorted({0, len(whole), *(int(cut * len(whole)) for cut in cuts)})
    decoder, found = MessageDecoder(LIMIT), []
    for start, stop in pairwise(bounds):
        found += decoder.feed(whole[start:stop])
    assert plain(found) == sent
    assert decoder.is_between_messages


def test_byte_by_byte() -> None:
    sent = [Message(CALL, 1, ("m", 5, (b"x",)), b"data"), Message(PING, 0), Message(CALL, 2, 3)]
    decoder, found = MessageDecoder(LIMIT), []
    for one in b"".join(encoded(one) for one in sent):
        found += decoder.feed(bytes([one]))
    assert found == sent


def test_a_large_one_in_pieces_between_small_ones() -> None:
    sent = [
        Message(PING, 0),
        Message(CALL, 1, "x", distinct_bytes(300_000)),
        Message(CALL, 2, "y"),
    ] * 2
    whole = b"".join(encoded(one) for one in sent)
    for size in (1000, 65_536, 300_000):
        decoder, found = MessageDecoder(LIMIT), []
        for at in range(0, len(whole), size):
            found += decoder.feed(whole[at : at + size])
        assert plain(found) == sent


@PROPERTY
@given(st.binary(max_size=200), st.booleans())
def test_garbage_ends_in_one_error_or_waits(data: bytes, is_framed: bool) -> None:
    decoder = MessageDecoder(LIMIT)
    if is_framed:  # sound outside, anything inside
        first = message._FRAME.pack(len(data), message.xxhash.xxh3_64_intdigest(data))
        data = first + data
    try:
        decoder.feed(data)
    except ProtocolError:
        pass


@PROPERTY
@given(MESSAGES, st.floats(0, 1), st.integers(0, 7))
def test_a_flipped_bit_never_comes_through(sent: Message, where: float, bit: int) -> None:
    data = bytearray(encoded(sent))
    data[min(int(where * len(data)), len(data) - 1)] ^= 1 << bit
    decoder = MessageDecoder(LIMIT)
    with pytest.raises(ProtocolError):
        decoder.feed(bytes(data) + bytes(2 * LIMIT))  # it may wait for more than there is


def test_large_frames_are_received_in_aligned_buffers_of_their_own() -> None:
    decoder, messages = MessageDecoder(LIMIT), []
    sent = [
        Message(CALL, number, "x", distinct_bytes(2 * LARGE_BYTES_MIN, number)) for number in (1, 2)
    ]
    for whole in map(encoded, sent):
        assert decoder.feed(whole[:100]) == []
        for part in (whole[100:-1], whole[-1:]):
            decoder.space[: len(part)] = part
            messages += decoder.advance(len(part))
        assert decoder.space is None
    assert plain(messages) == sent
    assert [address_of(each.data) % ALIGNMENT_BYTES for each in messages] == [0, 0]


def test_a_summed_frame_checks_all_but_its_data() -> None:
    data = bytes(LARGE_BYTES_MIN)
    first, _ = encode(CALL, 1, "x", data, LIMIT, is_summed=True)
    assert first[:4].hex() == "8001000f"
    other = b"\1" * len(data)
    assert plain(MessageDecoder(LIMIT).feed(first + other)) == [Message(CALL, 1, "x", other)]
    for bit in range(8 * len(first)):
        flipped = (int.from_bytes(first) ^ 1 << bit).to_bytes(len(first))
        with pytest.raises(ProtocolError):
            MessageDecoder(LIMIT).feed(flipped + bytes(LIMIT))


def test_the_limit_on_both_sides() -> None:
    body = len(encoded(Message(CALL, 1, None, b"x" * 50))) - message._FRAME_SIZE
    assert encoded(Message(CALL, 1, None, b"x" * 50), body)
    with pytest.raises(CallRefusedError, match="over the limit"):
        encode(CALL, 1, None, b"x" * 50, body - 1)
    with pytest.raises(ProtocolError, match="over the limit"):
        MessageDecoder(100).feed((101).to_bytes(4) + bytes(8))


@pytest.mark.parametrize(
    ("body", "why"),
    [
        (b"", "too short"),
        (bytes([REFUSED + 1]) + bytes(12), "unknown kind"),
        (bytes(9) + (5).to_bytes(4) + b"abc", "unknown kind .* or size"),
        (bytes(9) + (1).to_bytes(4) + b"\xc1", "no head"),
        (bytes(9) + (1).to_bytes(4) + b"\xa5", "no head"),
        (bytes(9) + (2).to_bytes(4) + b"\x01\x02", "no head"),
    ],
)
def test_what_is_no_message(body: bytes, why: str) -> None:
    framed = message._FRAME.pack(len(body), message.xxhash.xxh3_64_intdigest(body)) + body
    with pytest.raises(ProtocolError, match=why):
        MessageDecoder(LIMIT).feed(framed)


def test_golden_bytes() -> None:
    assert encoded(Message(PING, 0)).hex() == "0000000d" + GOLDEN_SUM + "04" + "00" * 12
    head = "93a1780993" + "01c40161a162"
    call = encoded(Message(CALL, 258, ("x", 9, (1, b"a", "b")), b"data")).hex()
    assert call[24:] == "00" + "0000000000000102" + "0000000b" + head + b"data".hex()


GOLDEN_SUM = message.xxhash.xxh3_64(b"\4" + bytes(12)).hexdigest()
