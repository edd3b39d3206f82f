"""Instances: shown, started, stopped, rebooted and terminated."""

from __future__ import annotations

from base64 import b64encode
from collections.abc import Callable, Mapping, Sequence
from functools import partial
from typing import Any

from atoll.failures import ConflictError
from atoll.json_types import Json
from atoll.times import format_time_ms
from compute.api.servers.consoles import read_console
from compute.ec2.account import Account
from compute.ec2.errors import Ec2Error
from compute.ec2.forms import Asked, Filter, Listed, Off, Text, Texts
from compute.ec2.ids import INSTANCE, Id
from compute.ec2.instance_view import (
    INSTANCES,
    PENDING,
    RUNNING,
    STOPPED,
    STOPPING,
    find_instances,
    show_instances,
    show_state,
    state_of,
)
from compute.ec2.listing import Shown
from compute.ec2.operation import Answer, changes, reads
from compute.service import power, servers
from compute.service.sagas import delete
from compute.service.transaction import Transaction


class DescribeInstances(Listed):
    """Which instances to show."""

    instance_id: Texts = ()


async def describe_instances(account: Account, asked: DescribeInstances) -> Answer:
    """Show instances, also those that were terminated within the last hour."""
    shown = await show_instances(account, await find_instances(account))
    page, token = await account.select(shown, asked.instance_id, asked, INSTANCES)
    return {"reservationSet": reservations(page), "nextToken": token}


def reservations(instances: Sequence[Shown]) -> list[Mapping[str, Any]]:
    """Return instances in groups of those that were created together."""
    found: dict[str, dict[str, Any]] = {}
    for one in instances:
        about = one["_reservation"]
        group = {**about, "groupSet": [], "instancesSet": []}
        found.setdefault(about["reservationId"], group)["instancesSet"].append(one)
    return list(found.values())


class DescribeInstanceStatus(DescribeInstances):
    """Which instances to show."""

    include_all_instances: bool = False


async def describe_instance_status(account: Account, asked: DescribeInstanceStatus) -> Answer:
    """Show whether instances run. By default only running ones are shown."""
    shown = await show_instances(account, await find_instances(account))
    if not asked.include_all_instances:
        is_running = {"Name": "instance-state-name", "Value": [RUNNING[1]]}
        filters = [*asked.filter, Filter.model_validate(is_running)]
        asked = asked.model_copy(update={"filter": filters})
    page, token = await account.select(shown, asked.instance_id, asked, INSTANCES)
    return {"instanceStatusSet": [_status(one) for one in page], "nextToken": token}


def _status(instance: Shown) -> Mapping[str, Any]:
    is_running = instance["instanceState"]["name"] == RUNNING[1]
    status = {"status": "ok" if is_running else "not-applicable"}
    return {
        "instanceId": instance["instanceId"],
        "availabilityZone": instance["placement"]["availabilityZone"],
        "instanceState": instance["instanceState"],
        "instanceStatus": status,
        "systemStatus": status,
    }


class _Some(Asked):
    """Some instances."""

    instance_id: Texts


class StartInstances(_Some):
    """Which instances to start."""


class StopInstances(_Some):
    """Which instances to stop."""

    force: Off = False


class RebootInstances(_Some):
    """Which instances to reboot."""


class TerminateInstances(_Some):
    """Which instances to terminate."""

    force: Off = False


async def start_instances(account: Account, asked: StartInstances) -> Answer:
    """Start instances. One that runs stays as it is."""
    return await _change(account, asked, partial(_unless, (RUNNING, PENDING), power.start))


async def stop_instances(account: Account, asked: StopInstances) -> Answer:
    """Stop instances. One that is stopped stays as it is."""
    return await _change(account, asked, partial(_unless, (STOPPED, STOPPING), power.stop))


async def reboot_instances(account: Account, asked: RebootInstances) -> Answer:
    """Reboot instances."""
    await _change(account, asked, partial(power.reboot, is_hard=False))
    return None


def _unless(
    there: Sequence[tuple[int, str]],
    change: Callable[[Transaction, str], None],
    tx: Transaction,
    id_: str,
) -> None:
    """Change a server, unless it is in one of some states already."""
    if state_of(servers.find(tx, id_)) not in there:
        change(tx, id_)


async def _change(
    account: Account, asked: _Some, change: Callable[[Transaction, str], None]
) -> Answer:
    """Change some servers. If one of them cannot be changed, none is."""
    ids = await account.find_all(INSTANCE, asked.instance_id)

    def run(transaction: Transaction) -> list[tuple[Json, Json]]:
        found = []
        for id_ in ids:
            before = servers.find(transaction, id_)
            change(transaction, id_)
            found.append((before, servers.find(transaction, id_)))
        return found

    return _changed(await account.write_compute(run))


def _changed(found: Sequence[tuple[Json, Json]]) -> Answer:
    """Return how servers were before and after a change."""
    return {
        "instancesSet": [
            {
                "instanceId": Id(INSTANCE, before["id"]),
                "previousState": show_state(state_of(before)),
                "currentState": show_state(state_of(after)),
            }
            for before, after in found
        ]
    }


async def terminate_instances(account: Account, asked: TerminateInstances) -> Answer:
    """Terminate instances, and delete what is only theirs. One that is gone stays so."""
    ids = await account.find_all(INSTANCE, asked.instance_id)
    gone = {row["id"]: row for row in await find_instances(account) if row["deleted_at"]}

    def run(transaction: Transaction) -> list[tuple[Json, Json]]:
        found = []
        for id_ in ids:
            before = gone.get(id_) or servers.find(transaction, id_)
            if id_ not in gone:
                delete.delete(transaction, id_)
            found.append((before, gone.get(id_) or servers.find(transaction, id_)))
        return found

    found = await account.write_compute(run)
    return _changed(found)


class GetConsoleOutput(Asked):
    """Whose console to read."""

    instance_id: Text
    latest: bool = True


async def get_console_output(account: Account, asked: GetConsoleOutput) -> Answer:
    """Show the end of what an instance wrote to its console."""
    server_id = await account.find(INSTANCE, asked.instance_id)
    server = await account.read_compute(servers.find, server_id)
    try:
        text = await read_console(account.ec2.compute, server)
    except ConflictError as error:
        raise Ec2Error("IncorrectInstanceState", str(error)) from error
    return {
        "instanceId": asked.instance_id,
        "timestamp": format_time_ms(account.ec2.compute.now_s() * 1000),
        "output": b64encode(text.encode()).decode(),
    }


class GetPasswordData(Asked):
    """Whose password to read."""

    instance_id: Text


async def get_password_data(account: Account, asked: GetPasswordData) -> Answer:
    """Show the password that Windows made for its administrator. No guest here tells one."""
    server_id = await account.find(INSTANCE, asked.instance_id)
    server = await account.read_compute(servers.find, server_id)
    timestamp = format_time_ms(account.ec2.compute.now_s() * 1000)
    return {
        "instanceId": asked.instance_id,
        "timestamp": timestamp,
        "passwordData": server["password"],
    }


ROUTES = (
    reads(describe_instances, DescribeInstances),
    reads(describe_instance_status, DescribeInstanceStatus),
    changes(start_instances, StartInstances),
    changes(stop_instances, StopInstances),
    changes(reboot_instances, RebootInstances),
    changes(terminate_instances, TerminateInstances),
    reads(get_console_output, GetConsoleOutput),
    reads(get_password_data, GetPasswordData),
)
