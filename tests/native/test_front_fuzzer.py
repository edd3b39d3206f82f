"""Fuzzes the native front under ASan and UBSan. front_fuzz.c lists what it checks."""

import hmac
import random
from hashlib import sha256
from urllib.parse import quote

import pytest

from atoll.aws.sigv4 import canonical_request
from native.front import Outcome
from tests.native.fuzzing import LIBFUZZER, SOURCES, build, explore, fuzz

pytestmark = pytest.mark.process

NOW = "20270115T080000Z"
"""The harness's time."""
SCOPE = f"{NOW[:8]}/us-east-1/s3/aws4_request"
SIGNED_PATH = "/private/signed%20%C3%A4%2B~"
"""The only name that is ever signed, so the harness can tell a forged signature."""
TOKEN = "TO/KEN+="
DATE = "Fri, 15 Jan 2027 08:00:00 GMT"
RECORDS = (
    "",
    "+colour=red\n+a.b_c=\ncache-control=no-cache\nx-checksum-crc32=AAAAAA==\nx-tagging=a=b&c\n",
    "x-object-lock-mode=GOVERNANCE\nx-object-lock-until=1900000000\nx-storage-class=STANDARD_IA\n",
    f"x-atoll-times={'01a3' * 12}\nx-s3-replica=1\nx-checksum-sha1=AA\nx-checksum-type=COMPOSITE\n",
    "x-s3-acl=private\n",
)
OPTIONAL_HEADERS = (
    ("range", "bytes=1-5"),
    ("range", "bytes=-50000"),
    ("range", "bytes=100-"),
    ("if-match", '"0123abcd"'),
    ("if-none-match", "*"),
    ("if-modified-since", DATE),
    ("if-unmodified-since", DATE),
    ("connection", "close"),
    ("connection", "Keep-Alive"),
    ("content-length", "0"),
    ("x-amz-checksum-mode", "ENABLED"),
    ("user-agent", "two  spaces"),
)
OPTIONAL_PARAMETERS = (
    ("versionId", "null"),
    ("versionId", "0a" * 12),
    ("x-id", "GetObject"),
    ("response-content-type", "a/b; c=d"),
    ("response-cache-control", "max-age=1"),
)


def encode_query(parameters):
    return "&".join(f"{name}={quote(value, safe='')}" for name, value in sorted(parameters.items()))


def signature(method, parameters, headers):
    canonical = canonical_request(
        method,
        SIGNED_PATH.encode(),
        encode_query(parameters).encode(),
        {name.encode(): value.encode() for name, value in headers.items()},
        ";".join(sorted(headers)).encode(),
        b"UNSIGNED-PAYLOAD",
    )
    text = f"AWS4-HMAC-SHA256\n{NOW}\n{SCOPE}\n{sha256(canonical).hexdigest()}"
    return hmac.new(bytes(32), text.encode(), "sha256").hexdigest()


def sign(method, parameters, headers, *, in_query):
    has_session = headers["host"] == "session"
    if in_query:
        parameters |= {
            "X-Amz-Algorithm": "AWS4-HMAC-SHA256",
            "X-Amz-Credential": f"KEY/{SCOPE}",
            "X-Amz-Date": NOW,
            "X-Amz-Expires": "600",
            "X-Amz-SignedHeaders": ";".join(sorted(headers)),
            **({"X-Amz-Security-Token": TOKEN} if has_session else {}),
        }
        parameters["X-Amz-Signature"] = signature(method, parameters, headers)
        return
    headers |= {"x-amz-date": NOW, "x-amz-content-sha256": "UNSIGNED-PAYLOAD"}
    headers |= {"x-amz-security-token": TOKEN} if has_session else {}
    headers["authorization"] = (
        f"AWS4-HMAC-SHA256 Credential=KEY/{SCOPE}, SignedHeaders={';'.join(sorted(headers))}, "
        f"Signature={signature(method, parameters, headers)}"
    )


def make_request(rng):
    method = rng.choice(("GET", "GET", "HEAD"))
    host, path = rng.choice(
        (
            ("host", "/public/open/a%2Fb%F0%9F%90%A0"),
            ("public.host", "/open/name"),
            ("host", SIGNED_PATH),
            ("session", SIGNED_PATH),
        )
    )
    if rng.random() < 0.1:
        path = rng.choice(("/forbidden/name", "/v1/name", "/public/closed/name"))
    headers = {"host": host, **dict(rng.sample(OPTIONAL_HEADERS, rng.randrange(3)))}
    parameters = dict(rng.sample(OPTIONAL_PARAMETERS, rng.choice((0, 0, 1, 2))))
    if path == SIGNED_PATH:
        sign(method, parameters, headers, in_query=rng.random() < 0.5)
    target = f"{path}?{encode_query(parameters)}" if parameters else path
    lines = "".join(f"{name.title()}: {value}\r\n" for name, value in headers.items())
    return f"{method} {target} HTTP/1.1\r\n{lines}\r\n"


def corpus(seed):
    rng = random.Random(seed)
    for _ in range(200):
        options = bytes((*rng.randbytes(3), rng.choice((0, 0, rng.randrange(256)))))
        requests = "".join(make_request(rng) for _ in range(rng.randint(1, 3)))
        yield options + f"{rng.choice(RECORDS)}\n{requests}".encode()


def build_fuzzer(folder, **options):
    sources = [*sorted(SOURCES.glob("front/*.c")), *sorted(SOURCES.glob("connection/*.c"))]
    return build(folder, "front_fuzz.c", sources, ["-Dclock_gettime=fake_clock_gettime"], **options)


def outcomes(result):
    """Return how often each outcome happened; the fuzzer must meet every reason to decline."""
    counts = [int(line) for line in result.output]
    assert [one.name for one in Outcome if not counts[one]] == ["CLOSING", "STORE"]
    return counts


@pytest.mark.slow
def test_no_input_breaks_the_front(tmp_path):
    result = fuzz(build_fuzzer(tmp_path), corpus(1), seed=1, runs=10_000)
    assert outcomes(result)[Outcome.SERVED] > result.runs / 20


@pytest.mark.long
def test_an_hour_of_inputs_does_not_break_the_front(tmp_path):
    result = explore(build_fuzzer(tmp_path, engine=LIBFUZZER), corpus(2))
    assert outcomes(result)[Outcome.SERVED]
