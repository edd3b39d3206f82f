"""Listeners, and the L7 policies and rules that route their requests."""

from __future__ import annotations

import re

from atoll.json_types import Json
from net import model
from net.errors import BalancerConflict, BalancerInvalid, TooMany
from net.model.balancer_rows import L7PolicyRow, L7RuleRow, ListenerRow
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


def transport(listener: ListenerRow | Json) -> str:
    """Return a listener's transport protocol: "tcp" or "udp"."""
    return "udp" if listener["protocol"] == "UDP" else "tcp"


def create(tx: Transaction, body: Json) -> ListenerRow:
    """Create a listener, with the default pool and L7 policies that the request includes."""
    if not body.get("loadbalancer_id"):
        raise BalancerInvalid("a listener needs a loadbalancer_id")
    balancer = BALANCERS.get_owned(tx, body["loadbalancer_id"])
    port = {"loadbalancer_id": balancer["id"], "protocol_port": body["protocol_port"]}
    if transport(body) in map(transport, tx.where(model.listeners, **port)):
        raise BalancerConflict(f"Another listener is using protocol_port {body['protocol_port']}")
    if body.get("default_pool"):
        body = {**body, "default_pool_id": pools.embedded(tx, balancer["id"], body["default_pool"])}
    id_ = LISTENERS.new_id(tx, balancer["project_id"])
    row = LISTENERS.add(tx, balancer, _checked(tx, {**body, "id": id_}))
    for policy in body.get("l7policies") or ():
        create_policy(tx, {**policy, "listener_id": row["id"]})
    return row


def change(tx: Transaction, row: ListenerRow, changes: Json) -> ListenerRow:
    """Update a listener."""
    return LISTENERS.change(tx, row, _checked(tx, row | changes))


def remove(tx: Transaction, row: ListenerRow) -> None:
    """Delete a listener and its L7 policies; its pools are kept."""
    for policy in tx.where(model.l7policies, listener_id=row["id"]):
        drop_parts(tx, model.l7rules, l7policy_id=policy["id"])
    drop_parts(tx, model.l7policies, listener_id=row["id"])
    LISTENERS.remove(tx, row)


def create_policy(tx: Transaction, body: Json) -> L7PolicyRow:
    """Add an L7 policy to a listener, by default in the last position."""
    if not body.get("listener_id"):
        raise BalancerInvalid("an L7 policy needs a listener_id")
    listener = LISTENERS.get_owned(tx, body["listener_id"])
    if listener["protocol"] not in pools.READS_HTTP:
        raise BalancerInvalid(f"a {listener['protocol']} listener cannot have L7 policies")
    if body.get("redirect_pool"):
        body = {
            **body,
            "redirect_pool_id": pools.embedded(
                tx, listener["loadbalancer_id"], body["redirect_pool"]
            ),
        }
    row = POLICIES.add(tx, listener, _checked_policy(tx, body))
    for rule in body.get("rules") or ():
        create_rule(tx, {**rule, "l7policy_id": row["id"]})
    _renumber(tx, listener["id"], row)
    return POLICIES.get(tx, row["id"])


def change_policy(tx: Transaction, row: L7PolicyRow, changes: Json) -> L7PolicyRow:
    """Update an L7 policy. A new redirect target implies the matching action."""
    implied = next(
        (action for action, name in _TARGETS.items() if changes.get(name)), row["action"]
    )
    changed = POLICIES.change(tx, row, _checked_policy(tx, {**row, "action": implied, **changes}))
    _renumber(tx, row["listener_id"], changed)
    return POLICIES.get(tx, row["id"])


def remove_policy(tx: Transaction, row: L7PolicyRow) -> None:
    """Delete an L7 policy and its rules."""
    drop_parts(tx, model.l7rules, l7policy_id=row["id"])
    POLICIES.remove(tx, row)
    _renumber(tx, row["listener_id"])


def create_rule(tx: Transaction, body: Json) -> L7RuleRow:
    """Add a rule to an L7 policy."""
    if tx.count(model.l7rules, l7policy_id=body["l7policy_id"]) >= RULES_MAX:
        raise TooMany("policy", RULES_MAX, "rules")
    return RULES.add(tx, POLICIES.get_owned(tx, body["l7policy_id"]), _checked_rule(body))


def change_rule(tx: Transaction, row: L7RuleRow, changes: Json) -> L7RuleRow:
    """Update an L7 rule."""
    return RULES.change(tx, row, _checked_rule(row | changes))


def check_regex(value: str) -> None:
    """Check the syntax of an L7 rule's regular expression, which only HAProxy ever matches.

    `atoll.patterns` would reject the lookaround and backreferences that HAProxy's PCRE supports.
    The pattern is compiled as bytes, as HAProxy does. That also bounds the time: for text, `re`
    visits up to 65,536 characters for each range in a character class.
    """
    try:
        re.compile(value.encode(errors="replace"))
    except (re.error, OverflowError, ValueError) as error:
        raise BalancerInvalid(f"{value!r} is not a valid regular expression: {error}") from error


def _checked(tx: Transaction, body: Json) -> Json:
    """Validate a listener, and return the column values to store."""
    if body.get("default_pool_id"):
        pools.check_compatible(tx, body, body["default_pool_id"])
    if body.get("insert_headers") and body["protocol"] not in pools.READS_HTTP:
        raise BalancerInvalid(f"a {body['protocol']} listener cannot insert headers")
    if body["protocol"] != "TERMINATED_HTTPS":
        headers = (name for name in body.get("insert_headers") or () if name.startswith("X-SSL"))
        for name in (*filter(body.get, tls.OF_LISTENERS), *headers):
            raise BalancerInvalid(f"{name} requires a TERMINATED_HTTPS listener")
    if body["protocol"] == "TERMINATED_HTTPS" and not body.get("default_tls_container_ref"):
        raise BalancerInvalid("a TERMINATED_HTTPS listener needs a default_tls_container_ref")
    version = parse_address(BALANCERS.get(tx, body["loadbalancer_id"])["vip_address"]).version
    allowed = [str(parse_range(text, version)) for text in body.get("allowed_cidrs") or ()]
    return tls.checked(tx, {**body, "allowed_cidrs": allowed})


def _checked_policy(tx: Transaction, policy: Json) -> Json:
    """Validate an L7 policy's redirect target, and clear the targets of other actions."""
    name = _TARGETS.get(policy["action"])
    if name and not policy.get(name):
        raise BalancerInvalid(f"the action {policy['action']} needs a {name}")
    if name == "redirect_pool_id":
        pools.check_compatible(tx, LISTENERS.get(tx, policy["listener_id"]), policy[name])
    is_redirect = name in ("redirect_url", "redirect_prefix")
    code = (policy.get("redirect_http_code") or 302) if is_redirect else None
    return {
        **policy,
        **dict.fromkeys(one for one in _TARGETS.values() if one != name),
        "redirect_http_code": code,
    }


def _renumber(tx: Transaction, listener_id: str, moved: L7PolicyRow | None = None) -> None:
    """Renumber a listener's L7 policies from 1, with `moved` at its requested position."""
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
        check_regex(rule["value"])
    return rule if has_key else {**rule, "key": None}
