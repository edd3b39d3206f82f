"""AWS's services at one address within the test's process, IAM and STS included."""

import json
from contextlib import asynccontextmanager
from functools import partial

import boto3
import trio
from botocore.config import Config

from atoll.aws.routing import signed_service
from atoll.world import World, real_world
from compute.ssm.declaration import SERVICE as SSM
from storage.s3.iam.app import IamApp
from storage.s3.iam.principals import Principals
from storage.s3.iam.store import DirectoryStore
from storage.s3.settings import S3Settings
from tests.atoll.web.asgi_client import ask
from tests.compute.aws import REGION, Aws, AWSResponse, Received, aws_cloud
from tests.storage.s3.iam.iam_harness import trust


class Client(Aws):
    """Calls any service at the root of the address, with the credentials that boto3 takes."""

    def __init__(self, app, service, access_key, secret, token=None, region=REGION):
        self.app = app
        config = Config(retries={"total_max_attempts": 1})
        url = "http://127.0.0.1:5000"
        self.client = boto3.client(
            service, region, None, True, None, url, access_key, secret, token, config
        )
        self.client.meta.events.register("before-send", self._send)

    def _send(self, request, **_):
        headers = {k: v.decode() if isinstance(v, bytes) else v for k, v in request.headers.items()}
        body = request.body.encode() if isinstance(request.body, str) else request.body
        reply = trio.from_thread.run(
            partial(ask, self.app, "POST", "/", headers=headers, body=body)
        )
        return AWSResponse(request.url, reply.status, reply.headers, Received(reply.body))


class Site:
    """A cloud, with the clients `ec2`, `iam`, `ssm` and `sts` of the user demo."""

    def __init__(self, aws):
        self.aws, cloud, real = aws, aws.cloud, real_world()
        world = World(cloud.clock, real.random, real.disk, real.network, real.threads)
        directories = DirectoryStore(cloud.engine)
        principals = Principals(cloud.workers, {}, directories, cloud.secret, world)
        self._iam = IamApp(principals, directories, {}, S3Settings(), world)
        self.key = key_of(aws.demo)
        self.ec2 = aws.demo
        self.iam, self.ssm, self.sts = (
            self.client(name, *self.key) for name in ("iam", "ssm", "sts")
        )

    async def __call__(self, scope, receive, send):
        app = self._iam if signed_service(scope) in ("iam", "sts") else self.aws.app
        await app(scope, receive, send)

    def client(self, service, *credentials, **options):
        return Client(self, service, *credentials, **options)

    async def user(self, name, *statements):
        """Create an IAM user; return its access key and secret."""
        await self.iam.do("create_user", UserName=name)
        await self.iam.do(
            "put_user_policy", UserName=name, PolicyName="p", PolicyDocument=document(*statements)
        )
        key = (await self.iam.do("create_access_key", UserName=name))["AccessKey"]
        return key["AccessKeyId"], key["SecretAccessKey"]

    async def role(self, name, service, *statements):
        """Create a role that trusts a service, and a profile of the same name; return its ARN."""
        trusted = trust({"Service": f"{service}.amazonaws.com"})
        role = await self.iam.do("create_role", RoleName=name, AssumeRolePolicyDocument=trusted)
        await self.iam.do(
            "put_role_policy", RoleName=name, PolicyName="p", PolicyDocument=document(*statements)
        )
        await self.iam.do("create_instance_profile", InstanceProfileName=name)
        await self.iam.do("add_role_to_instance_profile", InstanceProfileName=name, RoleName=name)
        return role["Role"]["Arn"]


def key_of(aws):
    credentials = aws.client._get_credentials()
    return credentials.access_key, credentials.secret_key


def session_of(response):
    credentials = response["Credentials"]
    return credentials["AccessKeyId"], credentials["SecretAccessKey"], credentials["SessionToken"]


def document(*statements):
    return json.dumps({"Version": "2012-10-17", "Statement": statements})


def allow(action, resource="*", effect="Allow", **condition):
    more = {"Condition": condition} if condition else {}
    return {"Effect": effect, "Action": action, "Resource": resource, **more}


deny = partial(allow, effect="Deny")


@asynccontextmanager
async def open_site(data, settings=None, **services):
    async with aws_cloud(data, settings, ssm=SSM, **services) as aws:
        yield Site(aws)
