"""Operations that change the store and the model. One that does not apply to a key does nothing."""

import json
import time
from collections.abc import Callable
from dataclasses import replace
from functools import partial
from urllib.parse import quote

from tests.model_checker.buckets import SEGMENTS, Bucket
from tests.model_checker.client import parse_xml
from tests.model_checker.model import ENABLED, NULL, SUSPENDED, Version, current, expect
from tests.model_checker.reads import key_headers, md5

SIZES_BYTES = (1, 200, 200, 5000, 20_000, 70_000, 140_000)
"""In the index and in packs; within one block, and across several."""


def _data(bucket: Bucket) -> bytes:
    return bucket.random.randbytes(bucket.random.choice(SIZES_BYTES))


def _label(bucket: Bucket) -> str:
    return bucket.random.randbytes(6).hex()


def _new_version(bucket: Bucket) -> Version:
    data = _data(bucket) if bucket.random.random() < 0.9 else b""
    return Version(data, etag=md5(data), label=_label(bucket))


def _s3_headers(bucket: Bucket, label: str) -> dict[str, str]:
    is_cold = bucket.random.random() < 0.2
    return {"x-amz-meta-label": label} | ({"x-amz-storage-class": "GLACIER"} if is_cold else {})


def _choose_version(bucket: Bucket, key: str) -> Version | None:
    versions = [version for version in bucket.model.histories[key] if version.is_self_contained]
    return bucket.random.choice(versions or [None])


def _choose_source(bucket: Bucket) -> tuple[Version | None, dict[str, str]]:
    """Return any version with data, and the headers that name it as the source of a copy."""
    if not (versions := list(bucket.model.versions())):
        return None, {}
    key, version = bucket.random.choice(versions)
    source = {"x-amz-copy-source": f"{bucket.name}/{quote(key)}?versionId={version.id}"}
    return version, source | key_headers(version, "x-amz-copy-source")


def _create(bucket: Bucket, key: str, version: Version, send: Callable) -> None:
    with bucket.model.writing(key, bucket.model.with_new(key, version)):
        headers = send().headers
    version_id = headers.get("x-amz-version-id") or headers.get("x-object-version-id") or NULL
    bucket.model.identify(key, version_id)


def put(bucket: Bucket, key: str) -> None:
    version = replace(_new_version(bucket), tag=_label(bucket))
    headers = _s3_headers(bucket, version.label) | {"x-amz-tagging": f"tag={version.tag}"}
    if (chance := bucket.random.random()) < 0.15:
        version = replace(version, etag=None, has_customer_key=True)
    elif chance < 0.3:
        headers["x-amz-server-side-encryption"] = "AES256"
    elif chance < 0.45:
        version = replace(version, etag=None)
        headers["x-amz-server-side-encryption"] = "aws:kms"
    headers |= key_headers(version)
    _create(bucket, key, version, partial(bucket.s3, "PUT", key, {}, headers, version.data))


def put_conditionally(bucket: Bucket, key: str) -> None:
    old, version = current(bucket.model.histories[key]), _new_version(bucket)
    condition = {"if-none-match": "*"}
    if old:
        bucket.s3("PUT", key, {}, condition, b"refused", statuses=[412])
        condition = {"if-match": old.etag} if old.etag else {}
    headers = _s3_headers(bucket, version.label) | condition
    _create(bucket, key, version, partial(bucket.s3, "PUT", key, {}, headers, version.data))


def copy(bucket: Bucket, key: str) -> None:
    source, headers = _choose_source(bucket)
    if source:
        version = Version(source.data, label=_label(bucket), tag=source.tag)
        headers |= _s3_headers(bucket, version.label) | {"x-amz-metadata-directive": "REPLACE"}
        _create(bucket, key, version, partial(bucket.s3, "PUT", key, {}, headers))


def start_upload(bucket: Bucket, key: str) -> None:
    label, parts = _label(bucket), [_data(bucket)]
    response = bucket.s3("POST", key, {"uploads": ""}, _s3_headers(bucket, label))
    upload = {"uploadId": parse_xml(response).findtext("UploadId")}
    bucket.s3("PUT", key, upload | {"partNumber": "1"}, body=parts[0])
    source, headers = _choose_source(bucket)
    if source and source.data:
        bucket.s3("PUT", key, upload | {"partNumber": "2"}, headers)
        parts.append(source.data)
    bucket.uploads.append((key, upload, label, parts))


def complete_upload(bucket: Bucket, _key: str) -> None:
    if not bucket.uploads:
        return
    key, upload, label, parts = bucket.uploads.pop(0)
    if key in bucket.model.uncertain:
        return
    bucket.trace[key].append("completion")
    etags = [md5(part) for part in parts]
    etag = f"{md5(bytes.fromhex(''.join(etags)))}-{len(parts)}"
    entries = "".join(
        f"<Part><PartNumber>{number}</PartNumber><ETag>{part}</ETag></Part>"
        for number, part in enumerate(etags, 1)
    )
    body = f"<CompleteMultipartUpload>{entries}</CompleteMultipartUpload>".encode()
    version = Version(b"".join(parts), "multipart", etag, label)
    _create(bucket, key, version, partial(bucket.s3, "POST", key, upload, body=body))


def delete(bucket: Bucket, key: str) -> None:
    _create(bucket, key, Version(None), partial(bucket.s3, "DELETE", key))


def delete_version(bucket: Bucket, key: str) -> None:
    if history := bucket.model.histories[key]:
        version = bucket.random.choice(history)
        if version.is_held or version.is_retained:
            bucket.s3("DELETE", key, {"versionId": version.id}, statuses=[403])
        if version.is_held:
            return
        bypass = {"x-amz-bypass-governance-retention": "true"} if version.is_retained else {}
        with bucket.model.writing(key, bucket.model.without(key, version)):
            bucket.s3("DELETE", key, {"versionId": version.id}, bypass)


def _change(bucket: Bucket, key: str, version: Version, subresource: str, document: str) -> None:
    with bucket.model.writing(key, bucket.model.with_changed(key, version)):
        bucket.s3("PUT", key, {subresource: "", "versionId": version.id}, body=document.encode())


def set_tag(bucket: Bucket, key: str) -> None:
    if version := _choose_version(bucket, key):
        version = replace(version, tag=_label(bucket))
        tag = f"<Tag><Key>tag</Key><Value>{version.tag}</Value></Tag>"
        _change(bucket, key, version, "tagging", f"<Tagging><TagSet>{tag}</TagSet></Tagging>")


def switch_hold(bucket: Bucket, key: str) -> None:
    if "lock" in bucket.features and (version := _choose_version(bucket, key)):
        document = f"<LegalHold><Status>{'OFF' if version.is_held else 'ON'}</Status></LegalHold>"
        _change(bucket, key, replace(version, is_held=not version.is_held), "legal-hold", document)


def retain(bucket: Bucket, key: str) -> None:
    if "lock" in bucket.features and (version := _choose_version(bucket, key)):
        until = f"<RetainUntilDate>{time.gmtime().tm_year + 2}-01-01T00:00:00Z</RetainUntilDate>"
        document = f"<Retention><Mode>GOVERNANCE</Mode>{until}</Retention>"
        _change(bucket, key, replace(version, is_retained=True), "retention", document)


def put_expiring(bucket: Bucket, _key: str) -> None:
    """Write a new key that either a lifecycle rule or Swift's expirer must delete."""
    if "expiration" in bucket.features:
        prefix, headers = bucket.random.choice(
            (("expiring", {}), ("timed", {"x-delete-after": "5"}))
        )
        key, version = f"{prefix}/{_label(bucket)}", _new_version(bucket)
        bucket.model.uncertain[key] = (version,), ()
        bucket.model.expiring.append(key)
        bucket.swift("PUT", key, {}, headers, version.data)


def switch_versioning(bucket: Bucket, _key: str) -> None:
    if "suspension" in bucket.features:
        bucket.set_versioning(SUSPENDED if bucket.model.versioning == ENABLED else ENABLED)


def _swift_create(bucket: Bucket, key: str, version: Version, query, headers, body=b"") -> None:
    headers = headers | {"x-object-meta-label": version.label}
    _create(bucket, key, version, partial(bucket.swift, "PUT", key, query, headers, body))


def swift_put(bucket: Bucket, key: str) -> None:
    version = _new_version(bucket)
    _swift_create(bucket, key, version, {}, {}, version.data)


def swift_put_composite(bucket: Bucket, key: str) -> None:
    kind, label = bucket.random.choice(("static", "dynamic", "symlink")), _label(bucket)
    prefix = f"{SEGMENTS}/{label}/"
    segments = {prefix + name: _data(bucket) for name in ("1" if kind == "symlink" else "12")}
    for path, data in segments.items():
        bucket.client.swift("PUT", path, {}, {"x-object-meta-label": label}, data)
    manifest = json.dumps([{"path": path} for path in segments]).encode()
    request = {
        "static": ({"multipart-manifest": "put"}, {}, manifest),
        "dynamic": ({}, {"x-object-manifest": prefix}),
        "symlink": ({}, {"x-symlink-target": f"{prefix}1"}),
    }[kind]
    _swift_create(bucket, key, Version(b"".join(segments.values()), kind, label=label), *request)


def swift_copy(bucket: Bucket, key: str) -> None:
    visible = bucket.model.visible()
    if sources := [name for name, version in visible.items() if not version.has_customer_key]:
        source = bucket.random.choice(sources)
        version = Version(visible[source].data, label=_label(bucket))
        _swift_create(bucket, key, version, {}, {"x-copy-from": quote(f"{bucket.name}/{source}")})


def swift_delete(bucket: Bucket, key: str) -> None:
    model, marker = bucket.model, Version(None)
    if not current(model.histories[key]):
        return
    if model.with_new(key, marker) == (marker,):  # Swift keeps no null marker that hides nothing
        with model.writing(key, ()):
            bucket.swift("DELETE", key)
    else:
        _create(bucket, key, marker, partial(bucket.swift, "DELETE", key))


def publish_and_revoke(bucket: Bucket, _key: str) -> None:
    """Each API, on any node, shows at once what either API has published or revoked."""
    if "publication" not in bucket.features:
        return
    s3 = partial(bucket.client.s3, path=bucket.name, query={"policy": ""})
    swift = partial(bucket.client.swift, path=bucket.name)
    read = {"Effect": "Allow", "Principal": "*", "Action": "s3:GetObject"}
    policy = json.dumps({"Statement": [read | {"Resource": f"arn:aws:s3:::{bucket.name}/*"}]})
    for acl, through_s3 in (
        (".r:*", partial(s3, "PUT", body=policy.encode())),
        ("", partial(s3, "DELETE")),
    ):
        bucket.random.choice(
            (through_s3, partial(swift, "POST", headers={"x-container-read": acl}))
        )()
        expect("the read ACL", swift("HEAD").headers.get("x-container-read", ""), acl)
        s3("GET", statuses=[200 if acl else 404])


WEIGHTS = {
    put: 6,
    put_conditionally: 2,
    copy: 2,
    start_upload: 2,
    complete_upload: 2,
    delete: 2,
    delete_version: 4,
    set_tag: 3,
    switch_hold: 3,
    retain: 2,
    put_expiring: 2,
    switch_versioning: 1,
    swift_put: 2,
    swift_put_composite: 2,
    swift_copy: 2,
    swift_delete: 1,
    publish_and_revoke: 1,
}
