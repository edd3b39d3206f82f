"""RBAC policies as resources; `net.service.sharing` has what follows from them."""

from __future__ import annotations

from collections.abc import Sequence

from net import model
from net.errors import DuplicateRbacPolicy, ExternalInUse, InvalidInput, RbacPolicyNotFound
from net.service import groups, networks, pools
from net.service.extensions import qos
from net.service.kinds import Kind, picked
from net.service.owners import FLOATING, GATEWAY
from net.service.sharing import EVERYBODY, EXTERNAL, withdraw
from net.service.work import Ref, Work

POLICIES = Kind("RBAC policy", model.rbac_policies, lost=RbacPolicyNotFound)
ATTRIBUTES = ("object_type", "object_id", "action", "target_tenant")

_KINDS = {
    kind.object_type: kind
    for kind in (
        networks.NETWORKS,
        groups.GROUPS,
        groups.ADDRESS_GROUPS,
        qos.POLICIES,
        pools.POOLS,
        pools.SCOPES,
    )
}


def create(work: Work, ref: Ref) -> Ref:
    """Let another project use something."""
    work.check_quota("rbac_policy", model.rbac_policies, ref["project_id"])
    return _grant(work, ref)


def change(work: Work, row: Ref, changes: Ref) -> Ref:
    """Have a policy name another project; the old one must not depend on it."""
    if changes["target_tenant"] == row["target_tenant"]:
        return row
    new = _grant(work, {**row, **changes, "id": work.new_id()})
    remove(work, row)
    work.revise(POLICIES.table, POLICIES.table.c.id == new["id"], id=row["id"])
    return POLICIES.get(work, row["id"])


def remove(work: Work, row: Ref) -> None:
    """Delete a policy that nobody depends on."""
    shared = _KINDS[row["object_type"]].get(work, row["object_id"])
    withdraw(work, row["object_type"], shared, row["action"], POLICIES.table.c.id == row["id"])
    _set_flag(work, row)


def show(_work: Work, rows: Sequence[Ref]) -> list[Ref]:
    """Return policies as Neutron shows them."""
    return [
        {**picked(row, "id", "project_id", *ATTRIBUTES), "tenant_id": row["project_id"]}
        for row in rows
    ]


def _grant(work: Work, ref: Ref) -> Ref:
    _KINDS[ref["object_type"]].own(work, ref["object_id"])
    if ref["action"] == EXTERNAL:
        if ref["object_type"] != "network":
            raise InvalidInput(f"only networks have the action {EXTERNAL}")
        work.check_admin(f"create_rbac_policy:{EXTERNAL}")  # the host gets a route to it
    if ref["target_tenant"] == EVERYBODY:
        work.check_admin("create_rbac_policy:target_tenant")
    if work.count(model.rbac_policies, **picked(ref, *ATTRIBUTES)):
        raise DuplicateRbacPolicy
    row = POLICIES.create(work, ref)
    _set_flag(work, row)
    return row


def _set_flag(work: Work, policy: Ref) -> None:
    """Have `shared` or `router:external` of a resource agree with its changed policies."""
    table, id_ = _KINDS[policy["object_type"]].table, policy["object_id"]
    left = work.where(model.rbac_policies, object_id=id_, action=policy["action"])
    if policy["action"] == EXTERNAL:
        ports = model.ports
        if not left and work.exists(
            ports.c.network_id == id_, ports.c.device_owner.in_((GATEWAY, FLOATING))
        ):
            raise ExternalInUse(id_)
        work.revise(table, table.c.id == id_, is_external=bool(left))
        work.touch("network", id_)
    elif "shared" in table.c:
        work.revise(
            table, table.c.id == id_, shared=any(one["target_tenant"] == EVERYBODY for one in left)
        )
