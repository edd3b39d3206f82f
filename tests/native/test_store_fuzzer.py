"""Fuzzes the native reader under ASan and UBSan. store_fuzz.c describes its inputs and checks."""

import random
import struct
from itertools import product

import msgpack
import pytest

from native.store import Status
from storage.device.pack_format import PackLocation
from storage.model.fragments import Fragment
from storage.model.object import FRAGMENTS, PAYLOAD, Location, ObjectRecord, Where
from storage.proxy.manifest import Manifest, Segment
from tests.native.fuzzing import LIBFUZZER, SOURCES, build, explore, fuzz

pytestmark = pytest.mark.process

SERVE, LOCAL, MIXED, REMOTE = range(4)
VOTE, RECORD, OPEN, READ, CLOSE = range(5)
NO_EVENT, TIMEOUT, ANSWER, DISCONNECT, RING_CHANGE, INDEX_REVOKED, TRIM, CANCEL = range(8)
EVENTS_MAX = 14
BLOCK, ID, CHECKSUM, WHOLE_COPY = 65536, bytes(12), bytes(16), 255
FILE_BYTES, PACKED_BYTES = 5 * BLOCK + 7, 20000
ABSENT = b"\xff\0\0"


def image(size_bytes):
    """Return a payload whose blocks begin with their numbers. All checksums are 0."""
    blocks = -(-size_bytes // BLOCK)
    data = bytearray(size_bytes + blocks * 8 + 40)
    data[:size_bytes:BLOCK] = range(1, blocks + 1)
    return data


def entry(body, part=1):
    return struct.pack("<BH", part, 8 + len(body)) + bytes(8) + body


def record(size_bytes, where, **changes):
    stored = ObjectRecord(
        2, "a", "c", "o", ID, ID, ID, ID, 0, size_bytes, "etag", "a/b", {"k": "v" * 40},
        {PAYLOAD: ID.hex()}, bytes(32), location=Location(where, CHECKSUM),
    )  # fmt: skip
    return msgpack.packb(stored._replace(**changes))


def place(size_bytes):
    return entry(
        msgpack.packb(PackLocation(bytes(8), 0, len(image(size_bytes)), 0, size_bytes, CHECKSUM))
    )


def response(call, size_bytes=0, data=b"", is_inline=False, status=Status.READY):
    head = struct.pack("<4I32x?95x8x", call, 0, status, size_bytes or len(data), is_inline)
    return head + data


def request(kind, call=0, size_bytes=0, offset=0, length=0, fragment=WHOLE_COPY, is_last=False):
    fields = call, 1, 1, size_bytes, offset, length, 0, kind, is_last, fragment
    return struct.pack("<IIQQQIHB?16x31x12xB4x8x", *fields)


INLINE, FILE = record(5, Where.INLINE), record(FILE_BYTES, Where.FILE)
CODED = record(2 * FILE_BYTES, Where.FRAGMENTS, system={FRAGMENTS: "2+2 524288 0,1,-,3"})
STRIPED = record(2 * FILE_BYTES, Where.FRAGMENTS, system={FRAGMENTS: "2+2 131072 0,1,-,3"})
MANIFEST = Manifest([Segment(n, "parts", f"o/{n}", ID, 5, "0" * 32) for n in (1, 2)]).pack()
MANIFEST = MANIFEST[:8] + CHECKSUM + MANIFEST[24:]
MULTIPART = record(10, Where.INLINE, manifest_size_bytes=len(MANIFEST))
FIND_INLINE = entry(INLINE) + entry(b"12345")
FIND_FILE = entry(FILE) + ABSENT
FIND_FRAGMENT = (
    entry(msgpack.packb(Fragment(1, 0, CHECKSUM, ID, 0, 2, 2, 8 * BLOCK, 1, CHECKSUM))) + ABSENT
)
VERSIONED = record(5, Where.INLINE, is_null=False)
FIND_VERSION = entry(msgpack.packb((CHECKSUM, ID)), 0) + entry(INLINE) + entry(msgpack.packb(ID))
PACKED = entry(record(PACKED_BYTES, Where.INLINE))
FIND_PART = entry(INLINE) + FIND_INLINE
FIND_MANIFEST = entry(MULTIPART) * 2 + entry(MANIFEST)
SEND_PART = response(0, data=INLINE) + response(1) + response(0, data=b"12345")
SEND_MANIFEST = response(0, data=MULTIPART) + response(1) + response(0, data=MANIFEST)
SEND_LARGE = response(1) + response(0, data=record(9 * BLOCK, Where.FILE)) + response(0, 8 * BLOCK)
SCENARIOS = (  # the mode, the version, the index's values, and what the other node sends
    (LOCAL, 0, entry(INLINE) + FIND_INLINE, b""),
    (LOCAL, 1, entry(INLINE) * 2 + entry(b"123") + struct.pack("<BH", 1, 2) + b"45", b""),
    (LOCAL, 2, (FIND_VERSION + entry(VERSIONED)) * 2 + entry(b"12345"), b""),
    (LOCAL, 0, entry(FILE) + FIND_FILE, b""),
    (LOCAL, 0, entry(FILE) * 2 + place(FILE_BYTES) * 2, b""),
    (LOCAL, 0, PACKED * 2 + ABSENT + place(PACKED_BYTES), b""),
    (LOCAL, 0, entry(CODED) + FIND_FRAGMENT * 2, b""),
    (LOCAL, 0, FIND_MANIFEST + FIND_PART * 2, b""),
    (MIXED, 0, entry(FILE) + FIND_FILE, response(0)),
    (MIXED, 0, entry(CODED) + FIND_FRAGMENT, response(0) + response(1, FILE_BYTES)),
    (REMOTE, 0, b"", response(0, data=FILE) + response(1) + response(0, FILE_BYTES)),
    (REMOTE, 0, b"", SEND_LARGE + response(0, BLOCK)),
    (REMOTE, 0, b"", SEND_MANIFEST + SEND_PART * 2),
    (SERVE, 0, entry(INLINE) + entry(FILE), request(VOTE) + request(RECORD, 1)),
    (SERVE, 0, FIND_INLINE, request(OPEN, 5, 5, 0, 5, is_last=True) + request(READ, 5)),
    (
        SERVE, 0, FIND_FILE + FIND_FRAGMENT,
        request(OPEN, 1, FILE_BYTES, 0, BLOCK) + request(OPEN, 2, FILE_BYTES, 0, BLOCK, 2)
        + request(READ, 1, 0, BLOCK, FILE_BYTES - BLOCK) * 5 + request(CLOSE, 1),
    ),
)  # fmt: skip


SLOW_DISK = 0b10_00_10_00
"""Every second non-blocking read misses the page cache."""
SEND_STRIPES = response(1, 2 * BLOCK) * 2 + response(1, BLOCK + 7)
LATE_SCENARIOS = (  # with a slow disk, these wait within their bodies
    (LOCAL, 0, entry(FILE) + FIND_FILE, b""),
    (LOCAL, 0, entry(STRIPED) + FIND_FRAGMENT * 2, b""),
    (MIXED, 0, entry(FILE) + FIND_FILE, response(0)),
    (MIXED, 0, entry(STRIPED) + FIND_FRAGMENT, response(0) + SEND_STRIPES),
    (REMOTE, 0, b"", SEND_LARGE + response(0, BLOCK)),
    (REMOTE, 0, b"", SEND_MANIFEST + SEND_PART * 2),
)
TIMEOUTS = [[*[NO_EVENT] * calls, TIMEOUT] for calls in range(1, 9)]
FAILING_SCENARIOS = (  # the second part was replaced; the second piece is too short
    (LOCAL, 0, FIND_MANIFEST + FIND_PART + entry(record(5, Where.INLINE, write_id=b"1" * 12)), b""),
    (REMOTE, 0, b"", SEND_LARGE + response(0, BLOCK - 1)),
)


def encode(scenario, events=(), misses=0, step=0, span=(0, 255)):
    mode, version, values, sent = scenario
    options = mode, version, misses, step, *span, len(values), bytes(events)
    return struct.pack(f"<6BH{EVENTS_MAX}s", *options) + values + sent


def corpus(seed):
    rng = random.Random(seed)
    for scenario in (*SCENARIOS, *FAILING_SCENARIOS):
        yield encode(scenario)
        for _ in range(4):
            events = [*[NO_EVENT] * rng.randrange(2 * EVENTS_MAX), *rng.randbytes(2)]
            yield encode(scenario, events, *rng.randbytes(2), sorted(rng.randbytes(2)))
    for scenario, events in product(LATE_SCENARIOS, TIMEOUTS):
        later = rng.choices(range(CANCEL + 1), k=rng.randrange(4))
        yield encode(scenario, events + later, SLOW_DISK)


def build_fuzzer(folder, **options):
    for name in (*(f"00/{ID.hex()}{end}" for end in ("", "00", "02")), f"packs/{bytes(8).hex()}"):
        (folder / "payload" / name).parent.mkdir(parents=True, exist_ok=True)
        (folder / "payload" / name).write_bytes(image(FILE_BYTES))
    sources = [SOURCES / f"kernels/{name}.c" for name in ("gf256", "rs", "rs_portable")]
    for subject in ("system", "connection", "store"):
        sources += sorted(SOURCES.glob(f"{subject}/*.c"))
    flags = ["-Wl,--wrap=preadv2,--wrap=getrusage"]
    return build(folder, "store_fuzz.c", sources, flags, **options)


@pytest.fixture(scope="module")
def fuzzer(tmp_path_factory):
    return build_fuzzer(tmp_path_factory.mktemp("fuzzer"))


def table(lines):
    return [[int(count) for count in line.split()] for line in lines]


def outcomes(result):
    """Return how often each mode ended with each status."""
    return table(result.output[:4])


def continued(result):
    """Return how often `store_continue` returned each status, in each mode that reads."""
    return table(result.output[5:8])


def replay(fuzzer, inputs):
    return fuzz(fuzzer, inputs, seed=0, runs=0)


def check_reach(result):
    served, *reads = outcomes(result)
    assert served[Status.READY]
    for status in (Status.END, Status.ABSENT, Status.UNSUPPORTED, Status.DAMAGED):
        assert all(counts[status] for counts in reads)
    for status in (Status.READY, Status.WAITING, Status.END):
        assert all(counts[status] for counts in continued(result))
    for status in (Status.ABSENT, Status.UNAVAILABLE, Status.DAMAGED):
        assert any(counts[status] for counts in continued(result))


@pytest.mark.slow
def test_the_unchanged_scenarios_succeed(fuzzer):
    """Their messages are written here, so this also fixes the channel's format."""
    served, *reads = outcomes(replay(fuzzer, map(encode, SCENARIOS)))
    assert (served[Status.READY], sum(served)) == (10, 11)  # one reads a closed payload
    expected = [sum(one[0] == mode for one in SCENARIOS) for mode in (LOCAL, MIXED, REMOTE)]
    assert [counts[Status.END] for counts in reads] == [sum(counts) for counts in reads] == expected


@pytest.mark.slow
@pytest.mark.parametrize("scenario", LATE_SCENARIOS, ids=range(len(LATE_SCENARIOS)))
def test_a_late_download_continues_with_the_same_pieces(fuzzer, scenario):
    again = [NO_EVENT, TIMEOUT]  # the device is late for Python too
    late = replay(fuzzer, [encode(scenario, events + again, SLOW_DISK) for events in TIMEOUTS])
    assert any(counts[Status.END] for counts in continued(late))
    counts = outcomes(late)[scenario[0]]
    assert counts[Status.END] + counts[Status.LATE] == len(TIMEOUTS)  # late before the first piece
    punctual = replay(fuzzer, [encode(scenario, (), SLOW_DISK)] * counts[Status.END])
    assert late.output[-1] == punctual.output[-1]  # the pieces' digest


@pytest.mark.slow
def test_another_node_cannot_declare_a_read_late(fuzzer):
    """Python continues a late read, which is only right while its calls are still under way."""
    scenario = REMOTE, 0, b"", SEND_LARGE + response(0, status=Status.LATE)
    assert outcomes(replay(fuzzer, [encode(scenario)]))[REMOTE][Status.UNAVAILABLE] == 1


@pytest.mark.slow
def test_no_input_breaks_the_reader(fuzzer):
    result = fuzz(fuzzer, corpus(1), seed=1, runs=5000)
    check_reach(result)
    served, *reads = outcomes(result)
    assert served[Status.READY] > result.runs / 50
    assert all(counts[Status.END] > result.runs / 500 for counts in reads)


@pytest.mark.long
def test_an_hour_of_inputs_does_not_break_the_reader(tmp_path):
    check_reach(explore(build_fuzzer(tmp_path, engine=LIBFUZZER), corpus(2)))
