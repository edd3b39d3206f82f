"""CloudFormation as boto3 uses it, with EC2, SSM, IAM and S3 in the test's process."""

import json
from contextlib import asynccontextmanager

import trio
from botocore.auth import S3SigV4Auth
from botocore.awsrequest import AWSRequest
from botocore.credentials import Credentials

from atoll.aws.routing import signed_service
from atoll.http.client import HttpAnswer
from atoll.world import World, real_world
from orchestration.cloudformation.declaration import SERVICE as CLOUDFORMATION
from orchestration.declaration import SERVICE as ORCHESTRATION
from orchestration.engine import resource_action
from orchestration.engine.store import StoreClient
from storage.proxy.multipart.multipart import Multipart, MultipartSettings
from storage.s3.app import S3App
from storage.s3.encryption.keyring import Keyring
from storage.s3.iam.principals import Principals
from storage.s3.iam.store import DirectoryStore
from storage.s3.settings import S3Settings
from tests.atoll.web.asgi_client import ask
from tests.compute.aws import PATIENCE_S
from tests.compute.aws_iam import open_site

NAMED_IAM = {"Capabilities": ["CAPABILITY_NAMED_IAM"]}


def resource(type_, **properties):
    return {"Type": f"AWS::{type_}", "Properties": properties}


def ref(name):
    return {"Ref": name}


def attribute(name, key):
    return {"Fn::GetAtt": [name, key]}


def body(resources, **sections):
    return {"TemplateBody": json.dumps({"Resources": resources, **sections})}


class Stacks:
    """Creates and changes stacks; each method waits for the end, and checks the status."""

    def __init__(self, site, client, store):
        self._store = store
        self.site, self.client, self.do, self.refused = site, client, client.do, client.refused

    async def create(self, template, status="CREATE_COMPLETE", name="s", **params):
        created = await self.do("create_stack", StackName=name, **template, **params)
        return await self.becomes(status, created["StackId"])

    async def update(self, template, status="UPDATE_COMPLETE", name="s", **params):
        await self.do("update_stack", StackName=name, **template, **params)
        return await self.becomes(status, name)

    async def delete(self, status="DELETE_COMPLETE", name="s", **params):
        arn = (await self.show(name))["StackId"]
        await self.do("delete_stack", StackName=name, **params)
        return await self.becomes(status, arn)

    async def show(self, name="s"):
        return (await self.do("describe_stacks", StackName=name))["Stacks"][0]

    async def becomes(self, status, name="s"):
        with trio.fail_after(PATIENCE_S):
            while "IN_PROGRESS" in (stack := await self.show(name))["StackStatus"]:
                await trio.sleep(0.25)
        assert status in (stack["StackStatus"], None), stack.get("StackStatusReason")
        return stack | {"Values": {o["OutputKey"]: o["OutputValue"] for o in stack["Outputs"]}}

    async def s3(self, method, path, content=b""):
        """Send a request to S3, and return the response's status."""
        headers = {"host": "127.0.0.1", "content-length": str(len(content))}
        request = AWSRequest(method, f"http://127.0.0.1/{path}", headers, content)
        S3SigV4Auth(Credentials(*self.site.key), "s3", "us-east-1").add_auth(request)
        headers = dict(request.headers)
        return (await ask(self._store, method, f"/{path}", headers=headers, body=content)).status

    async def ids(self, name="s"):
        listed = (await self.do("describe_stack_resources", StackName=name))["StackResources"]
        return {entry["LogicalResourceId"]: entry["PhysicalResourceId"] for entry in listed}

    async def events(self, name="s"):
        listed = (await self.do("describe_stack_events", StackName=name))["StackEvents"]
        return [f"{event['LogicalResourceId']} {event['ResourceStatus']}" for event in listed[::-1]]


@asynccontextmanager
async def open_stacks(data, monkeypatch, **services):
    services |= {"orchestration": ORCHESTRATION, "cloudformation": CLOUDFORMATION}
    async with open_site(data, **services) as site:
        cloud, real = site.aws.cloud, real_world()
        world = World(cloud.clock, real.random, real.disk, real.network, real.threads)
        keys = Principals(cloud.workers, {}, DirectoryStore(cloud.engine), cloud.secret, world)
        multipart = Multipart(world, None, cloud.engine, MultipartSettings())
        s3 = S3App(
            cloud.engine,
            multipart,
            keys,
            S3Settings(replication_targets={"arn:aws:s3:::copy": "http://k:s@127.0.0.1:1/copy"}),
            world,
            keys,
            keyring=Keyring([cloud.secret]),
        )

        async def store(scope, receive, send):
            await (s3 if signed_service(scope) == "s3" else site)(scope, receive, send)

        async def send(self, method, target, headers, body=b""):
            own = {"host": self._origin.partition("://")[2], "content-length": str(len(body))}
            reply = await ask(store, method, target, headers=own | dict(headers), body=body)
            return HttpAnswer(reply.status, dict(reply.headers), reply.body)

        monkeypatch.setattr(StoreClient, "_send", send)
        monkeypatch.setattr(resource_action, "POLL_S", 0.03)
        yield Stacks(site, site.client("cloudformation", *site.key), store)
