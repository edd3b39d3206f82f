"""The signer of outgoing requests agrees with AWS's example and with the store's verifier."""

import pytest

from atoll.aws.signer import Signer, canonical_query
from storage.s3.errors import S3Error
from storage.s3.signing.payload import EMPTY_SHA256
from storage.s3.signing.request import SignedRequest
from storage.s3.signing.scheme import read_claim

NOW_S = 1_369_353_600  # 2013-05-24
SIGNER = Signer(
    access_key="AKIAIOSFODNN7EXAMPLE",
    secret="wJalrXUtnFEMI/K7MDENG/bPxRfiCYEXAMPLEKEY",
    host="examplebucket.s3.amazonaws.com",
    region="us-east-1",
    service="s3",
)


def test_the_example_of_the_s3_api_reference():
    target = "/?" + canonical_query({"prefix": "J", "max-keys": "2"})
    headers = SIGNER.signed_headers("GET", target, {}, EMPTY_SHA256.decode(), NOW_S)
    signature = "34b48302e7b5fa45bde8084f4b7868a86f0a534bc59db6670ed5711ef69dc6f7"
    assert headers["authorization"].endswith(f"Signature={signature}")


@pytest.mark.parametrize("value", ["plain", " two  spaces ", "voilà", "Å"])
def test_the_store_accepts_what_is_signed(value):
    query = canonical_query({"b": "x y/+", "a-b": "", "a": "é"})
    metadata = {"x-amz-meta-note": value.encode().decode("latin-1")}
    sent = SIGNER.signed_headers("PUT", f"/a%20b?{query}", metadata, "UNSIGNED-PAYLOAD", NOW_S)
    headers = [(name.encode(), text.encode("latin-1")) for name, text in sent.items()]
    request = SignedRequest(
        "PUT", b"/a%20b", query.encode(), [*headers, (b"host", SIGNER.host.encode())]
    )
    claim = read_claim(request, allow_v2=False)
    claim.check_terms(request, NOW_S, "us-east-1", "s3")
    claim.check_signature(request, SIGNER.secret)
    with pytest.raises(S3Error):
        claim.check_signature(request, "another secret")
