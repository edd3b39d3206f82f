"""The ACLs that applications send, which MinIO ignores."""

import requests
from botocore.auth import S3SigV4QueryAuth
from botocore.awsrequest import AWSRequest
from botocore.credentials import Credentials

from tests.minio_comparison.callers import ANONYMOUS, ROOT, USER
from tests.minio_comparison.rows import Row, program, sdk

BUCKET = {"Bucket": "app-media"}
AVATAR = {**BUCKET, "Key": "avatar"}
PUBLIC = {"x-amz-acl": "public-read"}
GRANTS = "Grants[].Permission"


def presigned_put(caller, query, signed, sent):
    request = AWSRequest("PUT", f"{caller.url}/app-media/avatar{query}", headers=signed)
    S3SigV4QueryAuth(Credentials(*caller.keys), "s3", "us-east-1").add_auth(request)
    return requests.put(request.url, b"photo", headers=sent, timeout=60).status_code


def form_upload(caller):
    acl = {"acl": "public-read"}
    form = caller.s3.generate_presigned_post("app-media", "avatar", acl, [acl])
    return requests.post(form["url"], form["fields"], files={"file": b"x"}, timeout=60).status_code


def multipart_upload(caller):
    upload = {
        "UploadId": caller.s3.create_multipart_upload(**AVATAR, ACL="public-read")["UploadId"]
    }
    etag = caller.s3.upload_part(**AVATAR, **upload, PartNumber=1, Body=b"part")["ETag"]
    parts = {"Parts": [{"PartNumber": 1, "ETag": etag}]}
    return caller.s3.complete_multipart_upload(**AVATAR, **upload, MultipartUpload=parts)["ETag"]


STILL_PRIVATE = Row(ANONYMOUS, sdk("get_object", **AVATAR), "AccessDenied")
ROWS = [
    Row(ROOT, sdk("create_bucket", **BUCKET, ACL="public-read")),
    Row(ANONYMOUS, sdk("list_objects_v2", **BUCKET), "AccessDenied"),
    Row(ROOT, sdk("get_bucket_acl", GRANTS, **BUCKET)),
    Row(USER, sdk("put_object", **AVATAR, ACL="public-read")),
    Row(ROOT, sdk("put_object", **AVATAR, ACL="public-read")),
    STILL_PRIVATE,
    Row(ROOT, sdk("get_object_acl", GRANTS, **AVATAR)),
    Row(USER, sdk("copy_object", **BUCKET, Key="b", CopySource=AVATAR, ACL="public-read")),
    Row(USER, program(multipart_upload)),
    STILL_PRIVATE,
    Row(USER, program(form_upload)),
    STILL_PRIVATE,
    Row(USER, program(presigned_put, "", PUBLIC, PUBLIC)),
    Row(USER, program(presigned_put, "", {}, PUBLIC)),
    Row(USER, program(presigned_put, "?x-amz-acl=public-read", {}, {})),
    Row(USER, program(presigned_put, "?x-amz-acl=public-read", PUBLIC, {})),
    Row(USER, program(presigned_put, "", {}, {"content-type": "image/png"})),
    STILL_PRIVATE,
    Row(
        USER,
        program(presigned_put, "", {}, {"x-amz-tagging": "a=b"}),
        difference="Policies and lifecycle rules depend on tags, so the link must sign them.",
    ),
    Row(ROOT, sdk("put_bucket_acl", **BUCKET, ACL="private")),
    Row(ROOT, sdk("put_object_acl", **AVATAR, ACL="private")),
    Row(ROOT, sdk("put_bucket_acl", **BUCKET, ACL="public-read"), "NotImplemented"),
    Row(ROOT, sdk("put_object_acl", **AVATAR, ACL="public-read"), "NotImplemented"),
    STILL_PRIVATE,
    Row(USER, sdk("get_object_acl", **AVATAR), "AccessDenied"),
]
