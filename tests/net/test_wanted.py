"""The root agent believes nothing: whatever is no id, address or number is refused."""

import json
from typing import Any

import pytest

from net.protocol.networks import Pair, Router, dump, parse
from tests.net.documents import (
    OPEN,
    document,
    external,
    guest_port,
    inner_leg,
    lan,
    outer_leg,
    router_port,
)

NETWORK = document(
    1,
    lan(
        guest_port(11, OPEN),
        router_port(inner_leg(20), 5),
        gone=("0" * 8 + "-0000" * 3 + "-" + "0" * 12,),
    ),
)
ROUTER = document(5, Router(legs=(inner_leg(20),), gateway=outer_leg(21, 10)))
SYNTAX = '"; accept; #'


@pytest.mark.parametrize("one", [NETWORK, ROUTER, document(9, external()), document(1, None)])
def test_documents_come_over_as_they_are(one: Any) -> None:
    assert parse(json.loads(json.dumps(dump(one)))) == one


def places(value: Any, path: tuple[Any, ...] = ()) -> list[tuple[Any, ...]]:
    """Return where in some JSON there is text."""
    if isinstance(value, str):
        return [path]
    if not isinstance(value, dict | list):
        return []
    items = value.items() if isinstance(value, dict) else enumerate(value)
    return [place for key, inner in items for place in places(inner, (*path, key))]


@pytest.mark.parametrize("one", [NETWORK, ROUTER])
@pytest.mark.parametrize("poison", [SYNTAX, "x\n", "../../etc", ""])
def test_no_text_of_a_user_gets_in_anywhere(one: Any, poison: str) -> None:
    told = json.dumps(dump(one))
    for path in places(json.loads(told)):
        body = json.loads(told)
        holder = body
        for key in path[:-1]:
            holder = holder[key]
        for value in {poison, holder[path[-1]] + (poison or " ")}:
            holder[path[-1]] = value
            with pytest.raises(ValueError, match="validation error"):
                parse(body)


def test_no_text_gets_in_as_the_zone_of_an_address() -> None:
    for leg, hop in ((f"fd00::1%{SYNTAX}/64", "fd00::2"), ("fd00::1/64", f"fd00::2%{SYNTAX}")):
        body = dump(ROUTER)
        body["thing"]["gateway"]["addresses"], body["thing"]["next_hop_v6"] = [leg], hop
        with pytest.raises(ValueError, match="an address has no zone"):
            parse(body)


def test_the_place_for_more_is_nowhere() -> None:
    for body in ({**dump(NETWORK), "run": "x"}, {**dump(NETWORK), "version": 2}, None, []):
        with pytest.raises(ValueError, match="validation error"):
            parse(body)


def test_pairs_have_macs_of_guests() -> None:
    body = dump(
        document(1, lan(guest_port(11, pairs=(Pair(mac="02:00:00:00:00:01", range="10.0.0.0/8"),))))
    )
    body["thing"]["ports"][1]["pairs"][0]["mac"] = "ff:ff:ff:ff:ff:ff"
    with pytest.raises(ValueError, match="should match pattern"):
        parse(body)
