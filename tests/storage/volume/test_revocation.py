"""The attachments of a revoked token end, and no others."""

from contextlib import suppress
from functools import partial

import pytest
import trio

from storage.simulation.seeded import run_seeded
from storage.volume.errors import EndedError, UnreachableError
from storage.volume.model import Mode
from storage.volume.nbd.grants import public_name
from storage.volume.remote.protocol import TokenError
from storage.volume.remote.revocation import POLL_S, RESCAN_S, Revocations
from storage.volume.remote.tokens import Tokens
from tests.storage.volume.volume_rig import A, block, nodes

BOUND_S = 30
NAME = "k8s.lab"


def tokens(node):
    return Tokens(node.world, node.process.registers)


async def create_token(node, name=NAME):
    return (await tokens(node).verify(await tokens(node).create(name, "default"))).id


async def attach(node, creator, name="pod"):
    add = partial(node.volumes.attach, A, name, Mode.BESIDE, has_failover=True, creator=creator)
    return f"a:{(await Revocations(node.volumes).attach(A, creator, add)).token}"


async def attachment_names(node):
    return [attachment.name for attachment in (await node.register()).attachments]


def watch(*cluster):
    for node in cluster:
        node.process.nursery.start_soon(Revocations(node.volumes).run)


@pytest.mark.slow
@pytest.mark.parametrize("seed", range(2))
@pytest.mark.parametrize("fate", ["lives", "restarts", "dies", "pauses"])
def test_a_writer_is_fenced_in_time_and_keeps_its_acknowledged_writes(seed, fate):
    acknowledged = [0]

    async def write(node, export):
        async with node.process.exports.open(export) as connection:
            while True:
                await connection.write([(0, block(len(acknowledged)))])
                acknowledged.append(len(acknowledged))
                await trio.sleep(0.2)

    async def guest(node, export):
        with suppress(UnreachableError):
            await node.process.do(partial(write, node, export))

    async def main():
        async with nodes(3) as (owner, second, third):
            owner.fleet.delay_s = lambda: owner.world.random.random() / 50
            export = await attach(second, await create_token(second))
            watch(owner, second, third)
            with trio.fail_after(2 * BOUND_S):
                async with trio.open_nursery() as nursery:
                    nursery.start_soon(guest, owner, export)
                    await trio.sleep(2)
                    await tokens(third).revoke(NAME)
                    if fate == "restarts":
                        await owner.restart(cuts_power=True)
                    elif fate == "dies":
                        owner.machine.die()
                    owner.machine.is_paused = fate == "pauses"
                    await trio.sleep(BOUND_S)
                    with pytest.raises(EndedError):
                        await third.read(export)
                    owner.machine.is_paused = False
                    owner.fleet.changed.notify()
            assert await second.read() >= acknowledged[-1:] > [0]

    run_seeded(seed, main)


@pytest.mark.parametrize("reuses_name", [False, True])
async def test_only_the_attachments_of_the_revoked_token_end(autojump_clock, reuses_name):
    async with nodes(2) as (first, second):
        export, closed = await attach(first, await create_token(first)), trio.Event()
        await attach(first, await create_token(first, "other"), "other")
        await first.volumes.attach(A, "operator", Mode.BESIDE, has_failover=True)
        assert export.split(":")[1][:32] not in public_name(export)
        async with second.process.exports.open(public_name(export), disconnect=closed.set):
            await tokens(first).revoke(NAME)
            if reuses_name:
                await create_token(first)
            await Revocations(first.volumes).enforce_in("default")
            assert closed.is_set()
        assert await attachment_names(first) == ["other", "operator"]


@pytest.mark.parametrize("fault", ["unreachable", "missing", "damaged"])
async def test_a_token_that_cannot_be_read_keeps_its_attachments(autojump_clock, fault):
    async with nodes() as (node,):
        export = await attach(node, await create_token(node))
        await create_token(node, "other")
        node.fleet.is_lost = lambda: fault == "unreachable"
        if fault == "missing":
            del node.fleet.registers[f"tokens/{NAME}"]
        elif fault == "damaged":
            node.fleet.registers[f"tokens/{NAME}"] = b"?"
        watch(node)
        await trio.sleep(BOUND_S)
        node.fleet.is_lost = lambda: False
        await trio.sleep(POLL_S)
        await node.write(export, 0, 1)


async def test_a_failed_attempt_is_repeated(autojump_clock):
    async def fail_once(*_):
        del node.volumes.end_attachments
        raise UnreachableError("no answer")

    async with nodes() as (node,):
        await attach(node, await create_token(node))
        await tokens(node).revoke(NAME)
        node.volumes.end_attachments = fail_once
        watch(node)
        await trio.sleep(BOUND_S)
        assert await attachment_names(node) == []


@pytest.mark.parametrize("crashes", [False, True])
async def test_an_attachment_that_overlaps_the_revocation_ends(autojump_clock, crashes):
    async def attach_late():
        await tokens(node).revoke(NAME)
        await revocations.run_once()
        return await node.volumes.attach(A, "pod", has_failover=True, creator=creator)

    async with nodes() as (node,):
        creator, revocations = await create_token(node), Revocations(node.volumes)
        if crashes:
            await attach_late()
            autojump_clock.jump(RESCAN_S)
            await revocations.run_once()
        else:
            with pytest.raises(TokenError):
                await revocations.attach(A, creator, attach_late)
        assert await attachment_names(node) == []


async def test_a_new_token_does_not_get_the_export_of_a_revoked_one(autojump_clock):
    async with nodes() as (node,):
        export = await attach(node, await create_token(node))
        await tokens(node).revoke(NAME)
        assert await attach(node, await create_token(node)) != export


async def test_a_damaged_token_does_not_delay_the_revocation_of_another(autojump_clock):
    async with nodes() as (node,):
        await attach(node, await create_token(node))
        await attach(node, await create_token(node, "other"), "other")
        node.fleet.registers["tokens/other"] = b"?"
        await tokens(node).revoke(NAME)
        watch(node)
        await trio.sleep(BOUND_S)
        assert await attachment_names(node) == ["other"]
