"""The networking service with 100,000 ports: a change should cost the same as with 100.

Each project has a router, a security group, and a network of 100 ports on 4 hosts. A change is
timed until all hosts have received and confirmed it. The hosts are simulated.
"""

from __future__ import annotations

import json
import re
import tempfile
import time
from collections.abc import Callable, Iterator, Mapping
from contextlib import closing, contextmanager
from functools import partial
from pathlib import Path

from sqlalchemy import insert

from atoll.crypto.sealer import Sealer
from atoll.sql import DatabaseSettings
from atoll.sql.migration import upgrade
from atoll.sql.opening import open_engines
from atoll.sql.transaction import Caller
from atoll.world import real_world
from benchmarks.report import Row, compare, ratio_row
from net import model
from net.service import cascade, groups, networks, ports, routers, subnets
from net.service.hosts import agents, delivery
from net.service.quotas import DEFAULTS
from net.service.reachability.check import trace
from net.service.transaction import Transaction

PORTS, PORTS_OF_PROJECT = 100_000, 100
HOSTS = tuple(f"host{number}" for number in range(4))
PROJECT = "ffffffff-0000-project"
_OWN = {"project_id": PROJECT}
_ID = re.compile(r"[0-9a-f]{8}(?=-[0-9a-f]{4}-)")
_COPIED = (
    model.networks,
    model.segments,
    model.subnets,
    model.groups,
    model.rules,
    model.routers,
    model.ports,
    model.fixed_ips,
    model.port_groups,
    model.deliveries,
)


class Simulation:
    """A cloud of one real project, and copies of it.

    Attributes:
        steps: hundreds of instructions that SQLite has run.
        changes: by name; each leaves the cloud as large as it was.
    """

    def __init__(self, folder: Path, ports_of_project: int = PORTS_OF_PROJECT) -> None:
        self.steps, self._world = 0, real_world()
        self.changes: Mapping[str, Callable[[], None]] = {
            "port created and deleted": self._port,
            "rule created and deleted": self._rule,
            "routed network created and deleted": self._network,
            "listings and reachability": self._reading,
        }
        self._engines = open_engines(model.SCHEMA, DatabaseSettings(), folder, self._world)
        upgrade(self._engines, model.SCHEMA)
        self._known = dict.fromkeys(HOSTS, 0)
        self._follow()
        with self._change(is_admin=True) as work:
            self._router = routers.create(work, _OWN)
            self._in = {**_OWN, "network_id": self._routed(work, "10.0.0.0/16")}
            self._ports = [
                ports.create(work, {**self._in, "host": HOSTS[number % len(HOSTS)]})
                for number in range(ports_of_project)
            ]

    def grow(self, projects: int) -> None:
        """Copy the first project, under other ids."""
        with self._work() as work:
            template = json.dumps([work.where(table) for table in _COPIED])
        parts = _ID.split(template)
        for number in range(1, projects):
            with self._work() as work:
                for table, rows in zip(
                    _COPIED, json.loads(f"{number:08x}".join(parts)), strict=True
                ):
                    work.execute(insert(table), rows)

    def close(self) -> None:
        """Close the database."""
        self._engines.dispose()

    def _port(self) -> None:
        with self._change() as work:
            port = ports.create(work, self._in)
        with self._change() as work:
            ports.remove(work, port)

    def _rule(self) -> None:
        with self._change() as work:
            rule = groups.create_rule(
                work,
                {
                    **_OWN,
                    "direction": "ingress",
                    "security_group_id": groups.ensure_default(work, PROJECT),
                },
            )
        with self._change() as work:
            groups.remove_rule(work, rule)

    def _network(self) -> None:
        with self._change() as work:
            network_id = self._routed(work, "10.1.0.0/24")
        with self._change() as work:
            cascade.remove_all(work, networks.NETWORKS.get_owned(work, network_id))

    def _reading(self) -> None:
        one, other = ({"port_id": port["id"], "ip_address": None} for port in self._ports[:2])
        with self._work(is_admin=False) as work:
            for module, kind in (
                (ports, ports.PORTS),
                (networks, networks.NETWORKS),
                (subnets, subnets.SUBNETS),
                (groups, groups.GROUPS),
                (routers, routers.ROUTERS),
            ):
                module.show(work, kind.list(work))
            trace(work, {"source": one, "destination": other, "protocol": "tcp", "port": 22})

    def _routed(self, work: Transaction, cidr: str) -> str:
        network_id: str = networks.create(work, _OWN)["id"]
        subnet = subnets.create(work, {**_OWN, "network_id": network_id, "cidr": cidr})
        routers.add_interface(work, self._router, {"subnet_id": subnet["id"]})
        return network_id

    def _follow(self) -> None:
        for number, host in enumerate(HOSTS, 1):
            with self._work() as work:
                agents.register(work, host, {"address": f"192.0.2.{number}"})
                told = delivery.changes_since(work, "0" * 32, host, 0, self._known[host])
                self._known[host] = told["revision"]
                agents.handle_report(
                    work,
                    host,
                    {"epoch": 0, "done": {one["id"]: one["revision"] for one in told["documents"]}},
                )

    @contextmanager
    def _change(self, *, is_admin: bool = False) -> Iterator[Transaction]:
        with self._work(is_admin=is_admin) as work:
            yield work
        self._follow()

    @contextmanager
    def _work(self, *, is_admin: bool = True) -> Iterator[Transaction]:
        random = self._world.random
        with self._engines.writer.begin() as connection:
            connection.connection.set_progress_handler(self._count, 100)
            work = Transaction(
                connection=connection,
                random=random,
                now_ms=0,
                epoch=0,
                caller=Caller(project_id=PROJECT, is_admin=is_admin, quotas=DEFAULTS),
                sealer=Sealer(b"", "benchmark", random),
            )
            yield work
            delivery.commit_changes(work)

    def _count(self) -> None:
        self.steps += 1


def run(quick: bool) -> list[Row]:
    """Compare the CPU time of each change in a large cloud with that in a cloud of one project."""
    count = PORTS // 10 if quick else PORTS
    with (
        tempfile.TemporaryDirectory(prefix="atoll-bench-") as folder,
        closing(Simulation(Path(folder, "small"))) as small,
        closing(Simulation(Path(folder, "large"))) as large,
    ):
        large.grow(count // PORTS_OF_PROJECT)
        return [
            ratio_row(
                f"{name}, CPU ms: {count:,} ports against {PORTS_OF_PROJECT}",
                compare(5, partial(_cpu_ms, change), partial(_cpu_ms, small.changes[name])),
                at_most=1.5,
            )
            for name, change in large.changes.items()
        ]


def _cpu_ms(change: Callable[[], None]) -> float:
    begin_s = time.process_time()
    change()
    return (time.process_time() - begin_s) * 1000
