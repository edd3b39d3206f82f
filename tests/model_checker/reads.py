"""Operations that read from the store, and compare the response with the model."""

import base64
import hashlib
import json

from tests.model_checker.buckets import Bucket
from tests.model_checker.client import content_md5, parse_xml
from tests.model_checker.model import Version, Violation, current, expect

BURST_READS = 16
_CUSTOMER_KEY = bytes(range(32))


def md5(data: bytes) -> str:
    return hashlib.md5(data, usedforsecurity=False).hexdigest()


def fingerprint(data: bytes) -> str:
    return f"{len(data)} bytes with MD5 {md5(data)}"


def key_headers(version: Version, prefix: str = "x-amz") -> dict[str, str]:
    """Return the headers of SSE-C, if the version needs them."""
    if not version.has_customer_key:
        return {}
    name = f"{prefix}-server-side-encryption-customer"
    return {
        f"{name}-algorithm": "AES256",
        f"{name}-key": base64.b64encode(_CUSTOMER_KEY).decode(),
        f"{name}-key-md5": content_md5(_CUSTOMER_KEY),
    }


def check_version(bucket: Bucket, key: str, version: Version, query: dict[str, str]) -> None:
    response = bucket.s3("GET", key, query, key_headers(version))
    subject, headers = f"{key} {version}", response.headers
    expect(f"data of {subject}", fingerprint(response.body), fingerprint(version.data))
    expect(f"metadata of {subject}", headers.get("x-amz-meta-label", ""), version.label)
    is_held = headers.get("x-amz-object-lock-legal-hold") == "ON"
    expect(f"legal hold of {subject}", is_held, version.is_held)
    expect(f"retention of {subject}", "x-amz-object-lock-mode" in headers, version.is_retained)
    if version.etag:
        expect(f"ETag of {subject}", headers["etag"].strip('"'), version.etag)
    if version.tag or "x-amz-tagging-count" in headers:
        tags = parse_xml(bucket.s3("GET", key, query | {"tagging": ""}))
        expect(f"tag of {subject}", tags.findtext(".//Value", ""), version.tag)


def get(bucket: Bucket, key: str) -> None:
    if version := current(bucket.model.histories[key]):
        check_version(bucket, key, version, {})
    else:
        bucket.s3("GET", key, statuses=[404])


def burst(bucket: Bucket, key: str) -> None:
    """Read a key that may just have changed, and others, so quickly that one node keeps a grant."""
    histories = bucket.model.histories
    plain = [name for name, one in histories.items() if (v := current(one)) and not key_headers(v)]
    names = bucket.random.choices(plain, k=BURST_READS) if plain else []
    if key in histories:  # not after a write with an unknown outcome
        names = [key, *names, key]
    bucket.client.stays = True
    try:
        for name in names:
            get(bucket, name)
    finally:
        bucket.client.stays = False


def get_range(bucket: Bucket, key: str) -> None:
    if versions := [version for version in bucket.model.histories[key] if version.data]:
        version = bucket.random.choice(versions)
        first, last = sorted(bucket.random.choices(range(len(version.data)), k=2))
        headers = key_headers(version) | {"range": f"bytes={first}-{last}"}
        body = bucket.s3("GET", key, {"versionId": version.id}, headers).body
        expected = version.data[first : last + 1]
        expect(f"bytes {first}-{last} of {version}", fingerprint(body), fingerprint(expected))


def swift_get(bucket: Bucket, key: str) -> None:
    version = current(bucket.model.histories[key])
    if version is None or version.has_customer_key:
        bucket.swift("GET", key, statuses=[403 if version else 404])
        return
    response = bucket.swift("GET", key)
    expect(f"data of {version}", fingerprint(response.body), fingerprint(version.data))
    expect(f"metadata of {version}", response.headers.get("x-object-meta-label", ""), version.label)


def _listing_query(bucket: Bucket) -> dict[str, str]:
    choice = bucket.random.choice
    return {"prefix": choice(("", "", "a", "a/", "ä")), "delimiter": choice(("", "/"))}


def list_objects(bucket: Bucket, _key: str) -> None:
    query, names, visible = _listing_query(bucket), [], bucket.model.visible()
    paging = {"list-type": "2", "max-keys": bucket.random.choice(("3", "1000"))}
    for page in bucket.client.s3_pages(bucket.name, query | paging):
        entries = page.findall("Contents/Key") + page.findall("CommonPrefixes/Prefix")
        names += sorted(entry.text for entry in entries)
        for entry in page.findall("Contents"):
            if version := visible.get(entry.findtext("Key")):
                etag = version.etag and entry.findtext("ETag").strip('"')
                listed = int(entry.findtext("Size")), etag
                expect(f"listing entry of {version}", listed, (len(version.data), version.etag))
    bucket.model.check_listing(names, **query)


def swift_list(bucket: Bucket, _key: str) -> None:
    query, model = _listing_query(bucket), bucket.model
    response = bucket.client.swift("GET", bucket.name, query | {"format": "json"})
    names = [entry.get("name") or entry["subdir"] for entry in json.loads(response.body)]
    model.check_listing(names, **query)
    if "import" in bucket.features:
        return  # the count includes only what was copied
    count, certain = int(response.headers["x-container-object-count"]), len(model.visible())
    if not certain <= count <= certain + len(model.uncertain):
        raise Violation(f"the container counts {count} objects instead of {certain}")


def list_versions(bucket: Bucket, _key: str) -> None:
    query, listed = {"versions": "", "max-keys": bucket.random.choice(("11", "1000"))}, {}
    for page in bucket.client.s3_pages(bucket.name, query):
        for entry in page.findall("*[VersionId]"):
            is_latest, is_marker = entry.findtext("IsLatest") == "true", entry.tag == "DeleteMarker"
            versions = listed.setdefault(entry.findtext("Key"), [])
            versions.append((entry.findtext("VersionId"), is_latest, is_marker))
    for key, history in bucket.model.histories.items():
        expected = [(entry.id, entry is history[0], entry.data is None) for entry in history]
        expect(f"versions of {key} after {bucket.trace[key]}", listed.pop(key, []), expected)
    expect("keys that nobody wrote", listed.keys() - bucket.model.uncertain.keys(), set())


def list_metadata(bucket: Bucket, key: str) -> None:
    versions = {version.id: version for version in bucket.model.histories[key]}
    query = {"versions": "", "metadata": "true", "prefix": key}
    for page in bucket.client.s3_pages(bucket.name, query):
        for entry in page.findall("Version[UserMetadata]"):  # older releases send none
            if entry.findtext("Key") == key and (
                version := versions.get(entry.findtext("VersionId"))
            ):
                label = entry.findtext("UserMetadata/X-Amz-Meta-Label", "")
                listed = label, entry.findtext("UserTags", "").removeprefix("tag=")
                expect(f"listed metadata of {key} {version}", listed, (version.label, version.tag))


WEIGHTS = {
    get: 5,
    get_range: 3,
    swift_get: 3,
    list_objects: 2,
    swift_list: 1,
    list_versions: 1,
    list_metadata: 1,
}
