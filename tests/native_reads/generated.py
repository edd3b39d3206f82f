"""Objects of every kind, and random requests for them, valid and not."""

import time
from datetime import UTC, datetime, timedelta
from email.utils import formatdate
from typing import NamedTuple
from unittest.mock import patch
from urllib.parse import quote

from botocore import auth
from botocore.awsrequest import AWSRequest
from botocore.config import Config
from botocore.credentials import Credentials

from tests.distinct import distinct_bytes
from tests.native_reads.store import REGION, encode

PART_BYTES = 300_001
DESCRIBED = {
    "ContentType": "text/plain; charset=utf-8",
    "CacheControl": "max-age=60",
    "ContentDisposition": 'attachment; filename="a b.txt"',
    "ContentEncoding": "gzip",
    "ContentLanguage": "de",
    "Expires": datetime(2040, 1, 1, tzinfo=UTC),
    "Metadata": {"Zebra": "last", "apple": "two  spaces", "empty": ""},
}
NATIVE = {
    "a/empty": (0, {}),
    "a/inline": (100, {}),
    "a/packed": (70_000, {}),
    "a/file": (1_300_000, {}),
    "a/described": (3000, DESCRIBED),
    "a/tagged": (3000, {"Tagging": "a=1&b=2"}),
    "a/sha256": (3000, {"ChecksumAlgorithm": "SHA256"}),
    "a/ü ☃+&=%?#;~*'/..//x/": (3000, {}),
    "a/" + "long" * 250: (10, {}),
    "b/outside": (3000, {}),
}
"""Size and attributes of objects that the front must be able to serve, besides "a/parts"."""
OTHERS = {
    "a/encrypted": (3000, {"ServerSideEncryption": "AES256"}),
    "a/redirect": (10, {"WebsiteRedirectLocation": "/elsewhere"}),
    "a/infrequent": (10, {"StorageClass": "STANDARD_IA"}),
    "a/unicode": (10, {"Metadata": {"name": "=?UTF-8?B?w7w=?="}}),
}


class Stored(NamedTuple):
    name: str
    data: bytes
    etag: str
    version: str


def fill_bucket(s3, bucket, is_versioned):
    """Create a bucket, and return its objects. Versions that are not current come first."""
    s3.create_bucket(Bucket=bucket, ObjectLockEnabledForBucket=is_versioned)
    objects = []

    def put(name, size_bytes, attributes):
        data = distinct_bytes(size_bytes, (bucket, len(objects)))
        response = s3.put_object(Bucket=bucket, Key=name, Body=data, **attributes)
        objects.append(Stored(name, data, response["ETag"], response.get("VersionId", "null")))

    if is_versioned:
        put("a/packed", 60_000, {})
        put("a/deleted", 10, {})
        s3.delete_object(Bucket=bucket, Key="a/deleted")
        until = datetime.now(UTC) + timedelta(days=1)
        lock = {"ObjectLockMode": "GOVERNANCE", "ObjectLockRetainUntilDate": until}
        put("a/locked", 10, {**lock, "ObjectLockLegalHoldStatus": "ON"})
    for name, (size_bytes, attributes) in (NATIVE | OTHERS).items():
        put(name, size_bytes, attributes)
    put("a/retagged", 10, {})
    tags = {"TagSet": [{"Key": "late", "Value": "1"}]}
    s3.put_object_tagging(Bucket=bucket, Key="a/retagged", Tagging=tags)
    return [*objects, _upload_parts(s3, bucket)]


def _upload_parts(s3, bucket):
    data, parts = distinct_bytes(3 * PART_BYTES - 7, bucket), []
    upload = {"Bucket": bucket, "Key": "a/parts"}
    upload["UploadId"] = s3.create_multipart_upload(**upload, ChecksumAlgorithm="CRC32")["UploadId"]
    for number, start in enumerate(range(0, len(data), PART_BYTES), 1):
        part = s3.upload_part(**upload, PartNumber=number, Body=data[start : start + PART_BYTES])
        parts.append({"PartNumber": number, **{k: part[k] for k in ("ETag", "ChecksumCRC32")}})
    response = s3.complete_multipart_upload(**upload, MultipartUpload={"Parts": parts})
    return Stored("a/parts", data, response["ETag"], response.get("VersionId", "null"))


class Generated(NamedTuple):
    """A request, the object that it names, and the labels of what is special about it."""

    request: bytes
    stored: Stored
    labels: set[str]


def _range(rng, size):
    edges = [0, 1, 65_535, 65_536, 262_144, PART_BYTES, size - 1, size, size + 1]
    first, last = sorted(abs(rng.choice([*edges, rng.randint(0, size)])) for _ in range(2))
    valid = [f"bytes={first}-{last}", f"bytes={first}-", f"bytes=-{last}"]
    odd = [f"bytes={last}-{first}", "bytes=0-1,3-4", "bytes=-", "lines=1-2", "Bytes=0-0"]
    odd += ["bytes= 0-1", "bytes=0-" + "9" * 25, "bytes=00-01", "bytes=+0-1", "bytes=-0"]
    return rng.choice(valid if rng.random() < 0.8 else odd)


def _etags(rng, etag):
    odd = [etag.strip('"'), f"W/{etag}", f'"other", {etag}', etag.upper(), etag[:-2] + '"', '""']
    return rng.choice([etag, etag, "*", '"other"', rng.choice(odd)])


def _date(rng):
    at_s = time.time() + rng.choice([-86_400, -rng.randrange(20), 86_400])
    odd = ["yesterday", time.asctime(time.gmtime(at_s)), "Tue, 31 Feb 2026 00:00:00 GMT"]
    odd += [formatdate(at_s), "Thu, 01 Jan 1970 00:00:00 GMT", "Mon, 01 Jan 2024 24:00:61 GMT"]
    return formatdate(at_s, usegmt=True) if rng.random() < 0.8 else rng.choice(odd)


def _headers(rng, stored):
    candidates = {
        "Range": (0.3, _range(rng, len(stored.data))),
        "If-Match": (0.1, _etags(rng, stored.etag)),
        "If-None-Match": (0.1, _etags(rng, stored.etag)),
        "If-Modified-Since": (0.1, _date(rng)),
        "If-Unmodified-Since": (0.1, _date(rng)),
        "x-amz-checksum-mode": (0.3, rng.choice(["ENABLED", "ENABLED", "enabled", "no"])),
        "User-Agent": (0.3, rng.choice(["a  b", "x" * 300, "caf\xe9"])),
        "X-Forwarded-For": (0.03, "192.0.2.1"),
        "Connection": (0.02, rng.choice(["close", "Keep-Alive"])),
        "If-Range": (0.01, stored.etag),
        "Origin": (0.01, "https://example.test"),
        "X-Auth-Token": (0.01, "none"),
        "x-amz-expected-bucket-owner": (0.01, "000000000000"),
    }
    return {name: value for name, (share, value) in candidates.items() if rng.random() < share}


def _query(rng, stored):
    candidates = {
        "versionId": (0.2, rng.choice([stored.version] * 4 + ["null", "0" * 32, "x", ""])),
        "response-content-type": (0.05, rng.choice(["text/x; a=b", "a\r\nb: c", "é", " a "])),
        "response-content-disposition": (0.05, 'inline; filename="a+b"'),
        "response-expires": (0.02, "soon"),
        "x-id": (0.1, rng.choice(["GetObject", "PutObject"])),
        "partNumber": (0.02, "1"),
        rng.choice(["acl", "tagging", "unknown"]): (0.02, ""),
    }
    return {name: value for name, (share, value) in candidates.items() if rng.random() < share}


def _path(rng, name):
    if rng.random() < 0.9:
        return quote(name)
    plain = quote(name)
    odd = [quote(name, safe=""), plain.lower(), "".join(f"%{byte:02x}" for byte in name.encode())]
    odd += [f"/{plain}", f"{plain}/", f"{plain}%00", f"{plain}%ff", f"{plain}%", "a/../b/outside"]
    return rng.choice([*odd, quote(name, safe="/+&=;*'"), "a/missing"])


def _sign(rng, key, request, labels):
    """Sign a request in one of several ways, of which some are wrong."""
    fault = rng.choice(["secret", "region", "time", "token"]) if rng.random() < 0.08 else ""
    secret = key.secret_key + "x" * (fault == "secret")
    token = key.token if fault != "token" else None if key.token else "token"
    signing = Credentials(key.access_key, secret, token), "s3", REGION + "x" * (fault == "region")
    signer = auth.S3SigV4Auth(*signing)
    if rng.random() < 0.3:
        labels.add("presigned")
        signer = auth.S3SigV4QueryAuth(*signing, rng.choice([600, 600, 604_800, 604_801]))
    elif rng.random() < 0.3:
        request.context["client_config"] = Config(s3={"payload_signing_enabled": False})
    skew_s = rng.choice([-1200, 1200, -700]) if fault == "time" else 0
    now = datetime.now(UTC).replace(tzinfo=None) + timedelta(seconds=skew_s)
    with patch.object(auth, "get_current_datetime", lambda: now):
        signer.add_auth(request)


def _damage(rng, request):
    """Change a request after it was signed, but keep the end of its head."""
    line, *headers = request[:-4].split(b"\r\n")
    at = rng.randrange(len(headers))
    kind = rng.randrange(6)
    if kind == 0:
        headers.append(headers[at])
    elif kind == 1 and len(headers) > 1:
        del headers[at]
    elif kind == 2:
        headers.append(rng.choice([b"x-amz-checksum-mode: ENABLED", b"Range: bytes=1-2"]))
    elif kind == 3:
        headers[at] = headers[at].replace(b": ", rng.choice([b":", b":\t", b" : ", b":   "]), 1)
    else:
        lines = [line, *headers]
        at = rng.randrange(len(lines))
        # With another name, a query's signature would not be hidden in the access log.
        offset = rng.randrange(5 if at == 0 else 0, len(lines[at].partition(b"?")[0]))
        lines[at] = (
            lines[at][:offset] + bytes([rng.choice(b"0aA /%,;=\t\xff")]) + lines[at][offset + 1 :]
        )
        line, *headers = lines
    return b"\r\n".join([line, *headers]) + b"\r\n\r\n"


def generate(rng, key, host, base, objects):
    """Return a random read of one of the objects, whose names follow `base` in paths."""
    stored = rng.choice(objects)
    method, headers, query = rng.choice(["GET", "HEAD"]), _headers(rng, stored), _query(rng, stored)
    labels = {method, stored.name, *headers, *query}
    target = base + _path(rng, stored.name)
    if query:
        target += "?" + "&".join(f"{name}={quote(text, safe='')}" for name, text in query.items())
    request = AWSRequest(method, f"http://{host}{target}", {"Host": host, **headers})
    if key is not None:
        _sign(rng, key, request, labels)
    encoded = encode(method, request.url.removeprefix(f"http://{host}"), request.headers)
    return Generated(_damage(rng, encoded) if rng.random() < 0.12 else encoded, stored, labels)
