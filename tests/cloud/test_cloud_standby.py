"""docs/how-to/standby-site.md works on two real clouds, for every kind of key."""

import json
from contextlib import ExitStack, closing

import boto3
import pytest
from botocore.exceptions import ClientError

from tests.pages import HOW_TO, Reader, Shell

pytestmark = [pytest.mark.sandbox, pytest.mark.long]

PORTS = {"a": 8080, "b": 8081}
ALLOW = {"Statement": [{"Effect": "Allow", "Action": "s3:*", "Resource": "*"}]}
PROJECT_KEY = """. $ATOLL_DATA/credentials.env; openstack -q >/dev/null <<END
project create research
user create ann
role add --user ann --project research member
END
openstack ec2 credentials create --user ann --project research -f value -c access -c secret"""


def must(shell, command):
    status, output = shell.run(f"({command})")
    assert status == 0, output
    return output


def test_the_page(tmp_path):
    shells = {name: Shell(tmp_path / "home", ATOLL_DATA=tmp_path / name) for name in PORTS}
    words = {f"{name}.example.org:8080": f"127.0.0.1:{port}" for name, port in PORTS.items()}
    reader, (a, b) = Reader(HOW_TO / "standby-site.md", shells, words), shells.values()

    def start(name):
        services = f"--services storage,identity --set control.listen=127.0.0.1:{PORTS[name] + 10}"
        flags = f"--workers 1 --devices 1 --listen 127.0.0.1:{PORTS[name]} {services}"
        must(shells[name], f"atoll up --detach {flags}")

    def client(name, key, service="s3"):
        url = f"http://127.0.0.1:{PORTS[name]}"
        session = {"aws_access_key_id": key[0], "aws_secret_access_key": key[1]}
        opened = boto3.client(service, "us-east-1", endpoint_url=url, **session)
        return stack.enter_context(closing(opened))

    def exchange(name, expected, body):
        for bucket, key in keys.items():
            s3 = client(name, key)
            assert s3.get_object(Bucket=bucket, Key="key")["Body"].read() == expected
            s3.put_object(Bucket=bucket, Key="key", Body=body)

    with ExitStack() as stack:
        for name, shell in shells.items():
            stack.callback(shell.run, "atoll down")
            start(name)
        echo = ". $ATOLL_DATA/credentials.env; echo $AWS_ACCESS_KEY_ID $AWS_SECRET_ACCESS_KEY"
        keys = {"first": must(a, echo).split(), "project": must(a, PROJECT_KEY).split()[-2:]}
        iam = client("a", keys["project"], "iam")
        iam.create_user(UserName="app")
        iam.put_user_policy(UserName="app", PolicyName="all", PolicyDocument=json.dumps(ALLOW))
        created = iam.create_access_key(UserName="app")["AccessKey"]
        keys["iam"] = created["AccessKeyId"], created["SecretAccessKey"]
        for bucket, key in keys.items():
            client("a", key).create_bucket(Bucket=bucket)
            client("a", key).put_object(Bucket=bucket, Key="key", Body=b"copied")
        reader.follow("Start following")
        assert "standby site is" in a.run("atoll status")[1]
        must(b, "atoll site promote --plan && atoll site promote --force --plan")
        with pytest.raises(ClientError, match="read-only"):
            client("b", keys["project"], "iam").create_user(UserName="refused")
        must(b, "atoll down")
        client("a", keys["first"]).put_object(Bucket="first", Key="late", Body=b"only at a")
        must(a, "atoll down")
        start("b")
        assert "use --force" in b.run("atoll site promote")[1]
        reader.follow("After a disaster")
        exchange("b", b"copied", b"from b")
        start("a")
        (recovered,) = reader.follow("Fail back")[-1].splitlines()
        assert recovered.endswith("-first/late")
        kept = json.loads(must(a, "atoll site recovered --json"))
        _, bucket, name = kept["path"].split("/")
        version = {"Bucket": bucket, "Key": name, "VersionId": kept["version_id"]}
        assert kept["change"] == "written"
        assert client("a", keys["first"]).get_object(**version)["Body"].read() == b"only at a"
        listed = must(b, "atoll site credentials --json")
        assert not any(secret in listed for _, secret in keys.values())
        left = json.loads(must(b, f"atoll site credentials --json --revoke {keys['project'][0]}"))
        (revoked,) = (entry for entry in json.loads(listed) if entry not in left)
        assert (revoked["kind"], revoked["name"]) == ("key", keys["project"][0])
        reader.follow("Switch without loss")
        with pytest.raises(ClientError, match="InvalidAccessKeyId"):
            client("b", keys["project"]).list_buckets()
        exchange("a", b"from b", b"from a")
        reader.follow("Start following")
