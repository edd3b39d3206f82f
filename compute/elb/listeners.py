"""Listeners. They speak only HTTP, because no service here has certificates with an ARN."""

from __future__ import annotations

from typing import Final

from atoll.aws.forms import Form
from atoll.aws.member_dialect import invalid
from atoll.failures import CodedError
from atoll.json_types import Json
from compute.ec2.account import Account
from compute.ec2.companions import members, page, route
from compute.elb.attributes import Attributes, set_attributes, show_attributes
from compute.elb.forms import Actions, Arn, Arns, Paged, Port, Tags, Word
from compute.elb.model import Balancer, Listener, Records, Rule
from compute.elb.rules import read_action, rule_arn
from compute.elb.service import NAME, Elb
from compute.elb.tags import read_tags

LISTENERS_MAX: Final = 50


class _OneListener(Form):
    listener_arn: Arn


class _Protocol(Form):
    UNSUPPORTED = ("SslPolicy", "Certificates", "AlpnPolicy", "MutualAuthentication=off")

    protocol: Word = "HTTP"

    def check(self) -> None:
        if self.protocol != "HTTP":
            message = f"The protocol {self.protocol} is not supported here; use HTTP."
            raise CodedError("UnsupportedProtocol", message)


def _show(records: Records, listener: Listener) -> Json:
    return {
        "ListenerArn": listener.arn,
        "LoadBalancerArn": listener.balancer_arn,
        "Port": listener.port,
        "Protocol": "HTTP",
        "DefaultActions": [members(records.rules_of(listener.arn)[-1].action)],
    }


def _duplicate(port: int) -> CodedError:
    return CodedError("DuplicateListener", f"A listener already exists on port {port}")


class CreateListener(_Protocol):
    """A new listener."""

    load_balancer_arn: Arn
    port: Port
    default_actions: Actions
    tags: Tags = ()


async def create_listener(elb: Elb, account: Account, params: CreateListener) -> Json:
    """Create a listener, or return the one that has this port and this action."""
    params.check()
    async with elb.changing(account) as records:
        balancer = records.get(Balancer, params.load_balancer_arn)
        listener = Listener(
            arn=elb.new_arn(
                account,
                f"listener/{balancer.arn.partition('/')[2]}",
                (it.arn for it in records.listeners_of(balancer.arn)),
            ),
            balancer_arn=balancer.arn,
            port=params.port,
            tags=read_tags(params.tags),
        )
        action = read_action(records, listener, params.default_actions)
        siblings = {it.port: it for it in records.listeners_of(balancer.arn)}
        if twin := siblings.get(params.port):
            if members(records.rules_of(twin.arn)[-1].action) != members(action):
                raise _duplicate(params.port)
            return {"Listeners": [_show(records, twin)]}
        if len(siblings) >= LISTENERS_MAX:
            message = f"A load balancer has at most {LISTENERS_MAX} listeners."
            raise CodedError("TooManyListeners", message)
        rule = Rule(arn=rule_arn(elb, account, listener), listener_arn=listener.arn, action=action)
        records.listeners[listener.arn], records.rules[rule.arn] = listener, rule
    return {"Listeners": [_show(records, listener)]}


class DescribeListeners(Paged):
    """Selects listeners by load balancer or ARN."""

    load_balancer_arn: Arn = ""
    listener_arns: Arns = ()


async def describe_listeners(elb: Elb, account: Account, params: DescribeListeners) -> Json:
    """List listeners."""
    if bool(params.load_balancer_arn) == bool(params.listener_arns):
        raise invalid("Specify either a load balancer ARN or listener ARNs")
    records = await elb.documents.read(account.project_id)
    chosen = [records.get(Listener, arn) for arn in params.listener_arns]
    chosen = chosen or records.listeners_of(records.get(Balancer, params.load_balancer_arn).arn)
    views = {listener.arn: _show(records, listener) for listener in chosen}
    entries, marker = page(views, params.marker, params.page_size)
    return {"Listeners": entries, "NextMarker": marker}


class ModifyListener(_OneListener, _Protocol):
    """The new port or default action."""

    port: Port | None = None
    default_actions: Actions = ()


async def modify_listener(elb: Elb, account: Account, params: ModifyListener) -> Json:
    """Change a listener's port or default action."""
    params.check()
    async with elb.changing(account) as records:
        listener = records.get(Listener, params.listener_arn)
        listener.port = params.port or listener.port
        if sum(it.port == listener.port for it in records.listeners_of(listener.balancer_arn)) > 1:
            raise _duplicate(listener.port)
        if params.default_actions:
            default = records.rules_of(listener.arn)[-1]
            default.action = read_action(records, listener, params.default_actions)
    return {"Listeners": [_show(records, listener)]}


class DeleteListener(_OneListener):
    """The listener to delete."""


async def delete_listener(elb: Elb, account: Account, params: DeleteListener) -> None:
    """Delete a listener and its rules."""
    async with elb.changing(account) as records:
        records.drop_listener(records.get(Listener, params.listener_arn))


class DescribeListenerAttributes(_OneListener):
    """The listener whose attributes to list."""


async def describe_listener_attributes(
    elb: Elb, account: Account, params: DescribeListenerAttributes
) -> Json:
    """List a listener's attributes."""
    records = await elb.documents.read(account.project_id)
    return show_attributes(records.get(Listener, params.listener_arn))


class ModifyListenerAttributes(_OneListener):
    """The attributes to change."""

    attributes: Attributes


async def modify_listener_attributes(
    elb: Elb, account: Account, params: ModifyListenerAttributes
) -> Json:
    """Change a listener's attributes."""
    async with elb.changing(account) as records:
        listener = records.get(Listener, params.listener_arn)
        set_attributes(listener, params.attributes)
    return show_attributes(listener)


class DescribeListenerCertificates(_OneListener, Paged):
    """The listener whose certificates to list."""


async def describe_listener_certificates(
    elb: Elb, account: Account, params: DescribeListenerCertificates
) -> Json:
    """Show that a listener has no certificates."""
    (await elb.documents.read(account.project_id)).get(Listener, params.listener_arn)
    return {"Certificates": []}


ROUTES = (
    route(NAME, create_listener, "load-balancer:create_listener"),
    route(NAME, modify_listener, "load-balancer:update_listener"),
    route(NAME, modify_listener_attributes, "load-balancer:update_listener"),
    route(NAME, delete_listener, "load-balancer:delete_listener"),
    route(NAME, describe_listeners),
    route(NAME, describe_listener_attributes),
    route(NAME, describe_listener_certificates),
)
