"""`mc anonymous`, and what callers without a key can then do."""

import json

from tests.minio_comparison.callers import ANONYMOUS, ROOT, USER
from tests.minio_comparison.rows import FAILS, Row, allow, mc, policy, sdk

DENIED = "AccessDenied"
INBOX, OPEN, SITE = ({"Bucket": name} for name in ("app-inbox", "open", "site"))
SCAN, PAGE = {"Key": "scan.pdf"}, {"Key": "www/index.html"}


def set_policy(*statements):
    public = ({**statement, "Principal": {"AWS": ["*"]}} for statement in statements)
    return sdk("put_bucket_policy", **SITE, Policy=json.dumps(policy(*public)))


ROWS = [
    Row(ROOT, mc("mb m/app-inbox m/open m/site")),
    Row(ANONYMOUS, sdk("list_buckets"), DENIED),
    Row(ANONYMOUS, sdk("create_bucket", Bucket="anybodys"), DENIED),
    Row(ANONYMOUS, sdk("put_object", **INBOX, **SCAN, Body=b"scan"), DENIED),
    Row(ROOT, mc("anonymous get m/app-inbox", "[0].permission")),
    # upload
    Row(ROOT, mc("anonymous set upload m/app-inbox")),
    Row(ROOT, mc("anonymous get m/app-inbox", "[0].permission")),
    Row(ANONYMOUS, sdk("put_object", "ETag", **INBOX, **SCAN, Body=b"scan")),
    Row(ANONYMOUS, sdk("get_object", **INBOX, **SCAN), DENIED),
    Row(ANONYMOUS, sdk("list_objects_v2", **INBOX), DENIED),
    Row(ROOT, sdk("get_object", "Body", **INBOX, **SCAN)),
    Row(USER, sdk("get_object", "Body", **INBOX, **SCAN)),
    Row(ANONYMOUS, sdk("put_object", **INBOX, Key="acl", Body=b"acl", ACL="public-read")),
    Row(ANONYMOUS, sdk("get_object", **INBOX, Key="acl"), DENIED),
    Row(ROOT, mc("cp m/app-inbox/scan.pdf m/site/www/index.html")),
    # public
    Row(ROOT, mc("anonymous set public m/open")),
    Row(ANONYMOUS, mc("cp note m/open/", note=b"a note")),
    Row(ANONYMOUS, sdk("get_object", "Body", **OPEN, Key="note")),
    Row(ANONYMOUS, mc("ls m/open", "[].[key, size]")),
    Row(ANONYMOUS, sdk("get_object", **OPEN, Key="missing"), "NoSuchKey"),
    Row(ANONYMOUS, sdk("get_bucket_policy", **OPEN), DENIED),
    Row(
        USER,
        sdk("get_object", **OPEN, Key="note"),
        DENIED,
        "MinIO applies a bucket's policy only to anonymous callers. Here it applies to everybody.",
    ),
    Row(ANONYMOUS, mc("rm m/open/note")),
    Row(
        ROOT,
        sdk("get_bucket_policy_status", "PolicyStatus.IsPublic", **OPEN),
        difference="MinIO reports this public bucket as private.",
    ),
    Row(ROOT, mc("anonymous set none m/open")),
    Row(ANONYMOUS, mc("ls m/open"), FAILS),
    Row(ROOT, sdk("get_bucket_policy", **OPEN), "NoSuchBucketPolicy"),
    # download, below a prefix
    Row(ROOT, mc("anonymous set download m/site/www")),
    Row(ROOT, mc("anonymous list m/site", "[].[resource, allow]")),
    Row(ANONYMOUS, sdk("get_object", "Body", **SITE, **PAGE)),
    Row(ANONYMOUS, sdk("list_objects_v2", "Contents[].Key", **SITE, Prefix="www")),
    Row(ANONYMOUS, sdk("list_objects_v2", **SITE), DENIED),
    Row(ANONYMOUS, sdk("put_object", **SITE, **PAGE), DENIED),
    # an application's own policy
    Row(
        ROOT,
        mc("anonymous set-json p m/site", p=policy(allow("s3:GetObject", "site/*", Principal="*"))),
    ),
    Row(ROOT, mc("anonymous get m/site", "[0].permission")),
    Row(ANONYMOUS, sdk("head_object", "ContentLength", **SITE, **PAGE)),
    Row(ANONYMOUS, sdk("get_object", **SITE, Key="missing"), "NoSuchKey"),
    Row(ROOT, set_policy(allow("s3:GetObjet", "site/*")), "MalformedPolicy"),
    Row(ROOT, set_policy(allow("s3:GetObject", "other/*")), "MalformedPolicy"),
    Row(ROOT, set_policy(allow("s3:ListBucket", "site/*")), "MalformedPolicy"),
    Row(ROOT, set_policy(allow("s3:ListenBucketNotification s3:HeadBucket", "site"))),
    Row(ROOT, set_policy(allow("s3:*", "site", "site/*"))),
    Row(ROOT, sdk("delete_bucket_policy", **SITE)),
]
