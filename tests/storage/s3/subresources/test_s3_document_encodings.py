"""Documents as people's editors save them: in any encoding they are taken, and shown in UTF-8."""

from __future__ import annotations

import json
from base64 import b64encode
from typing import Any

import pytest

from tests.storage.s3.bucket_steps import BUCKET, make_bucket, policy
from tests.storage.s3.s3_harness import Answer, Client, md5

CODECS = {
    "utf-8-sig": "UTF-8",
    "utf-16": "UTF-16",
    "latin-1": "ISO-8859-1",
    "cp1252": "windows-1252",
}
TAGS = "<Tagging><TagSet><Tag><Key>Ort</Key><Value>Köln</Value></Tag></TagSet></Tagging>"
CORS = """<CORSConfiguration><CORSRule><ID>Büro</ID><AllowedOrigin>*</AllowedOrigin>
<AllowedMethod>GET</AllowedMethod></CORSRule></CORSConfiguration>"""
WEBSITE = """<WebsiteConfiguration><IndexDocument><Suffix>übersicht.html</Suffix></IndexDocument>
</WebsiteConfiguration>"""
LIFECYCLE = """<LifecycleConfiguration><Rule><ID>Büro</ID><Filter/><Status>Enabled</Status>
<Expiration><Days>3</Days></Expiration></Rule></LifecycleConfiguration>"""
EXPIRATION = {"ID": "Büro", "Filter": {}, "Status": "Enabled", "Expiration": {"Days": 3}}
DOCUMENTS = {
    "tagging": (TAGS, "GetBucketTagging", {"TagSet": [{"Key": "Ort", "Value": "Köln"}]}),
    "cors": (
        CORS,
        "GetBucketCors",
        {"CORSRules": [{"ID": "Büro", "AllowedOrigins": ["*"], "AllowedMethods": ["GET"]}]},
    ),
    "website": (WEBSITE, "GetBucketWebsite", {"IndexDocument": {"Suffix": "übersicht.html"}}),
    "lifecycle": (LIFECYCLE, "GetBucketLifecycleConfiguration", {"Rules": [EXPIRATION]}),
}


@pytest.mark.parametrize("codec", CODECS)
@pytest.mark.parametrize("kind", DOCUMENTS)
async def test_what_was_taken_can_be_read(tester: Client, kind: str, codec: str) -> None:
    await make_bucket(tester)
    text, operation, expected = DOCUMENTS[kind]
    declaration = f'<?xml version="1.0" encoding="{CODECS[codec]}"?>\r\n'
    body = (declaration + text.replace("\n", "\r\n")).encode(codec)
    answer = await tester.request("PUT", f"/{BUCKET}", kind, body=body)
    assert answer.status < 300, answer.body
    found: dict[str, Any] = await tester.call(operation, Bucket=BUCKET)
    assert {name: found[name] for name in expected} == expected


@pytest.mark.parametrize("codec", ["utf-8", "utf-8-sig", "utf-16", "utf-16-le", "utf-32"])
async def test_so_can_policies(tester: Client, codec: str) -> None:
    await make_bucket(tester)
    text = policy({"Sid": "Büro", "Action": "s3:ListBucket"}).replace(", ", ",\r\n")
    answer = await tester.request("PUT", f"/{BUCKET}", "policy", body=text.encode(codec))
    assert answer.status == 204, answer.body
    shown = await tester.request("GET", f"/{BUCKET}", "policy")
    assert json.loads(shown.body.decode()) == json.loads(text)


async def delete(client: Client, document: str) -> Answer:
    body = document.encode()
    headers = {"content-md5": b64encode(md5(body).digest()).decode()}
    return await client.request("POST", f"/{BUCKET}", "delete", headers, body)


@pytest.mark.parametrize(
    "namespace",
    ["http://s3.amazonaws.com/doc/2006-03-01/", "http://doc.s3.amazonaws.com/2006-03-01"],
)
async def test_both_documented_namespaces(tester: Client, namespace: str) -> None:
    await make_bucket(tester, "a")
    document = f'<Delete xmlns="{namespace}"><Object><Key>a</Key></Object></Delete>'
    answer = await delete(tester, document)
    assert answer.xml("DeleteResult").find("Deleted") is not None


@pytest.mark.parametrize("wrong", ["<VersionID>null</VersionID>", "<Versionid/>"])
async def test_a_version_that_is_misspelt_is_not_taken_for_none(tester: Client, wrong: str) -> None:
    await make_bucket(tester, "a")
    answer = await delete(tester, f"<Delete><Object><Key>a</Key>{wrong}</Object></Delete>")
    assert (answer.status, answer.code) == (400, "MalformedXML")
    assert (await tester.request("GET", f"/{BUCKET}/a")).status == 200
