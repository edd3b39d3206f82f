"""For each form of credential, one request to every API that accepts it.

A probe takes a node and returns the response. Its name begins with that of its service.
"""

import hmac
from functools import partial

from botocore.auth import S3SigV4PostAuth, S3SigV4QueryAuth
from botocore.awsrequest import AWSRequest
from botocore.credentials import Credentials

from tests.revocation.site import FORM, REGION, query, request, signed
from tests.storage.swift.test_swift_bucket_policy import FAR, form_body, sign

MULTIPART = {"content-type": "multipart/form-data; boundary=b"}
ACTIONS = {
    "ec2": "DescribeKeyPairs",
    "cloudformation": "ListStacks",
    "autoscaling": "DescribeAutoScalingGroups",
    "elasticloadbalancing": "DescribeLoadBalancers",
}
PATHS = {
    "identity": "/v3/regions",
    "image": "/v2/images",
    "network": "/v2.0/networks",
    "volume": "/v3/{}/volumes",
    "compute": "/v2.1/servers",
    "orchestration": "/v1/{}/stacks",
    "metering": "/v1/metric",
    "load-balancer": "/v2/lbaas/loadbalancers",
    "admin": "/v1/events",
}


def at_store(*arguments):
    return lambda node: request(node.store, *arguments)


def at_control(*arguments):
    return lambda node: request(node.control, *arguments)


def of_key(key, project):
    """The project has a bucket of the same name, with the object `a`."""

    def s3(*arguments):
        return lambda node: signed(key, "s3", node.store, *arguments)

    def presigned(node):
        url = AWSRequest("GET", f"http://{node.store}/{project}/a")
        S3SigV4QueryAuth(Credentials(*key), "s3", REGION).add_auth(url)
        return request(node.store, "GET", url.url.partition(node.store)[2])

    tags = f"/v20180820/tags/arn%3Aaws%3As3%3A%3A%3A{project}"
    ssm = {
        "content-type": "application/x-amz-json-1.1",
        "x-amz-target": "AmazonSSM.DescribeParameters",
    }
    return {
        "storage S3 GET": s3("GET", f"/{project}/a"),
        "storage S3 PUT": s3("PUT", f"/{project}/b"),
        "storage S3 buckets": s3("GET", "/"),
        "storage S3 Control": s3("GET", tags, {"x-amz-account-id": project}),
        "storage presigned URL": presigned,
        "storage presigned form": at_store("POST", f"/{project}", MULTIPART, _form(key, project)),
        "storage IAM": partial(query, key, "iam", "ListUsers"),
        "storage STS": partial(query, key, "sts", "GetCallerIdentity"),
        "ssm": lambda node: signed(key, "ssm", node.control, "POST", "/ssm/", ssm, b"{}"),
        **{service: partial(query, key, service, action) for service, action in ACTIONS.items()},
    }


def _form(key, bucket):
    post, fields = AWSRequest("POST"), {"key": "b"}
    policy = {"expiration": "2200-01-01T00:00:00Z", "conditions": [{"bucket": bucket}, {**fields}]}
    post.context.update({"s3-presign-post-fields": fields, "s3-presign-post-policy": policy})
    S3SigV4PostAuth(Credentials(*key), "s3", REGION).add_auth(post)
    part = '--b\r\nContent-Disposition: form-data; name="{}"\r\n\r\n{}\r\n'
    return "".join(part.format(*field) for field in {**fields, "file": 1}.items()) + "--b--\r\n"


def of_swift_token(token, project):
    path, headers = f"/v1/AUTH_{project}/{project}", {"x-auth-token": token}
    return {
        "storage Swift GET": at_store("GET", f"{path}/a", headers),
        "storage Swift PUT": at_store("PUT", f"{path}/b", headers),
    }


def of_token(token, project):
    return {
        **of_swift_token(token, project),
        "storage S3": at_store("GET", f"/{project}/a", {"authorization": f"Keystone {token}"}),
        "storage IAM": at_store(
            "POST", "/", {**FORM, "authorization": f"Keystone {token}"}, "Action=ListUsers"
        ),
        **{
            service: at_control("GET", f"/{service}{path.format(project)}", {"x-auth-token": token})
            for service, path in PATHS.items()
        },
    }


def of_temporary_url_key(project):
    """The key is "key"."""
    path = f"/v1/AUTH_{project}/{project}/"
    url = f"{path}a?temp_url_expires={FAR}&temp_url_sig={sign('GET', FAR, f'{path}a')}"
    return {
        "storage temporary URL": at_store("GET", url),
        "storage form": at_store("POST", path, MULTIPART, form_body(path)),
    }


def of_sync_key(project):
    """The key is "key"."""
    path = f"/v1/AUTH_{project}/{project}/a"
    signature = hmac.new(b"realm-key", f"GET\n{path}\n0\nnonce\nkey".encode(), "sha1").hexdigest()
    return {
        "storage sync": at_store("GET", path, {"x-container-sync-auth": f"r nonce {signature}"})
    }


def of_cookie(cookie):
    return {
        f"dashboard /{page}": at_control("GET", f"/dashboard/{page}", {"cookie": cookie})
        for page in ("", "objects", "access")
    }
