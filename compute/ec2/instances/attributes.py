"""Single attributes of instances, and the credit option of burstable ones."""

from __future__ import annotations

from base64 import b64decode
from collections.abc import Mapping
from typing import Annotated, Any, Final, Literal

from pydantic import Field, model_validator

from compute.ec2 import records
from compute.ec2.account import Account
from compute.ec2.errors import Ec2Error, invalid_value, unsupported
from compute.ec2.forms import Ec2Request, Form, ListRequest, Text, Texts
from compute.ec2.ids import INSTANCE, VOLUME, Id
from compute.ec2.instances.specification import (
    DEVICES_MAX,
    USER_DATA_LENGTH_MAX,
    CpuCredits,
    ShutdownBehavior,
)
from compute.ec2.instances.types import default_cpu_credits, find_type
from compute.ec2.instances.view import STOPPED, find_instances, show_instances, state_of
from compute.ec2.listing import ListSpec
from compute.ec2.network.interfaces import groups_for_ports
from compute.ec2.operation import Result, changes, reads
from compute.ec2.records import Fact
from compute.model.rows import ServerFlavor, ServerRow
from compute.service import servers
from compute.service.sagas import resize
from compute.service.sagas.base import wait_for_sagas
from compute.service.servers import DISKS
from compute.service.transaction import Transaction

CREDITS: Final = ListSpec(id="instanceId", kind=INSTANCE, has_tags=False, filters=("instance-id",))
_FLAGS: Final = ("disable_api_termination", "disable_api_stop", "ebs_optimized")


class DescribeInstanceAttribute(Ec2Request):
    """An instance, and the attribute to show."""

    instance_id: Text
    attribute: Literal[
        "blockDeviceMapping",
        "disableApiStop",
        "disableApiTermination",
        "ebsOptimized",
        "enaSupport",
        "enclaveOptions",
        "groupSet",
        "instanceInitiatedShutdownBehavior",
        "instanceType",
        "kernel",
        "productCodes",
        "ramdisk",
        "rootDeviceName",
        "sourceDestCheck",
        "sriovNetSupport",
        "userData",
    ]


async def describe_instance_attribute(
    account: Account, params: DescribeInstanceAttribute
) -> Result:
    """Show an attribute of an instance."""
    server_id = await account.find(INSTANCE, params.instance_id)
    row = await account.read_compute(servers.find, server_id)
    (view,) = await show_instances(account, [row])
    options = (await account.options([server_id])).get(server_id, {})
    terminates = await account.facts_of([server_id], Fact.TERMINATES)
    values: dict[str, Any] = {
        "blockDeviceMapping": view["blockDeviceMapping"],
        "disableApiStop": {"value": options.get("disable_api_stop", False)},
        "disableApiTermination": {"value": options.get("disable_api_termination", False)},
        "enclaveOptions": view["enclaveOptions"],
        "groupSet": view["groupSet"],
        "instanceInitiatedShutdownBehavior": {"value": "terminate" if terminates else "stop"},
        "kernel": {},
        "productCodes": [],
        "ramdisk": {},
        "sriovNetSupport": {},
        "userData": {"value": row["user_data"]} if row["user_data"] else {},
    }
    name = params.attribute
    value = values[name] if name in values else {"value": view[name]}
    return {"instanceId": params.instance_id, name: value}


class Flag(Form):
    """The new value of a boolean attribute."""

    value: bool = False


class TypeName(Form):
    """The new instance type."""

    value: Text


class UserData(Form):
    """The new user data, in base64."""

    value: Annotated[str, Field(max_length=USER_DATA_LENGTH_MAX)] = ""


class Behavior(Form):
    """What happens to an instance whose guest powers off."""

    value: ShutdownBehavior


class AttachedEbs(Form):
    """Whether an attached volume is deleted with its instance."""

    volume_id: Text = ""
    delete_on_termination: bool


class AttachedDevice(Form):
    """An entry of an instance's block device mapping."""

    UNSUPPORTED = ("VirtualName", "NoDevice")

    device_name: Text
    ebs: AttachedEbs


class ModifyInstanceAttribute(Ec2Request):
    """An instance, and its new attributes."""

    # Any guest can use this cloud's network cards, so ENA and SR-IOV support are always declared.
    UNSUPPORTED = (
        *("EnclaveOptions", "Kernel", "Ramdisk", "EnaSupport=true", "SriovNetSupport=simple"),
    )

    instance_id: Text
    attribute: Text = ""
    value: Annotated[str, Field(max_length=USER_DATA_LENGTH_MAX)] = ""
    group_id: Texts = ()
    instance_type: TypeName | None = None
    user_data: UserData | None = None
    block_device_mapping: Annotated[tuple[AttachedDevice, ...], Field(max_length=DEVICES_MAX)] = ()
    disable_api_termination: Flag | None = None
    disable_api_stop: Flag | None = None
    ebs_optimized: Flag | None = None
    source_dest_check: Flag | None = None
    instance_initiated_shutdown_behavior: Behavior | None = None

    @model_validator(mode="before")
    @classmethod
    def _spell_out(cls, parameters: Any) -> Any:
        """Turn `Attribute=instanceType&Value=x` into `InstanceType.Value=x`."""
        name = parameters.get("Attribute") if isinstance(parameters, Mapping) else None
        if not name or not isinstance(name, str) or "Value" not in parameters:
            return parameters
        return {name[0].upper() + name[1:]: {"Value": parameters["Value"]}, **parameters}


async def modify_instance_attribute(account: Account, params: ModifyInstanceAttribute) -> Result:
    """Change attributes of an instance. For its type and user data, it must be stopped."""
    server_id = await account.find(INSTANCE, params.instance_id)
    row = await account.read_compute(servers.find, server_id)
    if params.value and not params.attribute:
        raise Ec2Error("MissingParameter", "The request must contain the parameter Attribute")
    if params.source_dest_check and not params.source_dest_check.value:
        raise unsupported("Turning SourceDestCheck off")
    if params.user_data:
        _check_base64(params.user_data.value)
    # Tenants can write a port's `device_id`, so only compute's table links it to a server.
    port_ids = (await account.ec2.compute.interfaces(server_id)).port_ids
    groups = await groups_for_ports(account, port_ids, params.group_id) if params.group_id else []
    deletes = await _volumes_to_delete(account, row, params)
    flavor = await find_type(account, params.instance_type.value) if params.instance_type else None
    if flavor:
        account.require("compute:resize_server")
    behavior = params.instance_initiated_shutdown_behavior
    if behavior and behavior.value == "terminate":
        account.require("compute:delete_server")
    if flavor or params.user_data or deletes:
        account.require("compute:update_server")
        await account.write_compute(_change_server, server_id, params.user_data, deletes, flavor)
    if flavor:
        await _wait_for_type(account, row, flavor)
    if groups:
        await account.networks.set_port_groups(port_ids, groups)
    if flags := {name: flag.value for name in _FLAGS if (flag := getattr(params, name))}:
        await account.set_options(INSTANCE, {server_id: flags})
    if behavior:
        if behavior.value == "terminate":
            await account.set_facts(Fact.TERMINATES, {server_id: str(account.ec2.compute.now_ms())})
        else:
            await account.ec2.database.write(records.forget, [server_id], Fact.TERMINATES)
    return None


def _check_base64(text: str) -> None:
    try:
        b64decode(text, validate=True)
    except ValueError as error:
        raise invalid_value(text, "UserData", "It must be in base64.") from error


async def _volumes_to_delete(
    account: Account, row: ServerRow, params: ModifyInstanceAttribute
) -> dict[str, bool]:
    """Return the new DeleteOnTermination of volumes, by UUID."""
    if not params.block_device_mapping:
        return {}
    (view,) = await show_instances(account, [row])
    attached = {each["deviceName"]: each["ebs"]["volumeId"] for each in view["blockDeviceMapping"]}
    deletes = {}
    for device in params.block_device_mapping:
        volume = attached.get(device.device_name)
        if not volume or device.ebs.volume_id not in ("", volume):
            message = f"No such volume is attached to {params.instance_id} at {device.device_name}."
            raise Ec2Error("InvalidInstanceAttributeValue", message)
        if device.ebs.delete_on_termination:
            account.require("volume:delete_volume")
        deletes[await account.find(VOLUME, volume)] = device.ebs.delete_on_termination
    return deletes


def _change_server(
    tx: Transaction,
    server_id: str,
    user_data: UserData | None,
    deletes: Mapping[str, bool],
    flavor: ServerFlavor | None,
) -> None:
    row = servers.find_unlocked(tx, server_id)
    if (user_data or flavor) and state_of(row) != STOPPED:
        message = f"The instance {server_id} is not in the 'stopped' state."
        raise Ec2Error("IncorrectInstanceState", message)
    if user_data:
        servers.change(tx, server_id, user_data=user_data.value)
    for volume_id, dies in deletes.items():
        is_disk = (DISKS.c.server_id == server_id) & (DISKS.c.volume_id == volume_id)
        tx.update(DISKS, is_disk, dies_with_server=dies)
    if flavor and flavor["id"] != row["flavor"]["id"]:
        resize.resize_and_confirm(tx, server_id, flavor)


async def _wait_for_type(account: Account, row: ServerRow, flavor: ServerFlavor) -> None:
    """Wait for the resize, because clients start the instance as soon as they get the response."""
    await wait_for_sagas(account.ec2.compute, row["id"])
    row = await account.read_compute(servers.find, row["id"])
    if row["flavor"]["id"] != flavor["id"]:
        reason = row["fault"]["message"] if row["fault"] else "See the server's action log."
        raise Ec2Error("IncorrectInstanceState", f"The type was not changed. {reason}")


class DescribeInstanceCreditSpecifications(ListRequest):
    """Selects instances by id."""

    instance_id: Texts = ()


async def describe_instance_credit_specifications(
    account: Account, params: DescribeInstanceCreditSpecifications
) -> Result:
    """List the credit option of the named instances, or else the instances with "unlimited"."""
    rows = await find_instances(account, params.instance_id)
    options = await account.options([row["id"] for row in rows])
    views = []
    for row in rows:
        default = default_cpu_credits(row["flavor"]["name"])
        credit = (default and options.get(row["id"], {}).get("cpu_credits")) or default
        if params.instance_id or (credit == "unlimited" and not row["deleted_at"]):
            views.append(
                {"instanceId": Id(INSTANCE, row["id"]), "cpuCredits": credit or "standard"}
            )
    page, token = await account.select(views, params.instance_id, params, CREDITS)
    return {"instanceCreditSpecificationSet": page, "nextToken": token}


class InstanceCredits(Form):
    """An instance, and its new credit option."""

    instance_id: Text
    cpu_credits: CpuCredits


class ModifyInstanceCreditSpecification(Ec2Request):
    """Instances, and their new credit options."""

    client_token: Text = ""
    instance_credit_specification: Annotated[tuple[InstanceCredits, ...], Field(max_length=1000)]


async def modify_instance_credit_specification(
    account: Account, params: ModifyInstanceCreditSpecification
) -> Result:
    """Change the credit option of burstable instances."""
    options = {}
    for entry in params.instance_credit_specification:
        server_id = await account.find(INSTANCE, entry.instance_id)
        check_burstable((await account.read_compute(servers.find, server_id))["flavor"])
        options[server_id] = {"cpu_credits": entry.cpu_credits}
    await account.set_options(INSTANCE, options)
    return {
        "successfulInstanceCreditSpecificationSet": [
            {"instanceId": Id(INSTANCE, id_)} for id_ in options
        ],
        "unsuccessfulInstanceCreditSpecificationSet": [],
    }


class MonitorInstances(Ec2Request):
    """Selects instances."""

    UNSUPPORTED = ("MetricCategoryId",)

    instance_id: Texts


class UnmonitorInstances(MonitorInstances):
    """Selects instances."""


async def monitor_instances(account: Account, params: MonitorInstances) -> Result:
    """Report detailed monitoring as enabled."""
    return await _set_monitoring(account, params, "enabled")


async def unmonitor_instances(account: Account, params: UnmonitorInstances) -> Result:
    """Report detailed monitoring as disabled."""
    return await _set_monitoring(account, params, "disabled")


async def _set_monitoring(account: Account, params: MonitorInstances, state: str) -> Result:
    ids = await account.find_all(INSTANCE, params.instance_id)
    await account.read_compute(lambda tx: [servers.find(tx, id_) for id_ in ids])
    await account.set_options(INSTANCE, {id_: {"monitoring": state == "enabled"} for id_ in ids})
    views = [{"instanceId": Id(INSTANCE, id_), "monitoring": {"state": state}} for id_ in ids]
    return {"instancesSet": views}


def check_burstable(flavor: ServerFlavor) -> None:
    """Raise Ec2Error unless an instance type has a credit option."""
    if not default_cpu_credits(flavor["name"]):
        message = f"The instance type {flavor['name']} has no CPU credits."
        raise Ec2Error("InstanceCreditSpecification.NotSupported", message)


ROUTES = (
    changes(monitor_instances, MonitorInstances),
    changes(unmonitor_instances, UnmonitorInstances),
    reads(describe_instance_attribute, DescribeInstanceAttribute),
    changes(modify_instance_attribute, ModifyInstanceAttribute),
    reads(describe_instance_credit_specifications, DescribeInstanceCreditSpecifications),
    changes(modify_instance_credit_specification, ModifyInstanceCreditSpecification),
)
