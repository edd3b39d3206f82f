"""Snapshots and clones of several volumes at one moment.

1. The owners hold back new writes until each volume has a temporary snapshot.
2. These are cloned, or renamed one after the other. Renaming the first commits the group: a
   repeated request finishes the rest. Maintenance deletes temporary snapshots that are left.
"""

from __future__ import annotations

from collections.abc import Collection, Mapping, Sequence
from contextlib import suppress
from dataclasses import replace
from functools import partial
from typing import Any, Final

from storage.volume.catalog.register import PASSING, Register
from storage.volume.errors import ERRORS, ExistsError, MissingError, UnreachableError, VolumeError
from storage.volume.volumes import Volumes, check_name
from storage.volume.waiting import gather

MEMBERS_MAX: Final = 64


async def clone_together(volumes: Volumes, sources: Mapping[str, str]) -> None:
    """Clone volumes; `sources` maps each clone's key to its source's. On cancel: some may exist."""
    registers = await gather(volumes.catalog.named, sorted(set(sources.values())))
    group = volumes.draw_id()
    await _capture(volumes, registers, group)
    try:
        for new, key in sources.items():
            await volumes.clone(key, PASSING + group, new)
    finally:
        await _discard(volumes, registers, group)


async def snapshot_together(
    volumes: Volumes, keys: Collection[str], name: str, fingerprint: str = ""
) -> list[Register]:
    """Give all volumes a snapshot, or none of them; return them by name.

    On cancel, and after UnreachableError: some may have it, and repeating the call finishes.

    Args:
        fingerprint: identifies a request, which then also succeeds if it is already done.
    """
    check_name(name)
    if not 0 < len(keys) <= MEMBERS_MAX or len(set(keys)) < len(keys):
        raise VolumeError(f"a snapshot needs 1 to {MEMBERS_MAX} different volumes")
    registers = await gather(volumes.catalog.named, sorted(keys))
    if group := _committed_group(registers, name, fingerprint):
        return await _rename(volumes, registers, group, name)
    for register in registers:
        _check_unused(register, name)
    await _capture(volumes, registers, group := volumes.draw_id(fingerprint))
    try:
        return await _rename(volumes, registers, group, name)
    except VolumeError:
        await _discard(volumes, registers, group)
        registers = await gather(volumes.catalog.named, sorted(keys))
        if not (group := _committed_group(registers, name, fingerprint)):
            raise
    return await _rename(volumes, registers, group, name)  # a concurrent attempt came first


def _snapshot_id(group: str, register: Register) -> str:
    return f"{group}.{register.id}"


def _committed_group(registers: Sequence[Register], name: str, fingerprint: str) -> str:
    """Return the id of an earlier attempt that is unfinished or has this fingerprint, or ""."""
    group = next((s.id.partition(".")[0] for s in registers[0].snapshots if s.name == name), "")
    names = [s.name for r in registers for s in r.snapshots if s.id == _snapshot_id(group, r)]
    is_ours = PASSING + group in names or (fingerprint and group.endswith(fingerprint))
    return group if is_ours and len(names) == len(registers) else ""


def _check_unused(register: Register, name: str) -> None:
    if any(snapshot.name == name for snapshot in register.snapshots):
        raise ExistsError(f"{register.name} has a snapshot {name!r} already")


async def _capture(volumes: Volumes, registers: Sequence[Register], group: str) -> None:
    routes = {register.id: volumes.route(register.ref) for register in registers}

    async def call_all(method: str, *arguments: Mapping[str, str]) -> dict[str, Any]:
        replies = await gather(
            lambda id_: routes[id_].call(method, *(values[id_] for values in arguments)), routes
        )
        return {id_: reply.value for id_, reply in zip(routes, replies, strict=True)}

    ids = {register.id: _snapshot_id(group, register) for register in registers}
    try:
        if len(registers) == 1:  # its guest need not wait
            await volumes.add_snapshot(registers[0], PASSING + group, ids[registers[0].id])
            return
        await call_all("open")  # it may take long, and no guest should wait for that
        holds = await call_all("hold")
        await call_all("snapshot", dict.fromkeys(routes, PASSING + group), ids)
        if not all((await call_all("release", holds)).values()):
            raise UnreachableError("a volume resumed writing before all had a snapshot; try again")
    except ERRORS:
        await _discard(volumes, registers, group)
        raise


async def _rename(
    volumes: Volumes, registers: Sequence[Register], group: str, name: str
) -> list[Register]:
    def rename(register: Register) -> Register:
        own = next((s for s in register.snapshots if s.id == _snapshot_id(group, register)), None)
        if own is None:
            raise MissingError(f"the new snapshot of {register.name} was deleted meanwhile")
        if own.name == name:
            return register
        _check_unused(register, name)
        snapshots = (replace(s, name=name) if s is own else s for s in register.snapshots)
        return replace(register, snapshots=tuple(snapshots))

    return [await volumes.catalog.change(register.ref, rename) for register in registers]


async def _discard(volumes: Volumes, registers: Sequence[Register], group: str) -> None:
    for register in registers:
        with suppress(*ERRORS):
            change = partial(Register.without_snapshot, id_=_snapshot_id(group, register))
            await volumes.catalog.change(register.ref, change)
