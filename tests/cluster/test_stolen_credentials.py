"""`rotate-keys` lists what a stolen disk can still use, and the manual's steps end all of it."""

import hmac
import json
import re

import pytest

from tests.cloud.running_cloud import RunningCloud
from tests.cluster.test_cluster_key_rotation import aws
from tests.pages import HOW_TO, Reader
from tests.storage.administration.test_pages import cloud_in, run

pytestmark = [pytest.mark.long, pytest.mark.guest, pytest.mark.sandbox(deadline_s=900)]

TEMPLATE = {
    "heat_template_version": "rocky",
    "resources": {"handle": {"type": "OS::Heat::WaitConditionHandle"}},
    "outputs": {"url": {"value": {"get_attr": ["handle", "curl_cli"]}}},
}
STORE = "http://127.0.0.1:8080"
SIGNAL_URL = (
    "openstack stack output show app url -f value | grep -o 'http[^ ]*/signals/[-/0-9a-f]*'"
)


def s3_request(key, secret):
    signed = f"--aws-sigv4 aws:amz:us-east-1:s3 -u '{key}:{secret}'"
    return f"curl -sSf {signed} -H x-amz-content-sha256:UNSIGNED-PAYLOAD {STORE}/files/a"


def create_credentials(shell, data):
    """Return a command that uses each, by its line in the list; and the page's placeholders."""
    cloud = RunningCloud(data)
    cloud.host, cloud.port = "127.0.0.1", 8080
    own, s3, iam = cloud.credentials(), aws(cloud, "s3"), aws(cloud, "iam")
    s3.create_bucket(Bucket="files")
    s3.put_object(Bucket="files", Key="a")
    iam.create_user(UserName="ann")
    iam.attach_user_policy(UserName="ann", PolicyArn="arn:aws:iam::aws:policy/AmazonS3FullAccess")
    ann = iam.create_access_key(UserName="ann")["AccessKey"]
    key, secret = re.findall("=(.*)", run(shell, "atoll key create"))
    ec2 = json.loads(run(shell, "openstack ec2 credentials create -f json"))
    ec2_id = run(shell, "openstack credential list -f value -c ID").strip()
    run(shell, "openstack object store account set --property Temp-URL-Key=k")
    path, expires_s = "/v1/AUTH_demo/files/a", 2**32
    signature = hmac.digest(b"k", f"GET\n{expires_s}\n{path}".encode(), "sha256").hex()
    temporary_url = f"{STORE}{path}?temp_url_sig={signature}&temp_url_expires={expires_s}"
    run(shell, "atoll volume create disk --size 1M")
    uri = json.loads(run(shell, "atoll volume attach disk --tcp --json"))["uri"]
    run(shell, f"echo '{json.dumps(TEMPLATE)}' > app; openstack stack create -t app app")
    run(shell, f"atoll launch tiny web --size nano && cp {data}/id_ed25519 stolen")
    uses = {
        "users.toml: demo:admin": s3_request(
            own["AWS_ACCESS_KEY_ID"], own["AWS_SECRET_ACCESS_KEY"]
        ),
        f"access key: {key}": s3_request(key, secret),
        f"IAM key: {ann['AccessKeyId']}": s3_request(ann["AccessKeyId"], ann["SecretAccessKey"]),
        f"credential: {ec2_id}": s3_request(ec2["access"], ec2["secret"]),
        "Swift key: x-account-meta-temp-url-key of AUTH_demo": f"curl -sSf '{temporary_url}'",
        "export: default of volume default/disk": f"nbdinfo --size '{uri}'",
        "signal URL: handle of stack app": f"curl -sSf -X POST {run(shell, SIGNAL_URL)}",
        "SSH key: server web": "setsid -w atoll ssh --key stolen web true",
    }
    return uses, {"ACCESS_KEY_ID": key, "IAM_KEY_ID": ann["AccessKeyId"], "CREDENTIAL_ID": ec2_id}


def test_the_page(tmp_path):
    with cloud_in(tmp_path, "", 'compute.accelerator = "tcg"') as (shell, data):
        uses, words = create_credentials(shell, data)
        for flag in ("--preview", "--yes"):
            output = run(shell, f"atoll cluster rotate-keys {flag}")
            listed = output.partition("\nkeeps ")[2].partition("also:")[0].strip().splitlines()[1:]
            for line, start in zip(listed, sorted([*uses, "master key"]), strict=True):
                assert line.strip().startswith(start), output
            assert "incomplete" not in output
        old = run(shell, "echo $AWS_SECRET_ACCESS_KEY").strip()
        uses["users.toml in EC2"] = f"env AWS_SECRET_ACCESS_KEY={old} aws ec2 describe-regions"
        for command in uses.values():
            run(shell, command)

        Reader(HOW_TO / "replace-stolen-credentials.md", {"": shell}, words).follow()
        assert [name for name, command in uses.items() if shell.run(command)[0] == 0] == []
        run(shell, f"atoll ssh web true && aws s3 ls && curl -sSf -X POST $({SIGNAL_URL})")
        served = (
            "atoll ssh web 'wget -qO- 169.254.169.254/latest/meta-data/public-keys/0/openssh-key'"
        )
        public = run(shell, f"ssh-keygen -y -f {data}/id_ed25519").split()[1]
        assert public in run(shell, served)
        assert public in run(shell, "openstack keypair show --public-key atoll")
