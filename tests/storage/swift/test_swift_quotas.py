"""Quotas: who sets them, how they are shown, and what a client is told who would pass one."""

from unittest.mock import patch

import pytest

from storage.model.errors import OutcomeUnknownError
from storage.proxy.registers.writes import Writes
from tests.storage.swift.swift_harness import Client, Swift, swift_api

OLD = "x_account_meta_quota_bytes"


async def test_a_containers_quotas_are_metadata_that_hold(tester: Client) -> None:
    assert (await tester("PUT", "c", x_container_meta_quota_bytes="10")).status == 201
    assert (await tester("PUT", "c", "a", body=b"x" * 10)).status == 201
    assert (await tester("HEAD", "c"))["x-container-meta-quota-bytes"] == "10"
    for body in (b"x", [b"x"]):
        answer = await tester("PUT", "c", "b", body=body)
        assert (answer.status, answer.body) == (413, b"Upload exceeds quota.")
    assert (await tester("PUT", "c", "a", body=b"x")).status == 413  # both are there for a moment
    assert (await tester("DELETE", "c", "a")).status == 204
    assert (await tester("POST", "c", x_container_meta_quota_count="0")).status == 204
    assert (await tester("PUT", "c", "b")).status == 413
    assert (await tester("POST", "c", x_remove_container_meta_quota_count="x")).status == 204
    assert (await tester("PUT", "c", "b", body=b"x" * 10)).status == 201


@pytest.mark.parametrize("what", ["bytes", "count"])
async def test_a_containers_quota_is_a_number(tester: Client, what: str) -> None:
    for method in ("PUT", "POST"):
        answer = await tester(method, "c", **{f"x_container_meta_quota_{what}": "-1"})
        assert (answer.status, answer.body) == (400, f"Invalid {what} quota.".encode())
    assert (await tester("HEAD", "c")).status == 404


@pytest.mark.parametrize("name", [OLD, "x_account_quota_bytes"])
async def test_resellers_set_an_accounts_quota(swift: Swift, tester: Client, name: str) -> None:
    root = swift.client("ops:root")
    await tester("PUT", "c")
    removal = name.replace("x_", "x_remove_", 1)
    assert (await root("POST", **{name: "5"})).status == 204
    for change in ({name: "9"}, {name: ""}, {removal: "x"}):
        assert (await tester("POST", **change)).status == 403
    assert (await tester("HEAD"))["x-account-quota-bytes"] == "5"
    assert (await tester("PUT", "c", "o", body=b"123456")).status == 413
    assert (await tester("PUT", "c", "o", body=b"12345")).status == 201
    assert (await root("POST", **{name: "many"})).status == 400
    assert (await root("POST", **{removal: "x"})).status == 204
    assert not {key for key in (await tester("HEAD")).headers if "quota" in key}
    assert (await tester("PUT", "c", "o", body=b"123456")).status == 201


async def test_an_accounts_quota_of_one_policy(swift: Swift, tester: Client) -> None:
    root = swift.client("ops:root")
    await tester("PUT", "c")
    name = "x_account_quota_count_policy_Policy_0"
    assert (await tester("POST", **{name: "9"})).status == 403
    assert (await root("POST", **{name: "1"})).status == 204
    assert (await tester("HEAD"))["x-account-quota-count-policy-policy-0"] == "1"
    assert (await tester("PUT", "c", "a")).status == 201
    answer = await tester("PUT", "c", "b")
    assert (answer.status, answer.body) == (413, b"Upload exceeds policy quota.")


async def test_what_the_operator_set_is_not_the_accounts_to_remove(
    swift: Swift, tester: Client
) -> None:
    limit = {"x_account_sysmeta_global_write_ratelimit": "BLACKLIST"}
    assert (await swift.client("ops:root")("POST", **limit)).status == 204
    await tester("POST", x_remove_account_sysmeta_global_write_ratelimit="x")
    found = await swift.memory.store.account("AUTH_test")
    assert found is not None
    assert found[0].values["x-account-sysmeta-global-write-ratelimit"] == "BLACKLIST"


async def test_resellers_are_held_to_no_accounts_quota(swift: Swift, tester: Client) -> None:
    root = swift.client("ops:root")
    await tester("PUT", "c")
    await tester("PUT", "small", x_container_meta_quota_bytes="1")
    assert (await root("POST", x_account_quota_bytes="5")).status == 204
    assert (await tester("PUT", "c", "o", body=b"123456")).status == 413
    assert (await root("PUT", "c", "o", body=b"123456")).status == 201
    assert (await root("PUT", "small", "o", body=b"12")).status == 413
    assert (await tester("PUT", "c", "p")).status == 413  # on the same connection, by another


async def test_the_retry_of_an_interrupted_delete_frees_the_quota(autojump_clock):
    async with swift_api(devices=4, replicas=1) as swift:
        tester, statuses = swift.clients["test:tester"], []
        await tester("PUT", "c", x_container_meta_quota_count="1")
        for name in "abcd":
            assert (await tester("PUT", "c", name)).status == 201
            with patch.object(Writes, "_follow", side_effect=OutcomeUnknownError("killed")):
                statuses.append((await tester("DELETE", "c", name)).status)
            assert (await tester("DELETE", "c", name)).status == 404
        assert 503 in statuses
        assert (await tester("DELETE", "c")).status == 204
