"""Hashes, one-time passwords, signatures of others' requests, and how often one may guess."""

import random
from base64 import b32encode, urlsafe_b64encode

import pytest
from botocore.auth import SigV4Auth
from botocore.awsrequest import AWSRequest
from botocore.credentials import Credentials
from hypothesis import given, settings
from hypothesis import strategies as st

from identity.credentials.passwords import FOR_MACHINES, Cost, hash_secret, is_secret
from identity.credentials.signatures import is_ec2_signature, is_s3_signature
from identity.credentials.totp import is_passcode
from identity.service.login_throttle import KNOWN_MAX, LoginThrottle
from identity.service.methods import NOBODY

SOURCE = random.Random(3)
# scrypt uses the secret as an HMAC key, which is padded with zero bytes, so trailing ones are lost.
SECRETS = st.text().map(lambda text: text.rstrip("\0"))


@settings(max_examples=25)
@given(SECRETS, SECRETS)
def test_only_the_secret_fits_its_hash(secret: str, other: str) -> None:
    kept = hash_secret(secret, FOR_MACHINES, SOURCE)
    assert is_secret(secret, kept)
    assert is_secret(other, kept) == (other == secret)


def test_the_cost_stands_in_the_hash() -> None:
    """So it can change, and old hashes stay good (golden one of scrypt, RFC 7914)."""
    kept = hash_secret("x", Cost(5, 4, 2), SOURCE)
    assert kept.startswith("$scrypt$ln=5,r=4,p=2$")
    golden = "$scrypt$ln=10,r=8,p=16$TmFDbA$/bq+HJ00cgB4VucZDQHp/nxq18vII3gw53N2Y0s3MWI"
    assert is_secret("password", golden)


def test_nobody_has_a_password() -> None:
    assert not is_secret("", NOBODY)


def test_what_is_no_hash_is_an_error() -> None:
    with pytest.raises(ValueError, match="unknown form"):
        is_secret("x", "$2b$12$abc")


@pytest.mark.parametrize(
    ("now_s", "code"),
    [(59, "287082"), (1111111109, "081804"), (1234567890, "005924"), (20000000000, "353130")],
)
def test_one_time_passwords(now_s: int, code: str) -> None:
    """The vectors of RFC 6238, appendix B, cut to six digits."""
    secret = b32encode(b"12345678901234567890").decode()
    assert is_passcode(code, secret, now_s)
    assert is_passcode(code, secret, now_s + 30)
    assert not is_passcode(code, secret, now_s + 90)
    assert not is_passcode("000000", secret, now_s)
    assert not is_passcode(code, "no base32!", now_s)


@pytest.mark.parametrize("method", ["GET", "POST"])
def test_signatures_of_version_4(method: str) -> None:
    """As botocore signs, and as a service in front of identity describes the request."""
    request = AWSRequest(method, "http://ec2.example/services/Cloud", data="a=b")
    if method == "GET":
        request.params = {"Action": "DescribeInstances", "Filter": "a b/~"}
    SigV4Auth(Credentials("AK", "secret"), "ec2", "here").add_auth(request)
    headers = dict(request.headers)
    described = {
        "host": "ec2.example",
        "verb": method,
        "path": "/services/Cloud",
        "params": dict(request.params or {}),
        "headers": {**headers, "Host": "ec2.example"},
        "body_hash": SigV4Auth(Credentials("AK", "secret"), "ec2", "here").payload(request),
        "signature": headers["Authorization"].rpartition("Signature=")[2],
    }
    assert is_ec2_signature(described, "secret")
    assert not is_ec2_signature(described, "other")
    assert not is_ec2_signature({**described, "path": "/else"}, "secret")
    assert not is_ec2_signature({}, "secret")


def test_signatures_of_version_2() -> None:
    """The example of "Signature Version 2 signing process" (AWS General Reference)."""
    described = {
        "host": "elasticmapreduce.amazonaws.com",
        "verb": "GET",
        "path": "/",
        "params": {
            "AWSAccessKeyId": "AKIAIOSFODNN7EXAMPLE",
            "Action": "DescribeJobFlows",
            "SignatureMethod": "HmacSHA256",
            "SignatureVersion": "2",
            "Timestamp": "2011-10-03T15:19:30",
            "Version": "2009-03-31",
        },
        "signature": "i91nKc4PWAt0JJIdXwz9HxZCJDdiy6cf/Mj6vPxyYIs=",
    }
    assert is_ec2_signature(described, "wJalrXUtnFEMI/K7MDENG/bPxRfiCYEXAMPLEKEY")
    assert not is_ec2_signature(described, "wJalrXUtnFEMI/K7MDENG/bPxRfiCYEXAMPLEKE")


def test_signatures_for_s3() -> None:
    """The GET of "Signing and authenticating REST requests" (Amazon S3 developer guide)."""
    signed = b"GET\n\n\nTue, 27 Mar 2007 19:36:42 +0000\n/awsexamplebucket1/photos/puppy.jpg"
    text = urlsafe_b64encode(signed).decode()
    secret = "wJalrXUtnFEMI/K7MDENG/bPxRfiCYEXAMPLEKEY"
    assert is_s3_signature(text, "qgk2+6Sv9/oM7G3qLEjTH1a1l1g=", secret)
    assert not is_s3_signature(text, "qgk2+6Sv9/oM7G3qLEjTH1a1l1h=", secret)
    assert not is_s3_signature("!", "", secret)


def test_guesses_come_back_with_time() -> None:
    guesses = LoginThrottle(per_minute_max=3)
    for _ in range(3):
        assert guesses.wait_s("ann", "1.2.3.4", 0) == 0
        guesses.note("ann", "1.2.3.4", 0)
    assert guesses.wait_s("ann", "1.2.3.4", 0) == pytest.approx(20)
    assert guesses.wait_s("ann", "1.2.3.5", 0) == 0, "the user can log in from elsewhere"
    assert guesses.wait_s("bob", "1.2.3.4", 0) == 0
    assert guesses.wait_s("ann", "1.2.3.4", 20.01) == 0


def test_guesses_are_forgotten_before_memory_is_full() -> None:
    guesses = LoginThrottle(per_minute_max=1)
    for number in range(KNOWN_MAX + 1):
        guesses.note(str(number), "", 0)
    assert guesses.wait_s("0", "", 0) == 0
    assert guesses.wait_s(str(KNOWN_MAX), "", 0) > 0
