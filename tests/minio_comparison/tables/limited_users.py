"""The policies that init scripts create, and what their users can do."""

import json

from tests.minio_comparison.callers import ROOT, SECRET
from tests.minio_comparison.rows import FAILS, Row, allow, mc, policy, program, sdk

DENIED, NAMES, LIMITED = "AccessDenied", "Buckets[].Name", "limited"
OWN, OTHER = {"Bucket": "team-a"}, {"Bucket": "team-b"}
FILE = {**OWN, "Key": "file"}
MANY = [f"customer-{number:03}-production-documents" for number in range(149)] + ["team-a"]
READ_WRITE = "s3:ListBucket s3:GetObject s3:PutObject s3:DeleteObject"
HOME = {"Condition": {"StringLike": {"s3:prefix": ["", "${aws:username}/*"]}}}


def create(*statements, name="team"):
    """Create a policy, or replace the one that the user has."""
    step = mc(f"admin policy create m {name} p", p=policy(*statements))
    return step._replace(title=f"{step.title} {statements}"[:200])


def session_buckets(caller, *statements):
    limits = {"Policy": json.dumps(policy(*statements))} if statements else {}
    role = {"RoleArn": "arn:xxx:xxx:xxx:xxxx", "RoleSessionName": "any"}
    keys = caller.client("sts").assume_role(**role, **limits)["Credentials"]
    s3 = caller.client("s3", keys["AccessKeyId"], keys["SecretAccessKey"], keys["SessionToken"])
    return [bucket["Name"] for bucket in s3.list_buckets()["Buckets"]]


ROWS = [
    Row(ROOT, mc("mb m/team-a m/team-b m/team-public")),
    Row(ROOT, mc("anonymous set download m/team-public")),
    Row(ROOT, mc(f"admin user add m {LIMITED} {SECRET}")),
    Row(LIMITED, sdk("list_buckets"), DENIED),
    Row(ROOT, create(allow("s3:*", "team-a/*"))),
    Row(ROOT, mc(f"admin policy attach m team --user {LIMITED}")),
    Row(LIMITED, sdk("list_buckets", NAMES)),
    Row(LIMITED, mc("ls m", "[].key")),
    Row(LIMITED, mc("mb --ignore-existing m/team-a")),
    Row(LIMITED, sdk("create_bucket", **OWN), "BucketAlreadyOwnedByYou"),
    Row(LIMITED, sdk("create_bucket", Bucket="team-c"), DENIED),
    Row(LIMITED, sdk("head_bucket", **OTHER), "403"),
    Row(
        LIMITED,
        sdk("list_objects_v2", Bucket="team-missing"),
        DENIED,
        "As at AWS, anybody may learn that a bucket does not exist.",
    ),
    Row(LIMITED, program(session_buckets)),
    Row(LIMITED, program(session_buckets, allow("s3:ListBucket", "team-*"))),
    Row(
        LIMITED,
        program(session_buckets, allow("s3:ListBuckett", "*")),
        "InvalidParameterValue",
        "Refused too, but with AWS's code MalformedPolicyDocument.",
    ),
    # the four actions of most tutorials
    Row(ROOT, create(allow(READ_WRITE, "team-a", "team-a/*"))),
    Row(LIMITED, sdk("head_bucket", **OWN)),
    Row(LIMITED, sdk("get_bucket_location", **OWN), DENIED),
    Row(LIMITED, mc("cp file m/team-a/", file=b"content")),
    Row(LIMITED, mc("ls m/team-a", "[].key")),
    Row(LIMITED, sdk("put_object", **FILE, Body=b"tagged", Tagging="a=b")),
    Row(LIMITED, sdk("copy_object", **OWN, Key="copy", CopySource=FILE)),
    Row(LIMITED, sdk("get_object_tagging", **FILE), DENIED),
    Row(LIMITED, sdk("list_object_versions", "Versions[].Key", **OWN)),
    Row(
        LIMITED,
        sdk("delete_objects", "Deleted[].Key", **OWN, Delete={"Objects": [{"Key": "copy"}]}),
    ),
    Row(LIMITED, sdk("delete_bucket", **OWN), DENIED),
    # without the right to list
    Row(ROOT, create(allow("s3:GetObject s3:PutObject", "team-a/*"))),
    Row(LIMITED, sdk("get_object", "Body", **FILE)),
    Row(LIMITED, sdk("head_object", **OWN, Key="missing"), "404"),
    Row(LIMITED, sdk("get_object", **OWN, Key="missing"), "NoSuchKey"),
    Row(LIMITED, sdk("list_buckets"), DENIED),
    Row(ROOT, create(allow("s3:GetBucketLocation", "team-b"))),
    Row(LIMITED, sdk("list_buckets", NAMES)),
    Row(LIMITED, sdk("get_object", **OWN, Key="missing"), DENIED),
    # a folder for each user
    Row(
        ROOT,
        create(
            allow("s3:ListBucket", "team-a", **HOME),
            allow("s3:PutObject", "team-a/${aws:username}/*"),
        ),
    ),
    Row(LIMITED, sdk("list_buckets", NAMES)),
    Row(LIMITED, sdk("put_object", **OWN, Key=f"{LIMITED}/a")),
    Row(LIMITED, sdk("put_object", **OWN, Key="other/a"), DENIED),
    Row(LIMITED, sdk("list_objects_v2", "Contents[].Key", **OWN, Prefix=f"{LIMITED}/")),
    Row(LIMITED, sdk("list_objects_v2", **OWN, Prefix="other/"), DENIED),
    # a denial
    Row(ROOT, create(allow("s3:*", "team-*"), allow("s3:*", "team-b", Effect="Deny"))),
    Row(LIMITED, sdk("list_buckets", NAMES)),
    Row(LIMITED, sdk("list_objects_v2", **OTHER), DENIED),
    # 150 buckets
    Row(ROOT, create(allow(READ_WRITE, *MANY, *(f"{name}/*" for name in MANY)))),
    Row(LIMITED, sdk("list_buckets", NAMES)),
    Row(ROOT, create(*(allow("s3:ListBucket s3:GetObject", f"{name[:12]}/*") for name in MANY))),
    Row(LIMITED, sdk("get_object", "Body", **FILE)),
    # the names of actions
    Row(ROOT, create(allow("s3:DeleteObjet", "*", Effect="Deny"), name="names"), FAILS),
    Row(ROOT, create(allow("s3:deleteobject", "*", Effect="Deny"), name="names"), FAILS),
    Row(ROOT, create(allow("s3:ListObjects", "*"), name="names"), FAILS),
    Row(ROOT, create(allow("s3:Gett*", "*"), name="names"), FAILS),
    Row(ROOT, create(allow("DeleteObject", "*"), name="names"), FAILS),
    Row(ROOT, create(allow("admin:CreateUsr", Effect="Deny"), name="names"), FAILS),
    Row(ROOT, create(allow("s3:Get* s3:*Object", "*"), name="names")),
    Row(
        ROOT,
        create(allow("s3:ForceDeleteBucket s3:HeadBucket s3:PutBucketCors", "*"), name="names"),
    ),
    Row(ROOT, create(allow("admin:*"), allow("kms:*"), allow("s3:*", "*"), name="names")),
    Row(ROOT, create(allow("admin:Prometheus admin:ServerTrace admin:OBDInfo"), name="names")),
    Row(
        ROOT,
        create(allow("s3:PutObjectAcl", "*"), name="names"),
        FAILS,
        "Atoll has this action of AWS, and MinIO does not.",
    ),
]
