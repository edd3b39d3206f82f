"""aws-chunked bodies: AWS's published examples, botocore's encoder, lies of every kind."""

from __future__ import annotations

import hmac
from collections.abc import Iterable, Iterator
from hashlib import sha256
from io import BytesIO

import pytest
from botocore.httpchecksum import AwsChunkedWrapper, Crc32Checksum
from hypothesis import given
from hypothesis import strategies as st

from atoll.aws.sigv4 import Credential, signing_key
from storage.s3.errors import S3Error
from storage.s3.signing.chunked import (
    AwsChunkedDecoder,
    ChunkLimits,
    read_decoded_length,
    without_coding,
)
from storage.s3.signing.payload import EMPTY_SHA256, Payload
from storage.s3.signing.v4 import Seed
from tests.distinct import distinct_bytes

SECRET = "wJalrXUtnFEMI/K7MDENG/bPxRfiCYEXAMPLEKEY"
SCOPE = b"20130524/us-east-1/s3/aws4_request"
KEY = signing_key(SECRET, Credential("", SCOPE, b"20130524", "us-east-1", "s3"))
STAMP = b"20130524T000000Z"
SEED = Seed(KEY, STAMP, SCOPE, b"4f232c4386841ef735655705268965c44a0e4690baa4adea153f7db9fa80a0a9")
TRAILER_SEED = SEED._replace(
    signature=b"106e2a8a18243abcf37539882f36619c00e2dfc72633413f02d3b74544bfeb8e"
)
NAMES = frozenset(("x-amz-checksum-crc32c",))
PUBLISHED_BYTES = 66560
PUBLISHED = (
    b"10000;chunk-signature=ad80c730a21e5b8d04586a2213dd63b9a0e99e0e2307b0ade35a65485a288648\r\n"
    + b"a" * 65536
    + b"\r\n400;chunk-signature=0055627c9e194cb4542bae2aa5492e3c1575bbb81b612b7d234b86a503ef5497"
    + b"\r\n"
    + b"a" * 1024
    + b"\r\n0;chunk-signature=b6c6ea8a5354eaf15b3cb7646744f4275b71ea724fed81ceb9323e279d449df9"
    + b"\r\n\r\n"
)
PUBLISHED_TRAILER = (
    b"10000;chunk-signature=b474d8862b1487a5145d686f57f013e54db672cee1c953b3010fb58501ef5aa2\r\n"
    + b"a" * 65536
    + b"\r\n400;chunk-signature=1c1344b170168f8e65b41376b44b20fe354e373826ccbbe2c1d40a8cae51e5c7"
    + b"\r\n"
    + b"a" * 1024
    + b"\r\n0;chunk-signature=2ca2aba2005185cf7159c6277faf83795951dd77a3a99e6e65d5c9f85863f992"
    + b"\r\nx-amz-checksum-crc32c:sOO8/Q==\r\n"
    + b"x-amz-trailer-signature:"
    + b"d81f82fc3505edab99d459891051a732e8730629a2e4a59689829ca17fe2e435\r\n\r\n"
)


def sliced(data: bytes, cuts: Iterable[int]) -> Iterator[bytes]:
    start = 0
    for cut in sorted(cuts):
        yield data[start:cut]
        start = max(start, cut)
    yield data[start:]


def decode(decoder: AwsChunkedDecoder, data: bytes, cuts: Iterable[int] = ()) -> bytes:
    decoded = b"".join(piece for part in sliced(data, cuts) for piece in decoder.feed(part))
    decoder.finish()
    return decoded


def signed(decoded_bytes: int, seed: Seed = SEED, **options: object) -> AwsChunkedDecoder:
    return AwsChunkedDecoder(Payload.SIGNED_CHUNKS, decoded_bytes, seed=seed, **options)  # type: ignore[arg-type]


def signed_trailer(decoded_bytes: int, names: frozenset[str] = NAMES) -> AwsChunkedDecoder:
    payload = Payload.SIGNED_CHUNKS_TRAILER
    return AwsChunkedDecoder(payload, decoded_bytes, names, TRAILER_SEED)


def unsigned(decoded_bytes: int, names: frozenset[str] = frozenset()) -> AwsChunkedDecoder:
    return AwsChunkedDecoder(Payload.UNSIGNED_CHUNKS_TRAILER, decoded_bytes, names)


def refusal(decoder: AwsChunkedDecoder, data: bytes, cuts: Iterable[int] = ()) -> S3Error:
    with pytest.raises(S3Error) as caught:
        decode(decoder, data, cuts)
    return caught.value


def encode(chunks: list[bytes], seed: Seed = SEED, trailers: dict[str, str] | None = None) -> bytes:
    """Sign chunks by the book, slowly; the judge beside the published examples."""
    terms = b"\n".join((seed.timestamp, seed.scope))
    previous = seed.signature
    encoded = b""
    for chunk in [*chunks, b""]:
        digest = sha256(chunk).hexdigest().encode()
        text = b"\n".join((b"AWS4-HMAC-SHA256-PAYLOAD", terms, previous, EMPTY_SHA256, digest))
        previous = hmac.new(seed.signing_key, text, "sha256").hexdigest().encode()
        encoded += b"%x;chunk-signature=%s\r\n%s\r\n" % (len(chunk), previous, chunk)
    if trailers is None:
        return encoded
    block = "".join(f"{name}:{value}\n" for name, value in trailers.items()).encode()
    digest = sha256(block).hexdigest().encode()
    text = b"\n".join((b"AWS4-HMAC-SHA256-TRAILER", terms, previous, digest))
    signature = hmac.new(seed.signing_key, text, "sha256").hexdigest().encode()
    lines = block.replace(b"\n", b"\r\n") + b"x-amz-trailer-signature:" + signature + b"\r\n"
    return encoded.removesuffix(b"\r\n") + lines + b"\r\n"


CUTS = st.lists(st.integers(0, len(PUBLISHED_TRAILER)), max_size=8)


@given(CUTS)
def test_published_example(cuts: list[int]) -> None:
    decoder = signed(PUBLISHED_BYTES)
    assert decode(decoder, PUBLISHED, cuts) == b"a" * PUBLISHED_BYTES
    assert decoder.trailers == {}


@given(CUTS)
def test_published_example_with_a_trailer(cuts: list[int]) -> None:
    decoder = signed_trailer(PUBLISHED_BYTES)
    assert decode(decoder, PUBLISHED_TRAILER, cuts) == b"a" * PUBLISHED_BYTES
    assert decoder.trailers == {"x-amz-checksum-crc32c": "sOO8/Q=="}


def test_our_encoder_makes_the_published_examples() -> None:
    chunks = [b"a" * 65536, b"a" * 1024]
    assert encode(chunks) == PUBLISHED
    trailers = {"x-amz-checksum-crc32c": "sOO8/Q=="}
    assert encode(chunks, TRAILER_SEED, trailers) == PUBLISHED_TRAILER


@given(st.binary(max_size=50_000), st.integers(8192, 20_000), st.data())
def test_botocore_agrees(body: bytes, chunk_bytes: int, data: st.DataObject) -> None:
    wrapper = AwsChunkedWrapper(
        BytesIO(body), Crc32Checksum, "x-amz-checksum-crc32", chunk_size=chunk_bytes
    )
    encoded = wrapper.read()
    decoder = unsigned(len(body), frozenset(("x-amz-checksum-crc32",)))
    cuts = data.draw(st.lists(st.integers(0, len(encoded)), max_size=8))
    assert decode(decoder, encoded, cuts) == body
    checksum = Crc32Checksum()
    checksum.update(body)
    assert decoder.trailers == {"x-amz-checksum-crc32": checksum.b64digest()}


@given(
    st.lists(st.integers(8192, 9000).map(lambda size: distinct_bytes(size, seed=size)), max_size=3),
    st.binary(max_size=20),
    st.data(),
)
def test_any_slicing_of_signed_chunks(
    chunks: list[bytes], last: bytes, data: st.DataObject
) -> None:
    chunks = [*chunks, last] if last else chunks
    body = b"".join(chunks)
    encoded = encode(chunks)
    cuts = data.draw(st.lists(st.integers(0, len(encoded)), max_size=10))
    assert decode(signed(len(body)), encoded, cuts) == body


def test_byte_by_byte() -> None:
    encoded = encode([b"x" * 8192, b"yz"])
    assert decode(signed(8194), encoded, range(len(encoded))) == b"x" * 8192 + b"yz"
    decoder = unsigned(2)
    assert decode(decoder, b"2\r\nab\r\n0\r\n\r\n", range(14)) == b"ab"


@pytest.mark.parametrize("position", [30, 90, 66_000, len(PUBLISHED) - 60, len(PUBLISHED) - 1])
def test_nothing_of_a_chunk_is_handed_out_before_its_signature_was_checked(position: int) -> None:
    damaged = bytearray(PUBLISHED)
    damaged[position] ^= 1
    decoder = signed(PUBLISHED_BYTES)
    handed: list[bytes] = []

    def feed_all() -> None:
        for start in range(0, len(damaged), 1000):
            handed.extend(decoder.feed(bytes(damaged[start : start + 1000])))
        decoder.finish()

    with pytest.raises(S3Error):
        feed_all()
    size_bytes = sum(map(len, handed))
    assert size_bytes in (0, 65536, 66560)
    assert size_bytes <= position


@given(st.data())
def test_no_byte_may_change(data: st.DataObject) -> None:
    trailers = {"x-amz-checksum-crc32c": "sOO8/Q=="}
    encoded = encode([b"hello"], TRAILER_SEED, trailers)
    position = data.draw(st.integers(0, len(encoded) - 1))
    byte = data.draw(st.integers(0, 255).filter(lambda byte: byte != encoded[position]))
    changed = encoded[:position] + bytes((byte,)) + encoded[position + 1 :]
    decoder = signed_trailer(5)
    try:
        decoded = decode(decoder, changed)
    except S3Error as error:
        assert error.status < 500  # noqa: PT017
        return
    assert (decoded, decoder.trailers) == (b"hello", trailers), "another spelling of the same"


@given(
    st.lists(
        st.sampled_from(
            [b"0", b"5", b"2000", b"\r\n", b"hello", b";", b"chunk-signature=", b"0" * 64, b"\n"]
            + [b"x-amz-checksum-crc32c:", b"sOO8/Q==", b"x-amz-trailer-signature:", b":", b"\xff"]
        )
        | st.binary(max_size=5),
        max_size=20,
    ).map(b"".join),
    st.lists(st.integers(0, 100), max_size=5),
    st.sampled_from([signed, signed_trailer, unsigned]),
)
def test_whatever_is_sent_is_decoded_alike_in_any_slicing(
    encoded: bytes, cuts: list[int], make: type
) -> None:
    def outcome(cuts: Iterable[int]) -> object:
        decoder = make(5)
        try:
            return decode(decoder, encoded, cuts), decoder.trailers
        except S3Error as error:
            return error.code

    assert outcome(()) == outcome(cuts) == outcome(range(len(encoded)))


WRONG_SIZES = [b"", b"x", b"-5", b"+5", b"0x5", b"5_0", b"5 0", b"5;a=b", b"f" * 17]


@pytest.mark.parametrize("size", WRONG_SIZES)
def test_sizes_that_are_none(size: bytes) -> None:
    assert refusal(unsigned(5), size + b"\r\nhello\r\n0\r\n\r\n").code == "IncompleteBody"


@pytest.mark.parametrize(
    ("encoded", "decoded_bytes"),
    [
        (b"5\r\nhello\r\n0\r\n\r\n", 4),
        (b"5\r\nhello\r\n0\r\n\r\n", 6),
        (b"0\r\n\r\n", 1),
        (b"ffffffffffffffff\r\nhello", 5),
    ],
)
def test_lengths_that_lie(encoded: bytes, decoded_bytes: int) -> None:
    error = refusal(unsigned(decoded_bytes), encoded)
    assert error.code == "IncompleteBody"
    assert error.extra["NumberBytesExpected"] == decoded_bytes


@pytest.mark.parametrize(
    "encoded",
    [
        b"",
        b"5",
        b"5\r\nhell",
        b"5\r\nhello",
        b"5\r\nhello\r",
        b"5\r\nhello\r\n",
        b"5\r\nhelloX\r\n0\r\n\r\n",
        b"5\nhello\n0\n\n",
        b"5\r\nhello0\r\n\r\n",
        b"5\r\nhello\r\n0\r\n\r\nmore",
        b"5\r\nhello\r\n0\r\n\r\n\r\nmore\r\n",
        b"5\r\nhello\r\n" + b"0" * 5000,
    ],
)
def test_broken_frames(encoded: bytes) -> None:
    for cuts in ((), range(len(encoded))):
        assert refusal(unsigned(5), encoded, cuts).code == "IncompleteBody"


def test_a_long_line_is_not_kept() -> None:
    assert refusal(unsigned(5), b"0" * 1024, range(1024)).code == "IncompleteBody"


def test_chunks_of_others_cannot_be_replayed() -> None:
    encoded = encode([b"x" * 8192, b"y" * 8192])
    end_of_first = 8192 + len(b"2000;chunk-signature=\r\n\r\n") + 64
    first, second = encoded[:end_of_first], encoded[end_of_first : 2 * end_of_first]
    for order in (first + first, second + first, second, first + second + second):
        body = order + encoded[2 * end_of_first :]
        decoder = signed(8192 * (len(order) // end_of_first))
        assert refusal(decoder, body).code == "SignatureDoesNotMatch"


def test_signed_chunks_need_signatures() -> None:
    for line in (b"5", b"5;", b"5;chunk-signature=", b"5;chunk-signature=" + b"0" * 63):
        assert refusal(signed(5), line + b"\r\nhello\r\n").code == "IncompleteBody"


def test_small_chunks_come_last() -> None:
    encoded = encode([b"x" * 8191, b"y"])
    error = refusal(signed(8192), encoded)
    assert error.code == "InvalidChunkSizeError"
    assert error.extra == {"Chunk": 1, "BadChunkSize": 8191}
    assert refusal(unsigned(2), b"1\r\na\r\n1\r\nb\r\n0\r\n\r\n").code == "InvalidChunkSizeError"


def test_a_signed_chunk_over_the_limit_is_refused_before_its_bytes_are_held() -> None:
    limits = ChunkLimits(signed_chunk_bytes_max=8192)
    assert decode(signed(8192, limits=limits), encode([b"x" * 8192])) == b"x" * 8192
    head = encode([b"x" * 8193])[:100]
    error = refusal(signed(8193, limits=limits), head)
    assert (error.code, error.extra["BadChunkSize"]) == ("InvalidChunkSizeError", 8193)


def test_an_unsigned_chunk_may_be_large_and_is_handed_out_as_it_comes() -> None:
    decoder = unsigned(1 << 40)
    assert decoder.feed(b"10000000000\r\nabc") == [b"abc"]
    assert decoder.feed(b"def") == [b"def"]


@pytest.mark.parametrize(
    ("trailers", "names"),
    [
        (b"", NAMES),
        (b"x-amz-checksum-crc32:AAAAAA==\r\n", NAMES),
        (b"x-amz-checksum-crc32c:AAAAAA==\r\nx-amz-checksum-crc32c:AAAAAA==\r\n", NAMES),
        (b"x-amz-checksum-crc32c\r\n", NAMES),
        (b":AAAAAA==\r\n", NAMES),
        (b"".join(b"x-%d:a\r\n" % number for number in range(20)), NAMES),
    ],
)
def test_trailers_that_are_refused(trailers: bytes, names: frozenset[str]) -> None:
    encoded = b"5\r\nhello\r\n0\r\n" + trailers + b"\r\n"
    assert refusal(unsigned(5, names), encoded).code == "MalformedTrailerError"


@pytest.mark.parametrize("end", [b"", b"\r", b"\r\n", b"\r\n\r\n", b"\r\n\r"])
def test_an_end_with_any_number_of_empty_lines(end: bytes) -> None:
    trailer = b"x-amz-checksum-crc32c:AAAAAA=="
    for encoded, names in (
        (b"5\r\nhello\r\n0\r\n" + end, frozenset[str]()),
        (b"5\r\nhello\r\n0\r\n" + trailer + b"\r\n" + end, NAMES),
    ):
        for cuts in ((), range(len(encoded))):
            decoder = unsigned(5, names)
            assert decode(decoder, encoded, cuts) == b"hello"
            assert decoder.trailers.keys() == names
    signed_chunks = encode([b"hello"]).removesuffix(b"\r\n")
    assert decode(signed(5), signed_chunks + end) == b"hello"


def test_blanks_around_the_semicolon() -> None:
    encoded = encode([b"hello"]).replace(b";", b" ; ")
    assert decode(signed(5), encoded) == b"hello"


def test_trailers_that_were_not_announced() -> None:
    more = b"x-amz-meta-a:b\r\n"
    for names in (NAMES, frozenset[str]()):
        encoded = b"5\r\nhello\r\n0\r\nx-amz-checksum-crc32c:AAAAAA==\r\n" + more + b"\r\n"
        assert decode(unsigned(5, names), encoded) == b"hello"


def test_trailers_in_other_spellings() -> None:
    """The API reference itself writes a line feed before the end of a trailer's line."""
    decoder = unsigned(0, NAMES)
    decode(decoder, b"0\r\nX-Amz-Checksum-CRC32C: AAAAAA== \n\r\n\r\n")
    assert decoder.trailers == {"x-amz-checksum-crc32c": "AAAAAA=="}


def test_signed_trailers_need_their_signature() -> None:
    encoded = encode([b"hello"], TRAILER_SEED, {"x-amz-checksum-crc32c": "sOO8/Q=="})
    start = encoded.index(b"x-amz-trailer-signature")
    missing = encoded[:start] + b"\r\n"
    assert refusal(signed_trailer(5), missing).code == "MalformedTrailerError"
    wrong = encoded[:start] + b"x-amz-trailer-signature:" + b"0" * 64 + b"\r\n\r\n"
    assert refusal(signed_trailer(5), wrong).code == "SignatureDoesNotMatch"
    decode(signed_trailer(5), encoded)


def test_chunks_without_trailers_have_none() -> None:
    encoded = encode([b"hello"]).removesuffix(b"\r\n") + b"x-amz-meta-a:b\r\n\r\n"
    assert refusal(signed(5), encoded).code == "MalformedTrailerError"


def test_decoded_lengths() -> None:
    assert read_decoded_length(b"66560") == 66560
    for value in (None, b"-1", b"many", b"9" * 19):
        with pytest.raises(S3Error) as caught:
            read_decoded_length(value)
        assert caught.value.code == "MissingContentLength"


def test_the_coding_is_not_stored() -> None:
    assert without_coding("aws-chunked") == ""
    assert without_coding("aws-chunked,gzip") == "gzip"
    assert without_coding("gzip, AWS-Chunked, br") == "gzip,br"
    assert without_coding("gzip,aws-chunked,") == "gzip"
