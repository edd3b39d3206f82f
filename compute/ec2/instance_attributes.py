"""Single attributes of instances. Only the security groups can be changed."""

from __future__ import annotations

from typing import Any, Literal

from compute.ec2.account import Account
from compute.ec2.forms import Asked, Form, Off, Text, Texts
from compute.ec2.ids import GROUP, INSTANCE
from compute.ec2.instance_view import show_instances
from compute.ec2.operation import Answer, changes, reads
from compute.service import servers
from net.service import ports
from net.service.ports import PORTS
from net.service.transaction import Transaction


class DescribeInstanceAttribute(Asked):
    """Which attribute to show."""

    instance_id: Text
    attribute: Literal[
        "blockDeviceMapping",
        "disableApiStop",
        "disableApiTermination",
        "ebsOptimized",
        "groupSet",
        "instanceInitiatedShutdownBehavior",
        "instanceType",
        "kernel",
        "productCodes",
        "ramdisk",
        "rootDeviceName",
        "sourceDestCheck",
        "userData",
    ]


async def describe_instance_attribute(account: Account, asked: DescribeInstanceAttribute) -> Answer:
    """Show an attribute of an instance."""
    server_id = await account.find(INSTANCE, asked.instance_id)
    row = await account.read_compute(servers.find, server_id)
    (shown,) = await show_instances(account, [row])
    values: dict[str, Any] = {
        "blockDeviceMapping": shown["blockDeviceMapping"],
        "disableApiStop": {"value": False},
        "disableApiTermination": {"value": False},
        "ebsOptimized": {"value": False},
        "groupSet": shown["groupSet"],
        "instanceInitiatedShutdownBehavior": {"value": "stop"},
        "instanceType": {"value": shown["instanceType"]},
        "kernel": {},
        "productCodes": [],
        "ramdisk": {},
        "rootDeviceName": {"value": shown["rootDeviceName"]},
        "sourceDestCheck": {"value": True},
        "userData": {"value": row["user_data"]} if row["user_data"] else {},
    }
    return {"instanceId": asked.instance_id, asked.attribute: values[asked.attribute]}


class Never(Form):
    """A truth that cannot be."""

    value: Off = False


class Always(Form):
    """A truth that cannot be otherwise."""

    value: Literal["true", True]


class Stop(Form):
    """What an instance does that its user shuts down from inside."""

    value: Literal["stop"]


class ModifyInstanceAttribute(Asked):
    """What to change of an instance."""

    instance_id: Text
    group_id: Texts = ()
    disable_api_termination: Never = Never()
    disable_api_stop: Never = Never()
    ebs_optimized: Never = Never()
    source_dest_check: Always | None = None
    instance_initiated_shutdown_behavior: Stop | None = None


async def modify_instance_attribute(account: Account, asked: ModifyInstanceAttribute) -> Answer:
    """Put an instance into other security groups."""
    server_id = await account.find(INSTANCE, asked.instance_id)
    await account.read_compute(servers.find, server_id)
    groups = await account.find_all(GROUP, asked.group_id)
    port_ids = (await account.ec2.compute.interfaces(server_id)).port_ids

    def run(transaction: Transaction) -> None:
        for row in PORTS.list(transaction):
            if row["id"] in port_ids:
                ports.change(transaction, row, {"security_groups": groups})

    if groups:
        await account.write_net(run)
    return None


ROUTES = (
    reads(describe_instance_attribute, DescribeInstanceAttribute),
    changes(modify_instance_attribute, ModifyInstanceAttribute),
)
