"""Listeners, and the L7 policies and rules that sort their requests."""

from __future__ import annotations

import re

from net import model
from net.errors import BalancerConflict, BalancerInvalid, TooMany
from net.service.balancers import pools, tls
from net.service.balancers.parts import BALANCERS, LISTENERS, POLICIES, RULES
from net.service.ip import parse_address, parse_range
from net.service.kinds import drop_parts
from net.service.work import Ref, Work

RULES_MAX = 50

_TARGETS = {
    "REDIRECT_TO_POOL": "redirect_pool_id",
    "REDIRECT_TO_URL": "redirect_url",
    "REDIRECT_PREFIX": "redirect_prefix",
}


def transport(listener: Ref) -> str:
    """Return the protocol that a listener's port is of."""
    return "udp" if listener["protocol"] == "UDP" else "tcp"


def create(work: Work, ref: Ref) -> Ref:
    """Have a load balancer listen at a port."""
    if not ref.get("loadbalancer_id"):
        raise BalancerInvalid("a listener needs a loadbalancer_id")
    balancer = BALANCERS.own(work, ref["loadbalancer_id"])
    port = {"loadbalancer_id": balancer["id"], "protocol_port": ref["protocol_port"]}
    if transport(ref) in map(transport, work.where(model.listeners, **port)):
        raise BalancerConflict(f"Another listener is using protocol_port {ref['protocol_port']}")
    if ref.get("default_pool"):
        ref = {**ref, "default_pool_id": pools.embedded(work, balancer["id"], ref["default_pool"])}
    row = LISTENERS.add(work, balancer, _checked(work, {**ref, "id": work.new_id()}))
    for policy in ref.get("l7policies") or ():
        create_policy(work, {**policy, "listener_id": row["id"]})
    return row


def change(work: Work, row: Ref, changes: Ref) -> Ref:
    """Change a listener."""
    return LISTENERS.change(work, row, _checked(work, row | changes))


def remove(work: Work, row: Ref) -> None:
    """Delete a listener and its policies; its pools stay."""
    for policy in work.where(model.l7policies, listener_id=row["id"]):
        drop_parts(work, model.l7rules, l7policy_id=policy["id"])
    drop_parts(work, model.l7policies, listener_id=row["id"])
    LISTENERS.remove(work, row)


def create_policy(work: Work, ref: Ref) -> Ref:
    """Add a policy to a listener, by default as the last."""
    if not ref.get("listener_id"):
        raise BalancerInvalid("an L7 policy needs a listener_id")
    listener = LISTENERS.own(work, ref["listener_id"])
    if listener["protocol"] not in pools.READS_HTTP:
        raise BalancerInvalid(f"a listener of {listener['protocol']} cannot have L7 policies")
    if ref.get("redirect_pool"):
        ref = {
            **ref,
            "redirect_pool_id": pools.embedded(
                work, listener["loadbalancer_id"], ref["redirect_pool"]
            ),
        }
    row = POLICIES.add(work, listener, _aimed(work, ref))
    for rule in ref.get("rules") or ():
        create_rule(work, {**rule, "l7policy_id": row["id"]})
    _number(work, listener["id"], row)
    return POLICIES.get(work, row["id"])


def change_policy(work: Work, row: Ref, changes: Ref) -> Ref:
    """Change a policy; a new target implies its action."""
    implied = next(
        (action for action, name in _TARGETS.items() if changes.get(name)), row["action"]
    )
    changed = POLICIES.change(work, row, _aimed(work, {**row, "action": implied, **changes}))
    _number(work, row["listener_id"], changed)
    return POLICIES.get(work, row["id"])


def remove_policy(work: Work, row: Ref) -> None:
    """Delete a policy and its rules."""
    drop_parts(work, model.l7rules, l7policy_id=row["id"])
    POLICIES.remove(work, row)
    _number(work, row["listener_id"])


def create_rule(work: Work, ref: Ref) -> Ref:
    """Add a condition to a policy."""
    if work.count(model.l7rules, l7policy_id=ref["l7policy_id"]) >= RULES_MAX:
        raise TooMany("policy", RULES_MAX, "rules")
    return RULES.add(work, POLICIES.own(work, ref["l7policy_id"]), _checked_rule(ref))


def change_rule(work: Work, row: Ref, changes: Ref) -> Ref:
    """Change a condition."""
    return RULES.change(work, row, _checked_rule(row | changes))


def _checked(work: Work, ref: Ref) -> Ref:
    """Return a listener as it is kept."""
    if ref.get("default_pool_id"):
        pools.check_behind(work, ref, ref["default_pool_id"])
    if ref.get("insert_headers") and ref["protocol"] not in pools.READS_HTTP:
        raise BalancerInvalid(f"a listener of {ref['protocol']} cannot insert headers")
    if ref["protocol"] != "TERMINATED_HTTPS":
        headers = (name for name in ref.get("insert_headers") or () if name.startswith("X-SSL"))
        for name in (*filter(ref.get, tls.OF_LISTENERS), *headers):
            raise BalancerInvalid(f"{name} is for listeners of TERMINATED_HTTPS")
    if ref["protocol"] == "TERMINATED_HTTPS" and not ref.get("default_tls_container_ref"):
        raise BalancerInvalid("a listener of TERMINATED_HTTPS needs a default_tls_container_ref")
    version = parse_address(BALANCERS.get(work, ref["loadbalancer_id"])["vip_address"]).version
    allowed = [str(parse_range(text, version)) for text in ref.get("allowed_cidrs") or ()]
    return tls.checked(work, {**ref, "allowed_cidrs": allowed})


def _aimed(work: Work, policy: Ref) -> Ref:
    """Return a policy with the one target that its action has."""
    name = _TARGETS.get(policy["action"])
    if name and not policy.get(name):
        raise BalancerInvalid(f"the action {policy['action']} needs a {name}")
    if name == "redirect_pool_id":
        pools.check_behind(work, LISTENERS.get(work, policy["listener_id"]), policy[name])
    is_redirect = name in ("redirect_url", "redirect_prefix")
    code = (policy.get("redirect_http_code") or 302) if is_redirect else None
    return {
        **policy,
        **dict.fromkeys(one for one in _TARGETS.values() if one != name),
        "redirect_http_code": code,
    }


def _number(work: Work, listener_id: str, moved: Ref | None = None) -> None:
    """Number the policies of a listener from 1 on, with one of them where it wants to be."""
    table = model.l7policies
    rows = sorted(work.where(table, listener_id=listener_id), key=lambda one: one["position"])
    if moved:
        rows.remove(moved)
        rows.insert(moved["position"] - 1 if moved["position"] else len(rows), moved)
    for position, row in enumerate(rows, 1):
        if row["position"] != position:
            work.revise(table, table.c.id == row["id"], position=position)


def _checked_rule(rule: Ref) -> Ref:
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
