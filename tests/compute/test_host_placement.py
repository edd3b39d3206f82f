"""Who gets a server, and what is said when nobody can have it."""

from dataclasses import replace

import pytest
from hypothesis import given
from hypothesis import strategies as st

from compute.service.scheduler import FILTERS, Candidate, Request, choose, explain

HOST = Candidate(
    name="a",
    zone="nova",
    is_enabled=True,
    is_up=True,
    vcpus=8,
    vcpus_used=0,
    memory_mib=8192,
    memory_used_mib=0,
)
SMALL = Request(vcpus=1, memory_mib=1024)


@pytest.mark.parametrize(
    ("changes", "request_", "told"),
    [
        ([], SMALL, "There is no host yet"),
        ([{"is_enabled": False}], SMALL, "1 host: 1 is disabled"),
        (
            [{"memory_used_mib": 8192 - 512}, {"memory_used_mib": 8192}, {"is_enabled": False}],
            replace(SMALL, memory_mib=2048),
            "3 hosts: 2 lack 1.5 GB of memory, 1 is disabled",
        ),
        ([{"vcpus_used": 8}], SMALL, "1 host: 1 lacks 1 vCPU"),
        ([{"is_up": False}, {"is_up": False}], SMALL, "2 hosts: 2 are down"),
        ([{}], replace(SMALL, zone="moon"), "1 host: 1 is in another zone"),
        ([{}], replace(SMALL, host="b"), "1 host: 1 is not the requested host"),
        ([{}], replace(SMALL, near=frozenset("x")), "1 host: 1 violates affinity"),
        (
            [{"servers": frozenset("x")}],
            replace(SMALL, apart_from=frozenset("x")),
            "1 host: 1 violates anti-affinity",
        ),
    ],
)
def test_the_reason_is_told(changes: list[dict[str, object]], request_: Request, told: str) -> None:
    hosts = [replace(HOST, name=str(n), **one) for n, one in enumerate(changes)]  # type: ignore[arg-type]
    assert choose(hosts, request_) is None
    assert explain(hosts, request_) == told


def test_the_emptiest_host_gets_it_unless_company_counts() -> None:
    full = replace(HOST, name="full", memory_used_mib=4096, servers=frozenset("x"))
    empty = replace(HOST, name="empty")
    assert choose([full, empty], SMALL) is empty
    assert (
        choose([full, empty], replace(SMALL, policy="soft-affinity", group=frozenset("x"))) is full
    )
    other = replace(full, name="other", servers=frozenset())
    assert (
        choose([full, other], replace(SMALL, policy="soft-anti-affinity", group=frozenset("x")))
        is other
    )


CANDIDATES = st.builds(
    Candidate,
    name=st.uuids().map(str),
    zone=st.sampled_from(("nova", "moon")),
    is_enabled=st.booleans(),
    is_up=st.booleans(),
    vcpus=st.integers(0, 8),
    vcpus_used=st.integers(0, 8),
    memory_mib=st.integers(0, 4096),
    memory_used_mib=st.integers(0, 4096),
    servers=st.frozensets(st.sampled_from("xyz")),
)
REQUESTS = st.builds(
    Request,
    vcpus=st.integers(1, 4),
    memory_mib=st.integers(1, 2048),
    zone=st.sampled_from(("", "nova")),
    near=st.frozensets(st.sampled_from("xyz")),
    apart_from=st.frozensets(st.sampled_from("xyz")),
)


@given(st.lists(CANDIDATES, max_size=6), REQUESTS)
def test_whoever_is_chosen_could_have_it(hosts: list[Candidate], request_: Request) -> None:
    could = [host for host in hosts if not any(one(host, request_) for one in FILTERS)]
    assert choose(hosts, request_) in (could or [None])
