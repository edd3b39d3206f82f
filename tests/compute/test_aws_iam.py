"""IAM's users, roles and sessions in EC2, and the credentials that instances get."""

import json
from base64 import b64decode
from dataclasses import replace

import pytest
import trio
from sqlalchemy import select

from atoll.aws.routing import RELAY_HEADER, restore_client, vouch_for
from atoll.failures import ForbiddenError
from atoll.policy import Caller
from atoll.sql.transaction import SYSTEM
from atoll.web.operations import Operations
from compute.ec2.instances.metadata import RENEWAL_S
from compute.service.servers import INTERFACES
from orchestration.engine.client import ServiceClient
from orchestration.resources.resource_type import RefusedError
from orchestration.service.trusts import rights_of_role
from storage.s3.iam.tokens import SessionTokens
from tests.compute.aws_iam import allow, deny, document, open_site, session_of
from tests.rotation import WORLD, rotate_secret

pytestmark = pytest.mark.slow
DENIED = "UnauthorizedOperation"


@pytest.fixture
async def site(tmp_path):
    async with open_site(tmp_path) as opened:
        yield opened


async def test_policies_decide_by_action_resource_and_tag(site):
    async def group(name):
        tags = [{"ResourceType": "security-group", "Tags": [{"Key": "team", "Value": name}]}]
        params = {"GroupName": name, "Description": name, "TagSpecifications": tags}
        return (await site.ec2.do("create_security_group", **params))["GroupId"]

    red, blue = await group("red"), await group("blue")
    key = await site.user(
        "alice",
        allow(["ec2:Describe*", "ec2:DeleteSecurityGroup"]),
        deny("ec2:Delete*", StringEquals={"ec2:ResourceTag/team": "red"}),
        deny("ec2:DeleteKeyPair", "arn:aws:ec2:*:*:key-pair/k"),
        deny("ec2:RevokeSecurityGroupIngress", "arn:aws:ec2:*:*:instance/i-1"),
        allow(["ec2:DeleteKeyPair", "ec2:RevokeSecurityGroupIngress"]),
        allow("ec2:CreateKeyPair", "arn:aws:ec2:us-east-1:*:key-pair/*"),
        allow("ec2:CreateInternetGateway", Null={"ec2:Unsupported": "true"}),
    )
    alice = site.client("ec2", *key)
    assert len((await alice.do("describe_security_groups", GroupIds=[red]))["SecurityGroups"]) == 1
    assert "user/alice" in await alice.refused(DENIED, "create_internet_gateway")
    await alice.refused(DENIED, "delete_security_group", GroupId=red, DryRun=True)
    await alice.refused(DENIED, "delete_security_group", GroupName="red")
    await alice.do("delete_security_group", GroupId=blue)
    tags = [{"ResourceType": "key-pair", "Tags": [{"Key": "a", "Value": "b"}]}]
    refusal = await alice.refused(DENIED, "create_key_pair", KeyName="k", TagSpecifications=tags)
    assert "ec2:CreateTags" in refusal
    pair = await alice.do("create_key_pair", KeyName="k", KeyType="ed25519")
    await alice.refused(DENIED, "delete_key_pair", KeyPairId=pair["KeyPairId"])
    rule = {"IpProtocol": "tcp", "FromPort": 22, "ToPort": 22, "CidrIp": "10.0.0.0/8"}
    await site.ec2.do("authorize_security_group_ingress", GroupName="red", **rule)
    await alice.do("revoke_security_group_ingress", GroupName="red", **rule)
    await site.client("ec2", key[0], "wrong").refused("AuthFailure", "describe_regions")
    await site.client("sqs", *key).refused("InvalidAction", "list_queues")
    await site.aws.cloud.admin.do(
        "PATCH", "/v3/projects/demo", {"project": {"enabled": False}}, 200
    )
    await alice.refused("AuthFailure", "describe_regions")


async def test_a_session_has_its_users_rights_within_its_policy(site):
    whole = site.client("ec2", *session_of(await site.sts.do("get_session_token")))
    await whole.do("create_internet_gateway")
    reads = document(allow("ec2:Describe*"))
    session = session_of(await site.sts.do("get_federation_token", Name="bob", Policy=reads))
    limited = site.client("ec2", *session)
    await limited.do("describe_regions")
    await limited.refused(DENIED, "create_internet_gateway")
    path = "/v3/users/{}/credentials/OS-EC2/{}"
    user_id = (await site.sts.do("get_caller_identity"))["UserId"]
    await site.aws.demo_person.do("DELETE", path.format(user_id, site.key[0]))
    await whole.refused("AuthFailure", "describe_regions")


class Guest:
    """Sends the metadata requests of the cloud's only server."""

    def __init__(self, site):
        self._compute = site.aws.cloud.apps["compute"].state
        self._bus = site.aws.cloud.apps["network"].state.bus

    async def get(self, path, method="GET", **headers):
        (port,) = await self._compute.read(SYSTEM, lambda tx: tx.column(select(INTERFACES.c.id)))
        named = {f"x-aws-ec2-metadata-{k}".replace("_", "-"): v for k, v in headers.items()}
        request = {"port": port, "project": "demo", "method": method, "target": path}
        response = await self._bus.call(
            "compute.metadata", {**request, "headers": named}, deadline_s=10
        )
        return response["status"], b64decode(response["body"]).decode()

    async def read(self, path):
        _, token = await self.get("/latest/api/token", "PUT", token_ttl_seconds="60")
        status, text = await self.get(f"/latest/{path}", token=token)
        return text if status == 200 else status


async def test_a_key_rotation_spares_only_the_sessions_of_guests(site, tmp_path, monkeypatch):
    async def fetch():
        fields = json.loads(await Guest(site).read("meta-data/iam/security-credentials/web"))
        return fields["AccessKeyId"], fields["SecretAccessKey"], fields["Token"]

    monkeypatch.setattr(site.aws.cloud.engine.world.clock, "wall_ns", WORLD.clock.wall_ns)
    monkeypatch.setattr("storage.services.iam.RECORD_DEADLINE_S", 60)
    await site.role("web", "ec2", allow("ec2:DescribeRegions"))
    launch = {"ImageId": await site.ec2.image(), "MinCount": 1, "MaxCount": 1}
    reply = await site.ec2.do("run_instances", IamInstanceProfile={"Name": "web"}, **launch)
    await site.ec2.becomes(reply["Instances"][0]["InstanceId"], "running")
    cached, old_tokens = await fetch(), SessionTokens(site.aws.cloud.secret, WORLD.random)
    unrecorded = site.client("ec2", *old_tokens.issue(old_tokens.read(cached[0], cached[2])))
    await unrecorded.do("describe_regions")
    rotate_secret(tmp_path, monkeypatch)
    await site.client("ec2", *cached).do("describe_regions")
    await unrecorded.refused("AuthFailure", "describe_regions")
    monkeypatch.setattr("storage.services.iam.RECORD_DEADLINE_S", 0)
    monkeypatch.setattr("storage.services.iam.record_session", lambda *_: trio.sleep_forever())
    with trio.fail_after(30):  # although the store's writes hang
        assert await fetch() != cached


async def test_an_instance_gets_renewed_credentials_of_its_role(site):
    arn = await site.role("web", "ec2", allow("ec2:DescribeRegions"))
    await site.role("other", "lambda", allow("*"))
    launch = {"ImageId": await site.ec2.image(), "MinCount": 1, "MaxCount": 1}
    launch |= {"IamInstanceProfile": {"Name": "web"}, "MetadataOptions": {"HttpTokens": "required"}}
    without = site.client("ec2", *await site.user("without", allow("ec2:*")))
    assert "iam:PassRole" in await without.refused(DENIED, "run_instances", **launch)
    alice = site.client(
        "ec2", *await site.user("alice", allow("ec2:*"), allow("iam:PassRole", arn))
    )
    (instance,) = (await alice.do("run_instances", **launch))["Instances"]
    instance = await site.ec2.becomes(instance["InstanceId"], "running")
    assert instance["IamInstanceProfile"]["Arn"].endswith(":instance-profile/web")
    guest, path = Guest(site), "meta-data/iam/security-credentials/"
    assert (await guest.get(f"/latest/{path}web"))[0] == 401
    assert (await guest.get(f"/openstack/../latest/{path}web"))[0] == 404
    assert "AWS_ENDPOINT_URL=" in (await guest.get("/openstack/latest/vendor_data.json"))[1]
    identity = json.loads(await guest.read("dynamic/instance-identity/document"))
    assert (identity["instanceId"], identity["region"]) == (instance["InstanceId"], "us-east-1")
    interface = f"meta-data/network/interfaces/macs/{await guest.read('meta-data/mac')}"
    assert await guest.read(f"{interface}/subnet-id") == instance["SubnetId"]
    assert await guest.read(path) == "web"
    first = json.loads(await guest.read(f"{path}web"))
    assert json.loads(await guest.read(f"{path}web")) == first
    role = site.client("ec2", first["AccessKeyId"], first["SecretAccessKey"], first["Token"])
    await role.do("describe_regions")
    assert "assumed-role/web/i-" in await role.refused(DENIED, "describe_vpcs")
    site.aws.cloud.clock.ahead_s = RENEWAL_S
    assert json.loads(await guest.read(f"{path}web"))["Expiration"] > first["Expiration"]
    site.aws.cloud.clock.ahead_s = 0

    listing = await site.ec2.do("describe_iam_instance_profile_associations")
    (association,) = listing["IamInstanceProfileAssociations"]
    former = {"AssociationId": association["AssociationId"]}
    other, named = {"IamInstanceProfile": {"Name": "other"}}, {"InstanceId": instance["InstanceId"]}
    await site.ec2.refused("IncorrectState", "associate_iam_instance_profile", **named, **other)
    await alice.refused(DENIED, "replace_iam_instance_profile_association", **former, **other)
    replaced = await site.ec2.do("replace_iam_instance_profile_association", **former, **other)
    assert json.loads(await guest.read(f"{path}other"))["Code"] == "AssumeRoleUnauthorizedAccess"
    await site.ec2.refused(
        "InvalidAssociationID.NotFound", "disassociate_iam_instance_profile", **former
    )
    new_id = replaced["IamInstanceProfileAssociation"]["AssociationId"]
    await site.ec2.do("disassociate_iam_instance_profile", AssociationId=new_id)
    assert await guest.read(path) == 404
    changed = await site.ec2.do(
        "modify_instance_metadata_options", **named, HttpEndpoint="disabled"
    )
    assert changed["InstanceMetadataOptions"]["HttpTokens"] == "required"
    assert await guest.read("meta-data/instance-id") == 403


def test_only_a_worker_can_vouch_for_a_client_and_only_for_its_request():
    def restored(header, signature=b"signed"):
        headers = [(b"authorization", signature), (RELAY_HEADER, header)]
        scope = {"headers": headers, "scheme": "http", "client": ("127.0.0.1", 1)}
        restore_client(scope, b"secret")
        return scope["scheme"], scope["client"][0]

    request = {"headers": [(b"authorization", b"signed")], "scheme": "https", "client": ("::2", 9)}
    assert restored(vouch_for(request, b"secret")) == ("https", "::2")
    assert restored(vouch_for(request, b"guessed")) == ("http", "127.0.0.1")
    assert restored(vouch_for(request, b"secret"), b"another") == ("http", "127.0.0.1")


async def test_a_service_role_must_be_passed_and_then_limits_a_stacks_calls(site):
    identity, operations = site.aws.cloud.identity, Operations(site.aws.cloud.apps)
    role = await site.role("deploy", "cloudformation", allow(["ec2:*InternetGateway*", "ssm:Put*"]))
    owner = Caller(user_id="u", project_id="demo", roles=frozenset(("member",)))
    stack = "arn:aws:cloudformation:us-east-1:1:stack/s/1"
    for caller, arn in (
        (owner, await site.role("web", "ec2", allow("*"))),
        (replace(owner, project_id="admin"), role),
        (replace(owner, roles=frozenset(("reader",))), role),
    ):
        with pytest.raises(ForbiddenError):
            await rights_of_role(identity, caller, arn, stack)
    rights = await rights_of_role(identity, owner, role, stack)
    client = ServiceClient(identity, operations, rights)
    gateway_id = (await client.aws("ec2", "CreateInternetGateway"))["internetGateway"][
        "internetGatewayId"
    ]
    listing = await client.aws("ec2", "DescribeInternetGateways", InternetGatewayId=[gateway_id])
    assert [entry["internetGatewayId"] for entry in listing["internetGatewaySet"]] == [gateway_id]
    assert (await client.aws("ssm", "PutParameter", Name="a", Value="b", Type="String"))[
        "Version"
    ] == 1
    with pytest.raises(RefusedError, match=DENIED):
        await client.aws("ec2", "DescribeVpcs")
    with pytest.raises(ForbiddenError):
        await client.request("compute", "GET", "/v2.1/servers")
    itself = await identity.caller_of_grant(rights.grant, "cloudformation")
    with pytest.raises(ForbiddenError, match="iam:PassRole"):
        await rights_of_role(identity, itself, role, stack)
