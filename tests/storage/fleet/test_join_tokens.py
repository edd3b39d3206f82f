"""Join tokens, and their exchange for the cluster's secrets."""

import base64
import time
from contextlib import aclosing
from dataclasses import replace

import pytest

from atoll.cluster import create_cluster
from atoll.errors import OperatorError
from atoll.feature_record import activate_all
from atoll.together import together
from storage.node.enrollment import fetch_secrets, serve_enrollment
from storage.node.join_token import PREFIX, create_token, encode_ticket, issue_ticket, read_token
from tests.rotation import FIRST, RETIRED, STAGED, SWITCHED, WORLD, KeyFolder

TICKET = issue_ticket(FIRST, 2**33, "10.0.0.1:6201")
TOKEN = encode_ticket(TICKET)


async def exchange(data, cluster, ticket):
    KeyFolder(data).enter(cluster)

    async def serve():
        async with aclosing(await listener.accept()) as stream:
            assert await serve_enrollment(WORLD, data, stream)

    address = str(data / "s")
    async with aclosing(await WORLD.network.listen(address)) as listener, together() as nursery:
        nursery.start_soon(serve)
        return await fetch_secrets(WORLD, ticket, address)


def test_the_format_is_stable():
    cluster = replace(FIRST, cluster_id="c1" * 16, token_secret="7e" * 32)
    assert encode_ticket(issue_ticket(cluster, 2**31, "a:1")) == (
        "atoll1_lMQQwcHBwcHBwcHBwcHBwcHBwc6AAAAAxCDsduQ4iXDaVm6vyGe5_GuQqYG582Ay5ZF_GXDwl7FVM6NhOjF36XYl"
    )


def test_a_token_contains_no_secret():
    content = base64.urlsafe_b64decode(TOKEN.removeprefix(PREFIX) + "==")
    for secret in (FIRST.token_secret, FIRST.hash_salt, *FIRST.encryption_secrets):
        assert bytes.fromhex(secret) not in content
        assert secret.encode() not in content


def test_every_typo_and_truncation_is_noticed():
    assert read_token(f"\ufeff{TOKEN[:40]}\r\n{TOKEN[40:]}\n") == TICKET
    for at, letter in enumerate(TOKEN):
        for damaged in (TOKEN[:at], TOKEN[:at] + "AB"[letter == "A"] + TOKEN[at + 1 :]):
            with pytest.raises(OperatorError, match="not valid"):
                read_token(damaged)


def test_tokens_expire_once_older_releases_cannot_join(tmp_path):
    KeyFolder(tmp_path)
    assert read_token(create_token(WORLD, tmp_path)).cluster == FIRST
    with pytest.raises(OperatorError, match="upgrade finish"):
        create_token(WORLD, tmp_path, 600)
    activate_all(WORLD.disk, tmp_path)
    assert 0 < read_token(create_token(WORLD, tmp_path, 600)).expires_s - time.time() <= 600


async def test_a_token_gets_secrets_that_are_newer_than_itself(tmp_path):
    newer = replace(FIRST, encryption_secrets=(*FIRST.encryption_secrets, "ab" * 32))
    assert await exchange(tmp_path, newer, TICKET) == newer


@pytest.mark.parametrize(
    ("cluster", "ticket", "reason"),
    [
        (FIRST, issue_ticket(FIRST, 1000), "expired at 1970"),
        (FIRST, issue_ticket(FIRST, 1000)._replace(expires_s=2**33), "not from the current keys"),
        (create_cluster(WORLD), TICKET, "another cluster's"),
        (STAGED, TICKET, "being replaced"),
        (SWITCHED, TICKET, "being replaced"),
        (RETIRED, TICKET, "not from the current keys"),
    ],
)
async def test_refusals(tmp_path, cluster, ticket, reason):
    with pytest.raises(OperatorError, match=reason):
        await exchange(tmp_path, cluster, ticket)
