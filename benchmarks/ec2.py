"""DescribeInstances among 1,000 instances: the CPU time of the services for one signed request.

The services run in this process, on SQLite. One instance is launched on a simulated host, with a
root volume, a port and two tags. The others are copies of its rows.
"""

from __future__ import annotations

import gc
import statistics
import tempfile
import time
from collections.abc import Mapping, Sequence
from ipaddress import ip_address
from pathlib import Path
from typing import Any
from uuid import uuid4

import trio
from sqlalchemy import Connection, Table, insert, select

from atoll.config.settings import ProcessSettings
from benchmarks.report import Row, value_row
from compute import model as nova
from compute.ec2 import model as ec2
from compute.metadata.documents import ec2_id
from net import model as neutron
from tests.atoll.web.asgi_client import ask
from tests.compute.aws import AwsCloud, aws_cloud

INSTANCES = 1000
_TABLES = {
    "compute": (nova.servers, nova.disks, nova.interfaces),
    "network": (neutron.ports, neutron.fixed_ips, neutron.port_groups),
    "ec2": (ec2.options, ec2.facts, ec2.tags),
}


def run(quick: bool) -> list[Row]:
    """Measure a listing of all instances, and of one by its id."""
    with tempfile.TemporaryDirectory(prefix="atoll-bench-") as folder:
        return trio.run(_run, Path(folder), 5 if quick else 21)


async def _run(folder: Path, rounds: int) -> list[Row]:
    async with aws_cloud(folder) as cloud:
        instance_id = await populate(cloud, INSTANCES)
        threshold = gc.get_threshold()
        gc.set_threshold(ProcessSettings().collect_after_objects)
        gc.freeze()  # both as in every role
        every = await cpu_ms(cloud, rounds, INSTANCES)
        single = await cpu_ms(cloud, rounds, 1, InstanceIds=[instance_id])
        gc.unfreeze()
        gc.set_threshold(*threshold)
    return [
        value_row(f"DescribeInstances, all of {INSTANCES:,}: CPU ms", every, at_most=150),
        value_row(f"DescribeInstances, one of {INSTANCES:,} by id: CPU ms", single, at_most=10),
    ]


async def populate(cloud: AwsCloud, count: int) -> str:
    """Fill the project with instances, each in its own reservation, and return the id of one."""
    aws, apps = cloud.demo, cloud.cloud.apps
    tags = [{"Key": "Name", "Value": "web"}, {"Key": "Stage", "Value": "test"}]
    launched = await aws.do(
        "run_instances",
        ImageId=await aws.image(),
        InstanceType="t3.nano",
        MinCount=1,
        MaxCount=1,
        ClientToken="token",
        TagSpecifications=[{"ResourceType": "instance", "Tags": tags}],
    )
    instance_id = str(launched["Instances"][0]["InstanceId"])
    await aws.becomes(instance_id, "running")
    (server,), (disk,), (port,) = [
        await apps["compute"].state.database.read(_rows, table) for table in _TABLES["compute"]
    ]
    copies = []
    for _ in range(count - 1):
        ids = {
            id_: str(uuid4()) for id_ in (server["id"], disk["id"], disk["volume_id"], port["id"])
        }
        ids[server["reservation_id"]] = f"r-{uuid4().hex[:17]}"
        copies.append({**ids, instance_id: ec2_id("i", ids[server["id"]])})
    for name, tables in _TABLES.items():
        await apps[name].state.database.write(_copy, tables, copies)
    return instance_id


def _rows(connection: Connection, table: Table) -> list[dict[str, Any]]:
    return [dict(row) for row in connection.execute(select(table)).mappings()]


def _copy(
    connection: Connection, tables: Sequence[Table], copies: Sequence[Mapping[str, str]]
) -> None:
    """Copy the rows that contain one of the instance's ids, with each set of new ids."""
    for table in tables:
        for row in _rows(connection, table):
            names = [name for name, value in row.items() if str(value) in copies[0]]
            rows = [
                {**row, **_unique(row, number), **{name: ids[row[name]] for name in names}}
                for number, ids in enumerate(copies, 1)
            ]
            if names:
                connection.execute(insert(table), rows)


def _unique(row: Mapping[str, Any], number: int) -> dict[str, Any]:
    values = {
        "mac_address": f"02:00:00:00:{number // 256:02x}:{number % 256:02x}",
        "ip_address": str(ip_address("10.64.8.0") + number),
        "position": row.get("position") and f"{number:032x}",
        "is_defined": False,  # so that the simulated host runs no further guests
    }
    return {name: value for name, value in values.items() if name in row}


async def cpu_ms(cloud: AwsCloud, rounds: int, count: int, **params: Any) -> float:
    """Return the median CPU time of a request that boto3 signed, without boto3's own time."""
    requests: list[Any] = []
    events = cloud.demo.client.meta.events
    events.register_first("before-send.ec2", lambda request, **_: requests.append(request))
    assert len((await cloud.demo.do("describe_instances", **params))["Reservations"]) == count
    (request,) = requests
    headers = {
        name: value.decode() if isinstance(value, bytes) else value
        for name, value in request.headers.items()
    }
    times_ms = []
    for _ in range(rounds):
        start_s = time.process_time()
        response = await ask(cloud.app, "POST", "/ec2", headers=headers, body=request.body.encode())
        times_ms.append((time.process_time() - start_s) * 1000)
        assert response.body.count(b"<instanceId>") == count
    return statistics.median(times_ms)
