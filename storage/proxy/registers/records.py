"""Puts together the parts that read and write records."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass

from storage.proxy.agreement.ballots import Ballots
from storage.proxy.agreement.container_registers import ContainerRegisters
from storage.proxy.agreement.context import EngineContext
from storage.proxy.agreement.key_locks import KeyLocks
from storage.proxy.agreement.write_leases import WriteLeases
from storage.proxy.registers.agreement import Agreement
from storage.proxy.registers.copies import Copies
from storage.proxy.registers.reachable import Reachable
from storage.proxy.registers.read_repair import ReadRepair
from storage.proxy.registers.recorder import Recorder
from storage.proxy.registers.registers import Registers
from storage.proxy.registers.routing import Router
from storage.proxy.registers.rows import Rows
from storage.proxy.registers.writes import Writes


@dataclass(frozen=True, slots=True)
class Records:
    """What operations on objects work with. Each part uses only those before it.

    Attributes:
        context: the cluster.
        key_locks: the locks of the names that this process is changing.
        reachable: answers readers if no majority does.
        ballots: begins rounds of agreement.
        containers: reads and changes the records of containers.
        router: finds the shards of containers.
        write_leases: keeps a write from acting on an outdated record of its container.
        copies: keeps a payload on a majority while its record is stored again.
        registers: reads the records of a name from a majority.
        writes: sends a record with its rows, once.
        agreement: finds out what became of a write that no majority confirmed.
        recorder: stores a record as the newest of its name.
    """

    context: EngineContext
    key_locks: KeyLocks
    reachable: Reachable
    ballots: Ballots
    containers: ContainerRegisters
    router: Router
    write_leases: WriteLeases
    copies: Copies
    registers: Registers
    writes: Writes
    agreement: Agreement
    recorder: Recorder


def assemble(context: EngineContext, uses_packs: Callable[[], bool] = bool) -> Records:
    """Make the parts for one store."""
    key_locks = KeyLocks(context.settings.request_deadline_s)
    reachable, ballots = Reachable(context), Ballots(context)
    containers = ContainerRegisters(context, ballots)
    router = Router(context, containers)
    write_leases = WriteLeases(context, containers, router.leases)
    rows = Rows(context, router)
    repair = ReadRepair(context, rows, containers, router, uses_packs)
    copies = Copies(context.voters, repair)
    registers = Registers(context, rows, ballots, repair)
    writes = Writes(context, containers, router, write_leases)
    agreement = Agreement(context, registers, writes, ballots, copies)
    recorder = Recorder(context, registers, writes, agreement, key_locks)
    return Records(
        context,
        key_locks,
        reachable,
        ballots,
        containers,
        router,
        write_leases,
        copies,
        registers,
        writes,
        agreement,
        recorder,
    )
