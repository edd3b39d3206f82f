"""The Parameter Store as boto3 uses it."""

import pytest

from compute.ssm.declaration import ROUTES
from tests.botocore_model import differences
from tests.compute.aws_iam import allow, deny, key_of, open_site

pytestmark = pytest.mark.slow


@pytest.fixture
async def site(tmp_path):
    async with open_site(tmp_path) as opened:
        yield opened


async def put(ssm, name, value="v", **more):
    return await ssm.do("put_parameter", Name=name, Value=value, **{"Type": "String", **more})


async def value_of(ssm, name, **more):
    return (await ssm.do("get_parameter", Name=name, **more))["Parameter"]["Value"]


async def test_versions_secrets_tags_and_listings(site):
    ssm, tags = site.ssm, [{"Key": "team", "Value": "blue"}]
    await put(ssm, "/app/size", "1", Tags=tags, AllowedPattern=r"\d+")
    assert (await put(ssm, "/app/size", "2", Overwrite=True))["Version"] == 2
    await put(ssm, "/app/db/password", "sécret", Type="SecureString")
    await put(ssm, "/application")
    for code, params in (
        ("ParameterAlreadyExists", {"Name": "/app/size"}),
        ("ParameterPatternMismatchException", {"Name": "/app/size", "Overwrite": True}),
        ("ValidationException", {"Name": "/aws/service/mine"}),
        ("ValidationException", {"Name": "no/slash"}),
        ("ValidationException", {"Name": "big", "Value": "x" * 4097}),
        ("ValidationException", {"Name": "own-key", "KeyId": "alias/mine"}),
    ):
        await ssm.refused(code, "put_parameter", **{"Type": "String", "Value": "x", **params})
    assert (await value_of(ssm, "/app/size"), await value_of(ssm, "/app/size:1")) == ("2", "1")
    await ssm.refused("ParameterVersionNotFound", "get_parameter", Name="/app/size:3")
    assert "sécret" not in await value_of(ssm, "/app/db/password")
    assert await value_of(ssm, "/app/db/password", WithDecryption=True) == "sécret"
    first = await ssm.do("get_parameters_by_path", Path="/app", Recursive=True, MaxResults=1)
    rest = await ssm.do(
        "get_parameters_by_path", Path="/app", Recursive=True, NextToken=first["NextToken"]
    )
    names = [entry["Name"] for entry in first["Parameters"] + rest["Parameters"]]
    assert names == ["/app/db/password", "/app/size"]
    assert await value_of(ssm, rest["Parameters"][0]["ARN"]) == "2"
    tagged = await ssm.do("describe_parameters", ParameterFilters=[{"Key": "tag:team"}])
    assert [entry["Name"] for entry in tagged["Parameters"]] == ["/app/size"]
    await ssm.refused(
        "InvalidFilterKey", "describe_parameters", ParameterFilters=[{"Key": "Label"}]
    )
    deleted = await ssm.do("delete_parameters", Names=["/app/size", "/nothing"])
    assert (deleted["DeletedParameters"], deleted["InvalidParameters"]) == (
        ["/app/size"],
        ["/nothing"],
    )
    await ssm.refused("ParameterNotFound", "get_parameter_history", Name="/app/size")


async def test_projects_and_policies_separate_parameters(site):
    await put(site.ssm, "/app/a")
    await put(site.ssm, "/app/b", Tags=[{"Key": "secret", "Value": "yes"}])
    await put(site.ssm, "/other")
    key = await site.user(
        "alice",
        allow("ssm:Get*", "arn:aws:ssm:*:*:parameter/app/*"),
        deny("ssm:*", StringEquals={"aws:ResourceTag/secret": "yes"}),
    )
    alice = site.client("ssm", *key)
    assert await value_of(alice, "/app/a:1") == "v"
    await alice.refused("AccessDeniedException", "get_parameter", Name="/app/b")
    await alice.refused("AccessDeniedException", "get_parameters", Names=["/app/a", "/other"])
    await alice.refused("AccessDeniedException", "delete_parameter", Name="/app/a")
    _, admin = await site.aws.person("admin", site.aws.cloud.passwords.admin, "admin")
    stranger = site.client("ssm", *key_of(admin))
    await stranger.refused("ParameterNotFound", "get_parameter", Name="/app/a")
    assert (await stranger.do("describe_parameters"))["Parameters"] == []


@pytest.mark.long
async def test_public_parameters_name_the_aliases_of_images(site):
    (image,) = (await site.aws.cloud.admin_of("image").get("/v2/images?visibility=all"))["images"]
    changes = [
        {"op": "replace", "path": "/visibility", "value": "public"},
        {"op": "replace", "path": "/name", "value": "tiny"},
    ]
    headers = {"content-type": "application/openstack-images-v2.1-json-patch"}
    await site.aws.cloud.admin_of("image").ask(
        "PATCH", f"/v2/images/{image['id']}", changes, headers
    )
    folder = "/aws/service/ami-amazon-linux-latest"
    ami = await value_of(site.ssm, f"{folder}/al2023-ami-kernel-default-x86_64")
    (alias,) = (await site.ec2.do("describe_images", ImageIds=[ami]))["Images"]
    assert alias["Name"].startswith("al2023-ami-")
    listing = await site.ssm.do("get_parameters_by_path", Path=folder)
    assert ami in [entry["Value"] for entry in listing["Parameters"]]


def test_every_parameter_of_botocores_model_is_known():
    assert not list(differences("ssm", ROUTES))
