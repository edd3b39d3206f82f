"""Fuzzes the native reader under ASan and UBSan. store_fuzz.c describes its inputs and checks."""

import random
import struct

import msgpack
import pytest

from native.store import Status
from storage.device.pack_format import Place
from storage.model.fragments import Fragment
from storage.model.object import FRAGMENTS, PAYLOAD, Location, ObjectRecord, Where
from storage.proxy.manifest import Manifest, Segment
from tests.native.fuzzing import LIBFUZZER, SOURCES, build, explore, fuzz

pytestmark = pytest.mark.process

SERVE, LOCAL, MIXED, REMOTE = range(4)
VOTE, RECORD, OPEN, READ, CLOSE = range(5)
BLOCK, ID, SEAL, WHOLE_COPY = 65536, bytes(12), bytes(16), 255
FILE_BYTES, PACKED_BYTES = 5 * BLOCK + 7, 20000
ABSENT = b"\xff\0\0"


def image(size_bytes):
    return bytes(size_bytes + -(-size_bytes // BLOCK) * 8 + 40)


def entry(body, part=1):
    return struct.pack("<BH", part, 8 + len(body)) + bytes(8) + body


def record(size_bytes, where, **changes):
    stored = ObjectRecord(
        2, "a", "c", "o", ID, ID, ID, ID, 0, size_bytes, "etag", "a/b", {"k": "v" * 40},
        {PAYLOAD: ID.hex()}, bytes(32), location=Location(where, SEAL),
    )  # fmt: skip
    return msgpack.packb(stored._replace(**changes))


def place(size_bytes):
    return entry(msgpack.packb(Place(bytes(8), 0, len(image(size_bytes)), 0, size_bytes, SEAL)))


def response(call, size_bytes=0, data=b"", is_inline=False):
    head = struct.pack("<4I32x?95x8x", call, 0, 0, size_bytes or len(data), is_inline)
    return head + data


def request(kind, call=0, size_bytes=0, offset=0, length=0, fragment=WHOLE_COPY, is_last=False):
    fields = call, 1, 1, size_bytes, offset, length, 0, kind, is_last, fragment
    return struct.pack("<IIQQQIHB?16x31x12xB4x8x", *fields)


INLINE, FILE = record(5, Where.INLINE), record(FILE_BYTES, Where.FILE)
CODED = record(2 * FILE_BYTES, Where.FRAGMENTS, system={FRAGMENTS: "2+2 524288 0,1,-,3"})
MANIFEST = Manifest([Segment(n, "parts", f"o/{n}", ID, 5, "0" * 32) for n in (1, 2)]).pack()
MANIFEST = MANIFEST[:8] + SEAL + MANIFEST[24:]
MULTIPART = record(10, Where.INLINE, manifest_size_bytes=len(MANIFEST))
FIND_INLINE = entry(INLINE) + entry(b"12345")
FIND_FILE = entry(FILE) + ABSENT
FIND_FRAGMENT = entry(msgpack.packb(Fragment(1, 0, SEAL, ID, 0, 2, 2, 8 * BLOCK, 1, SEAL))) + ABSENT
VERSIONED = record(5, Where.INLINE, is_null=False)
FIND_VERSION = entry(msgpack.packb((SEAL, ID)), 0) + entry(INLINE) + entry(msgpack.packb(ID))
PACKED = entry(record(PACKED_BYTES, Where.INLINE))
SCENARIOS = (  # the mode, the version, the index's values, and what the other node sends
    (LOCAL, 0, entry(INLINE) + FIND_INLINE, b""),
    (LOCAL, 1, entry(INLINE) * 2 + entry(b"123") + struct.pack("<BH", 1, 2) + b"45", b""),
    (LOCAL, 2, (FIND_VERSION + entry(VERSIONED)) * 2 + entry(b"12345"), b""),
    (LOCAL, 0, entry(FILE) + FIND_FILE, b""),
    (LOCAL, 0, entry(FILE) * 2 + place(FILE_BYTES) * 2, b""),
    (LOCAL, 0, PACKED * 2 + ABSENT + place(PACKED_BYTES), b""),
    (LOCAL, 0, entry(CODED) + FIND_FRAGMENT * 2, b""),
    (LOCAL, 0, entry(MULTIPART) * 2 + entry(MANIFEST) + (entry(INLINE) + FIND_INLINE) * 2, b""),
    (MIXED, 0, entry(FILE) + FIND_FILE, response(0)),
    (MIXED, 0, entry(CODED) + FIND_FRAGMENT, response(0) + response(1, FILE_BYTES)),
    (REMOTE, 0, b"", response(0, data=FILE) + response(1) + response(0, FILE_BYTES)),
    (
        REMOTE, 0, b"",
        response(1) + response(0, data=record(9 * BLOCK, Where.FILE))
        + response(0, 8 * BLOCK) + response(0, BLOCK),
    ),
    (
        REMOTE, 0, b"",
        response(0, data=MULTIPART) + response(1) + response(0, data=MANIFEST)
        + (response(0, data=INLINE) + response(1) + response(0, data=b"12345")) * 2,
    ),
    (SERVE, 0, entry(INLINE) + entry(FILE), request(VOTE) + request(RECORD, 1)),
    (SERVE, 0, FIND_INLINE, request(OPEN, 5, 5, 0, 5, is_last=True) + request(READ, 5)),
    (
        SERVE, 0, FIND_FILE + FIND_FRAGMENT,
        request(OPEN, 1, FILE_BYTES, 0, BLOCK) + request(OPEN, 2, FILE_BYTES, 0, BLOCK, 2)
        + request(READ, 1, 0, BLOCK, FILE_BYTES - BLOCK) * 5 + request(CLOSE, 1),
    ),
)  # fmt: skip


def corpus(seed):
    rng = random.Random(seed)
    for mode, version, values, sent in SCENARIOS:
        yield struct.pack("<6BH", mode, version, 0, 0, 0, 255, len(values)) + values + sent
        for _ in range(4):
            options = *rng.randbytes(2), *sorted(rng.randbytes(2))
            yield struct.pack("<6BH", mode, version, *options, len(values)) + values + sent


def build_fuzzer(folder, **options):
    for name in (*(f"00/{ID.hex()}{end}" for end in ("", "00", "02")), f"packs/{bytes(8).hex()}"):
        (folder / "payload" / name).parent.mkdir(parents=True, exist_ok=True)
        (folder / "payload" / name).write_bytes(image(FILE_BYTES))
    sources = [SOURCES / f"kernels/{name}.c" for name in ("gf256", "rs", "rs_portable")]
    for subject in ("system", "connection", "store"):
        sources += sorted(SOURCES.glob(f"{subject}/*.c"))
    return build(folder, "store_fuzz.c", sources, ["-Wl,--wrap=preadv2"], **options)


@pytest.fixture(scope="module")
def fuzzer(tmp_path_factory):
    return build_fuzzer(tmp_path_factory.mktemp("fuzzer"))


def outcomes(result):
    """Return how often each mode ended with each status."""
    return [[int(count) for count in line.split()] for line in result.output]


def check_reach(result):
    served, *reads = outcomes(result)
    assert served[Status.READY]
    for status in (Status.END, Status.ABSENT, Status.UNSUPPORTED, Status.DAMAGED):
        assert all(counts[status] for counts in reads)


@pytest.mark.slow
def test_the_unchanged_scenarios_succeed(fuzzer):
    """Their messages are written here, so this also fixes the channel's format."""
    served, *reads = outcomes(fuzz(fuzzer, list(corpus(0))[::5], seed=0, runs=0))
    assert (served[Status.READY], sum(served)) == (10, 11)  # one reads a closed payload
    expected = [sum(one[0] == mode for one in SCENARIOS) for mode in (LOCAL, MIXED, REMOTE)]
    assert [counts[Status.END] for counts in reads] == [sum(counts) for counts in reads] == expected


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
