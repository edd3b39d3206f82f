"""A waiting request uses an account's share only if it proves that it is that account's."""

from storage.auth.chain import Authenticators
from storage.processes.tenants import Tenants
from tests.storage.s3.s3_harness import HOST, Client, s3_api


async def test_only_valid_credentials_name_an_account():
    async with s3_api() as s3:
        tenants, tester = Tenants(s3.app, Authenticators([])), s3.clients["test:tester"]

        async def account(headers, query=""):
            fields = [(name.encode(), value.encode()) for name, value in headers.items()]
            scope = {"method": "GET", "path": "/b", "raw_path": b"/b", "headers": fields}
            return await tenants.identify(scope | {"query_string": query.encode()})

        for client, expected in (
            (tester, "AUTH_test"),
            (s3.clients["test:member"], "AUTH_test"),
            (s3.clients["other:admin"], "AUTH_other"),
            (Client(s3, tester.access_key, "wrong"), ""),
            (Client(s3, "UNKNOWN", "wrong"), ""),
        ):
            assert await account(client.sign("GET", "/b", "", {"host": HOST}, b"")) == expected
            assert await account({"host": HOST}, client.presign("GET", "/b")) == expected
        for headers in {}, {"authorization": "AWS4-HMAC-SHA256 é"}, {"x-auth-token": "é"}:
            assert await account(headers) == ""
