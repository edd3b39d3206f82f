"""Common setups of compose files and CI jobs, each run against MinIO and against the image."""

import json
from urllib.parse import urlencode

import boto3
import pytest
import requests
from botocore.auth import SigV4Auth
from botocore.awsrequest import AWSRequest
from botocore.config import Config
from botocore.credentials import Credentials
from botocore.exceptions import ClientError

from benchmarks.load import free_port
from tests.container.servers import PASSWORD, ROOT_KEY, URL, USER, Image, Minio

pytestmark = [pytest.mark.long, pytest.mark.sandbox]

STATEMENT = {"Effect": "Allow", "Action": ["s3:*"], "Resource": ["arn:aws:s3:::uploads/*"]}
POLICY = json.dumps({"Version": "2012-10-17", "Statement": [STATEMENT]})
INIT_SCRIPT = f"""
    mc alias set s {URL} {USER} {PASSWORD}
    mc mb --ignore-existing s/uploads s/assets
    mc anonymous set download s/assets
    echo '{POLICY}' > policy.json
    mc cp policy.json s/assets/
    mc admin user add s web web-secret
    mc admin policy create s uploads policy.json
    mc admin policy attach s uploads --user web
    mc admin user add s admin admin-secret
    mc admin group add s staff admin
    mc admin policy attach s readwrite --group staff
    mc admin user svcacct info s job || mc admin user svcacct add s {USER} \
        --access-key job --secret-key job-secret --policy policy.json
"""


@pytest.fixture(params=[Minio, Image])
def server(request, tmp_path):
    return request.param(tmp_path)


def client(key=USER, secret=PASSWORD, token=None, *, service="s3", url=URL, region="us-east-1"):
    config = Config(
        s3={"addressing_style": "path"}, signature_version="s3v4" if service == "s3" else "v4"
    )
    session = boto3.Session(key, secret, token, region)
    return session.client(service, endpoint_url=url, config=config)


def check_confined(s3):
    s3.put_object(Bucket="uploads", Key="mine")
    assert s3.list_objects_v2(Bucket="uploads")["KeyCount"] == 1
    with pytest.raises(ClientError, match="AccessDenied"):
        s3.put_object(Bucket="assets", Key="theirs")


def test_health_check(server):
    with server.running("server", "data", "--console-address", ":9001"):
        assert "is ready" in server.execute("mc ready local")
        server.execute(f"curl -fsS {URL}/minio/health/live && curl -fsI {URL}/minio/health/ready")
        assert "1 drive online, 0 drives offline" in server.client(
            "mc ready store; mc admin info store"
        )


def test_init_script(server):
    with server.running():
        server.client(INIT_SCRIPT * 2)  # compose runs it at each start
        assert requests.get(f"{URL}/assets/policy.json", timeout=60).text.strip() == POLICY
        assert requests.get(f"{URL}/uploads", timeout=60).status_code == 403
        check_confined(client("web", "web-secret"))
        check_confined(client("job", "job-secret"))
        client("admin", "admin-secret").put_object(Bucket="assets", Key="logo")
        server.client(f"""
            mc admin user ls s | grep 'enabled *web *uploads'
            mc admin user info s admin | grep staff
            mc admin user svcacct ls s {USER} | grep job
            mc admin policy ls s | grep writeonly
            mc admin policy info s uploads | grep uploads/
            mc admin policy entities s --policy uploads | grep web
            mc admin accesskey create s web --access-key cron --secret-key cron-secret
            mc admin user svcacct info s cron | grep implied
            mc admin user svcacct rm s job
            mc admin policy detach s uploads --user web
            mc admin policy rm s uploads
            mc admin user rm s web
            mc admin user disable s admin
        """)
        for name in ("web", "job", "cron", "admin"):
            with pytest.raises(ClientError, match="InvalidAccessKeyId"):
                client(name, f"{name}-secret").list_buckets()


def test_browser_uploads_with_region_auto(server):
    public, origin = "http://storage.localhost:9000", "http://app.localhost:3000"

    def browse(method, link, headers=(), **options):
        headers = {"Host": public.removeprefix("http://"), "Origin": origin, **dict(headers)}
        response = requests.request(
            method, link.replace(public, URL), headers=headers, timeout=60, **options
        )
        assert response.ok, response.text
        assert response.headers["Access-Control-Allow-Origin"] == origin
        return response

    with server.running():
        s3, signer = client(region="auto"), client(url=public, region="auto")
        s3.create_bucket(Bucket="uploads")
        link = signer.generate_presigned_url("put_object", {"Bucket": "uploads", "Key": "/avatar"})
        browse("OPTIONS", link, {"Access-Control-Request-Method": "PUT"})
        assert (
            "etag"
            in browse("PUT", link, data=b"me").headers["Access-Control-Expose-Headers"].lower()
        )
        form = signer.generate_presigned_post("uploads", "report")
        browse("POST", form["url"], data=form["fields"], files={"file": b"text"})
        listing = s3.list_objects_v2(Bucket="uploads")["Contents"]
        assert [(one["Key"], one["Size"]) for one in listing] == [("avatar", 2), ("report", 4)]


def test_default_buckets(server):
    """Only Bitnami's image reads MINIO_DEFAULT_BUCKETS, so both get `mkdir` here."""
    (server.folder / "data" / ".password").write_text(f"{PASSWORD}\n")
    (server.folder / "data" / ".password").chmod(0o644)
    variables = {"MINIO_ROOT_USER": USER, "MINIO_ROOT_PASSWORD_FILE": "data/.password"}
    script = "mkdir -p data/logs data/uploads && exec minio server data"
    with server.running("sh", "-c", script, variables=variables):
        assert [one["Name"] for one in client().list_buckets()["Buckets"]] == ["logs", "uploads"]
        server.client("""
            mc watch --json store/uploads > events &
            trap "kill $!" EXIT
            until grep 'uploads/a b.*s3:ObjectCreated' events; do
                mc cp data/.password 'store/uploads/a b'; sleep 1; kill -0 $!; [ $SECONDS -lt 60 ]
            done
        """)


def test_assume_role(server):
    with server.running():
        server.client("""
            mc mb store/uploads store/assets
            mc admin user add store broker broker-secret
            mc admin policy attach store readwrite --user broker
        """)
        sts = client("broker", "broker-secret", service="sts")
        session = sts.assume_role(
            RoleArn="arn:any:thing:at:all:here", RoleSessionName="ci", Policy=POLICY
        )
        names = ("AccessKeyId", "SecretAccessKey", "SessionToken")
        check_confined(client(*map(session["Credentials"].get, names)))
        query = urlencode(
            {
                "Action": "AssumeRoleWithWebIdentity",
                "Version": "2011-06-15",
                "WebIdentityToken": "x",
            }
        )
        assert "<ErrorResponse" in requests.post(f"{URL}/?{query}", timeout=60).text
        form = {"Content-Type": "application/x-www-form-urlencoded"}
        request = AWSRequest("POST", f"{URL}/", form, "Action=AssumeRole&Version=2011-06-15")
        SigV4Auth(Credentials(USER, PASSWORD), "sts", "auto").add_auth(request)
        response = requests.post(
            request.url, request.data, headers=dict(request.headers), timeout=60
        )
        assert "<SessionToken>" in response.text


def test_subprocess_of_a_test_suite(server):
    address = f"127.0.0.1:{free_port()}"
    arguments, url = ("server", "--quiet", "--address", address, "data"), f"http://{address}"
    variables, s3 = {**ROOT_KEY, "MINIO_BROWSER": "off"}, client(url=url)
    with server.running(*arguments, url=url, variables=variables):
        s3.create_bucket(Bucket="results")
        s3.put_object(Bucket="results", Key="run", Body=b"passed")
    with server.running(*arguments, url=url, variables=variables):
        with pytest.raises(ClientError, match="BucketAlreadyOwnedByYou"):
            s3.create_bucket(Bucket="results")
        assert s3.get_object(Bucket="results", Key="run")["Body"].read() == b"passed"
