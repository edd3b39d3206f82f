"""Listeners, and the L7 policies and rules that sort their requests."""

from __future__ import annotations

import re

from atoll.json_types import Json
from net import model
from net.errors import BalancerConflict, BalancerInvalid, TooMany
from net.service.balancers import pools, tls
from net.service.balancers.parts import BALANCERS, LISTENERS, POLICIES, RULES
from net.service.ip import parse_address, parse_range
from net.service.resource import drop_parts
from net.service.transaction import Transaction

RULES_MAX = 50

_TARGETS = {
    "REDIRECT_TO_POOL": "redirect_pool_id",
    "REDIRECT_TO_URL": "redirect_url",
    "REDIRECT_PREFIX": "redirect_prefix",
}


def transport(listener: Json) -> str:
    """Return the protocol that a listener's port is of."""
    return "udp" if listener["protocol"] == "UDP" else "tcp"


def create(tx: Transaction, ref: Json) -> Json:
    """Have a load balancer listen at a port."""
    if not ref.get("loadbalancer_id"):
        raise BalancerInvalid("a listener needs a loadbalancer_id")
    balancer = BALANCERS.own(tx, ref["loadbalancer_id"])
    port = {"loadbalancer_id": balancer["id"], "protocol_port": ref["protocol_port"]}
    if transport(ref) in map(transport, tx.where(model.listeners, **port)):
        raise BalancerConflict(f"Another listener is using protocol_port {ref['protocol_port']}")
    if ref.get("default_pool"):
        ref = {**ref, "default_pool_id": pools.embedded(tx, balancer["id"], ref["default_pool"])}
    row = LISTENERS.add(tx, balancer, _checked(tx, {**ref, "id": tx.new_id()}))
    for policy in ref.get("l7policies") or ():
        create_policy(tx, {**policy, "listener_id": row["id"]})
    return row


def change(tx: Transaction, row: Json, changes: Json) -> Json:
    """Change a listener."""
    return LISTENERS.change(tx, row, _checked(tx, row | changes))


def remove(tx: Transaction, row: Json) -> None:
    """Delete a listener and its policies; its pools stay."""
    for policy in tx.where(model.l7policies, listener_id=row["id"]):
        drop_parts(tx, model.l7rules, l7policy_id=policy["id"])
    drop_parts(tx, model.l7policies, listener_id=row["id"])
    LISTENERS.remove(tx, row)


def create_policy(tx: Transaction, ref: Json) -> Json:
    """Add a policy to a listener, by default as the last."""
    if not ref.get("listener_id"):
        raise BalancerInvalid("an L7 policy needs a listener_id")
    listener = LISTENERS.own(tx, ref["listener_id"])
    if listener["protocol"] not in pools.READS_HTTP:
        raise BalancerInvalid(f"a listener of {listener['protocol']} cannot have L7 policies")
    if ref.get("redirect_pool"):
        ref = {
            **ref,
            "redirect_pool_id": pools.embedded(
                tx, listener["loadbalancer_id"], ref["redirect_pool"]
            ),
        }
    row = POLICIES.add(tx, listener, _aimed(tx, ref))
    for rule in ref.get("rules") or ():
        create_rule(tx, {**rule, "l7policy_id": row["id"]})
    _number(tx, listener["id"], row)
    return POLICIES.get(tx, row["id"])


def change_policy(tx: Transaction, row: Json, changes: Json) -> Json:
    """Change a policy; a new target implies its action."""
    implied = next(
        (action for action, name in _TARGETS.items() if changes.get(name)), row["action"]
    )
    changed = POLICIES.change(tx, row, _aimed(tx, {**row, "action": implied, **changes}))
    _number(tx, row["listener_id"], changed)
    return POLICIES.get(tx, row["id"])


def remove_policy(tx: Transaction, row: Json) -> None:
    """Delete a policy and its rules."""
    drop_parts(tx, model.l7rules, l7policy_id=row["id"])
    POLICIES.remove(tx, row)
    _number(tx, row["listener_id"])


def create_rule(tx: Transaction, ref: Json) -> Json:
    """Add a condition to a policy."""
    if tx.count(model.l7rules, l7policy_id=ref["l7policy_id"]) >= RULES_MAX:
        raise TooMany("policy", RULES_MAX, "rules")
    return RULES.add(tx, POLICIES.own(tx, ref["l7policy_id"]), _checked_rule(ref))


def change_rule(tx: Transaction, row: Json, changes: Json) -> Json:
    """Change a condition."""
    return RULES.change(tx, row, _checked_rule(row | changes))


def _checked(tx: Transaction, ref: Json) -> Json:
    """Return a listener as it is kept."""
    if ref.get("default_pool_id"):
        pools.check_behind(tx, ref, ref["default_pool_id"])
    if ref.get("insert_headers") and ref["protocol"] not in pools.READS_HTTP:
        raise BalancerInvalid(f"a listener of {ref['protocol']} cannot insert headers")
    if ref["protocol"] != "TERMINATED_HTTPS":
        headers = (name for name in ref.get("insert_headers") or () if name.startswith("X-SSL"))
        for name in (*filter(ref.get, tls.OF_LISTENERS), *headers):
            raise BalancerInvalid(f"{name} is for listeners of TERMINATED_HTTPS")
    if ref["protocol"] == "TERMINATED_HTTPS" and not ref.get("default_tls_container_ref"):
        raise BalancerInvalid("a listener of TERMINATED_HTTPS needs a default_tls_container_ref")
    version = parse_address(BALANCERS.get(tx, ref["loadbalancer_id"])["vip_address"]).version
    allowed = [str(parse_range(text, version)) for text in ref.get("allowed_cidrs") or ()]
    return tls.checked(tx, {**ref, "allowed_cidrs": allowed})


def _aimed(tx: Transaction, policy: Json) -> Json:
    """Return a policy with the one target that its action has."""
    name = _TARGETS.get(policy["action"])
    if name and not policy.get(name):
        raise BalancerInvalid(f"the action {policy['action']} needs a {name}")
    if name == "redirect_pool_id":
        pools.check_behind(tx, LISTENERS.get(tx, policy["listener_id"]), policy[name])
    is_redirect = name in ("redirect_url", "redirect_prefix")
    code = (policy.get("redirect_http_code") or 302) if is_redirect else None
    return {
        **policy,
        **dict.fromkeys(one for one in _TARGETS.values() if one != name),
        "redirect_http_code": code,
    }


def _number(tx: Transaction, listener_id: str, moved: Json | None = None) -> None:
    """Number the policies of a listener from 1 on, with one of them where it wants to be."""
    table = model.l7policies
    rows = sorted(tx.where(table, listener_id=listener_id), key=lambda one: one["position"])
    if moved:
        rows.remove(moved)
        rows.insert(moved["position"] - 1 if moved["position"] else len(rows), moved)
    for position, row in enumerate(rows, 1):
        if row["position"] != position:
            tx.revise(table, table.c.id == row["id"], position=position)


def _checked_rule(rule: Json) -> Json:
    has_key = rule["type"] in ("HEADER", "COOKIE")
    if has_key and not rule.get("key"):
        raise BalancerInvalid(f"an L7 rule of type {rule['type']} needs a key")
    if rule["type"] == "FILE_TYPE" and rule["compare_type"] not in ("EQUAL_TO", "REGEX"):
        raise BalancerInvalid("FILE_TYPE is compared by EQUAL_TO or REGEX")
    if rule["compare_type"] == "REGEX":
        try:
            re.compile(rule["value"])
        except (re.error, OverflowError) as error:
            raise BalancerInvalid(f"the value is no regular expression: {error}") from error
    return rule if has_key else {**rule, "key": None}
