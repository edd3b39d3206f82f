"""Rate limits: who waits, who is refused, and who sets them."""

from collections.abc import Mapping

import pytest
import trio

from atoll.http.admission import SHED
from storage.ratelimit.settings import RateLimitSettings
from tests.storage.swift.swift_harness import Swift, swift_api

POINTS: Mapping[str, float] = {"1": 2.0}
BY_OBJECTS = RateLimitSettings(enabled=True, container_per_s=dict(POINTS), wait_s_max=60)


async def spent_s(swift: Swift, *asked: tuple[str, ...]) -> float:
    """Ask one after the other; return how long it took."""
    tester = swift.clients["test:tester"]
    begin_s = trio.current_time()
    for method, *names in asked:
        assert (await tester(method, *names)).status < 300
    return trio.current_time() - begin_s


async def test_writes_of_objects_wait(autojump_clock: trio.abc.Clock) -> None:
    async with swift_api(rate_limits=BY_OBJECTS) as swift:
        assert await spent_s(swift, ("PUT", "c"), ("PUT", "c", "first")) == 0
        writes = [("PUT", "c", "a"), ("POST", "c", "a"), ("DELETE", "c", "a"), ("PUT", "c", "a")]
        assert await spent_s(swift, *writes) == pytest.approx(1.5, abs=0.01)
        reads = [("GET", "c", "a"), ("HEAD", "c", "a"), ("GET", "c"), ("GET",)]
        assert await spent_s(swift, *reads) == 0


async def test_bulk_operations_wait_as_others_do(autojump_clock: trio.abc.Clock) -> None:
    async with swift_api(rate_limits=BY_OBJECTS) as swift:
        tester = swift.clients["test:tester"]
        await spent_s(swift, ("PUT", "c"), ("PUT", "c", "first"))
        begin_s = trio.current_time()
        names = "\n".join(f"c/{number}" for number in range(5)).encode()
        await tester.request("POST", tester.path(), {}, names, query="bulk-delete")
        assert trio.current_time() - begin_s == pytest.approx(2.0, abs=0.01)


async def test_containers_of_an_account_wait(autojump_clock: trio.abc.Clock) -> None:
    limits = RateLimitSettings(enabled=True, account_per_s=1.0)
    async with swift_api(rate_limits=limits) as swift:
        asked = [("PUT", "c"), ("DELETE", "c"), ("PUT", "d"), ("PUT", "d", "o"), ("POST", "d")]
        assert await spent_s(swift, *asked) == pytest.approx(2, abs=0.01)


async def test_listings_wait(autojump_clock: trio.abc.Clock) -> None:
    limits = RateLimitSettings(enabled=True, listing_per_s=dict(POINTS))
    async with swift_api(rate_limits=limits) as swift:
        await spent_s(swift, ("PUT", "c"), ("PUT", "c", "o"))
        assert await spent_s(swift, *[("GET", "c")] * 3) == pytest.approx(1, abs=0.01)


async def test_who_would_wait_too_long_is_refused(autojump_clock: trio.abc.Clock) -> None:
    limits = RateLimitSettings(enabled=True, account_per_s=0.001)
    async with swift_api(rate_limits=limits) as swift:
        tester = swift.clients["test:tester"]
        assert (await tester("PUT", "c")).status == 201
        answer = await tester("PUT", "d")
        assert (answer.status, answer.body) == (498, b"Slow down")
        assert (await swift.clients["test2:tester2"]("PUT", "c")).status == 201
        names = await tester.request(
            "POST", tester.path(), {"accept": "application/json"}, b"c", query="bulk-delete"
        )
        assert names.json["Errors"] == [["c", "498 Rate Limited"]]


async def test_whom_no_limit_holds_for_and_who_is_refused(autojump_clock: trio.abc.Clock) -> None:
    limits = RateLimitSettings(
        enabled=True,
        account_per_s=0.001,
        unlimited_accounts=("AUTH_test",),
        refused_accounts=("AUTH_test2",),
    )
    async with swift_api(rate_limits=limits) as swift:
        assert await spent_s(swift, ("PUT", "c"), ("PUT", "d"), ("DELETE", "d")) == 0
        refused = swift.clients["test2:tester2"]
        for asked in (("PUT", "c"), ("GET",), ("GET", "c", "o")):
            answer = await refused(*asked)
            assert (answer.status, answer.body) == (497, b"Your account has been blacklisted")


async def test_an_accounts_own_limit(autojump_clock: trio.abc.Clock) -> None:
    async with swift_api(rate_limits=RateLimitSettings(enabled=True)) as swift:
        root, tester = swift.client("ops:root"), swift.clients["test:tester"]
        header = "x_account_sysmeta_global_write_ratelimit"
        assert (await tester("POST", **{header: "4"})).status == 204
        assert await spent_s(swift, ("PUT", "c"), ("PUT", "c", "o"), ("POST", "c")) == 0
        assert (await root("POST", **{header: "4"})).status == 204
        assert await spent_s(swift, *[("PUT", "c", "o")] * 3) == pytest.approx(0.5, abs=0.01)
        assert not (await tester("HEAD")).meta("x-account-sysmeta-")
        assert (await root("POST", **{header: "soon"})).status == 400
        assert (await root("POST", **{header: "BLACKLIST"})).status == 204
        assert (await tester("GET", "c")).status == 497
        assert (await root("POST", **{header: "WHITELIST"})).status == 204
        assert await spent_s(swift, *[("PUT", "c", "o")] * 3) == 0


async def test_info_tells_the_limits() -> None:
    async with swift_api(rate_limits=BY_OBJECTS) as swift:
        told = (await swift.anonymous.request("GET", "/info")).json["ratelimit"]
        assert told == {
            "account_ratelimit": 0,
            "max_sleep_time_seconds": 60,
            "container_ratelimits": [[1, 2.0]],
            "container_listing_ratelimits": [],
        }


async def test_a_shed_request_gets_503_with_retry_after() -> None:
    async with swift_api() as swift:
        tester = swift.clients["test:tester"]
        app = tester.app
        tester.app = lambda scope, *rest: app({**scope, SHED: True}, *rest)
        answer = await tester("PUT", "c")
        assert (answer.status, answer["retry-after"]) == (503, "1")
        tester.app = app
        assert (await tester("HEAD", "c")).status == 404
