"""What people do with volumes. Any node does it, and asks the owner where the log is needed."""

from __future__ import annotations

from collections.abc import AsyncIterator, Awaitable, Callable, Collection
from contextlib import asynccontextmanager, suppress
from dataclasses import astuple, replace
from functools import partial
from typing import Final
from weakref import WeakValueDictionary

import trio
from blake3 import blake3

from atoll.features import FeatureGate, FixedFeatures, ReleaseFeature, unfinished
from atoll.world import World, wall_s
from native.volume import BLOCK_BYTES, BLOCKS_MAX, PAGE_WORDS
from storage.model.features import VOLUME_ENCRYPTION, VOLUME_FAILOVER
from storage.volume.catalog.catalog import Catalog
from storage.volume.catalog.quota import Quotas, provisioned_bytes
from storage.volume.catalog.register import (
    PASSING,
    Attachment,
    Base,
    Encryption,
    Family,
    Phase,
    Pool,
    Ref,
    Register,
    Snapshot,
    name_of,
)
from storage.volume.cluster import Cluster
from storage.volume.errors import (
    ERRORS,
    ExistsError,
    InUseError,
    MissingError,
    NoRoomError,
    UnreachableError,
    VolumeError,
)
from storage.volume.front.owner import Owner
from storage.volume.front.routing import Route
from storage.volume.front.service import OwnerService
from storage.volume.model import NAME, Finding, Limits, Mode, Origin, Room, Usage
from storage.volume.segments.base import ROOT, segments_of
from storage.volume.segments.cleaning import Cleaner
from storage.volume.segments.copies import Copies
from storage.volume.segments.layout import Layout, number_of
from storage.volume.segments.reading import Readers
from storage.volume.segments.walking import find_leaves, measure
from storage.volume.waiting import gather

SIZE_BYTES_MAX: Final = BLOCKS_MAX * BLOCK_BYTES
LEAF_BYTES: Final = PAGE_WORDS * BLOCK_BYTES
MAKING_S: Final = 3.0
"""How long another who makes a volume of the same name is waited for."""
NOTICE_S: Final = 5.0
"""For calls that only hasten what would happen anyway."""
SALVAGE_S: Final = 300.0
RELATIVE_S: Final = 15.0
"""So long the usage of a volume waits for the newest writes of another."""


class Volumes:
    """All volumes of a cluster, each known by its key, "POOL/NAME".

    Methods raise the errors of `storage.volume.errors`. On cancel: a change may be made, and
    `storage.volume.maintenance` removes what was begun.

    Attributes:
        deleted: volumes that this node is to remove.
    """

    def __init__(
        self,
        world: World,
        cluster: Cluster,
        nursery: trio.Nursery,
        layout: Layout,
        reserve_bytes: int = 0,
    ) -> None:
        """Put the parts together.

        Args:
            world: clock, random numbers, disk and threads.
            cluster: gets the methods that other nodes call.
            nursery: runs open volumes.
            reserve_bytes: with less room, a device takes no objects.
        """
        self.world = world
        self.cluster = cluster
        self.catalog = Catalog(cluster.registers, world.random)
        self.copies = Copies(world, cluster, layout, reserve_bytes)
        self.copies.channels.nursery = nursery
        self.readers = Readers(self.copies, self.catalog, nursery)
        self.cleaner = Cleaner(self.readers)
        self.owner = Owner(self.readers, self.cleaner, nursery)
        self.accounting = self.owner.gauge.accounting
        self.deleted: set[Ref] = set()
        self.features: FeatureGate = FixedFeatures()
        self._quotas = Quotas(self.catalog, world.random)
        self._routes: WeakValueDictionary[Ref, Route] = WeakValueDictionary()
        OwnerService(cluster, self.owner, world.random)

    def route(self, ref: Ref) -> Route:
        """Return the way to the owner of a volume."""
        return self._routes.setdefault(ref, Route(ref, self.cluster, self.catalog, self.owner))

    def require(self, feature: ReleaseFeature) -> None:
        """Raise VolumeError unless a feature is active."""
        if not self.features.is_active(feature):
            raise VolumeError(str(unfinished(feature)))

    def draw_id(self, fingerprint: str = "") -> str:
        """Return a new id. It ends with a request's fingerprint, so a repetition can find it."""
        return self.world.random.randbytes(16).hex()[len(fingerprint) :] + fingerprint

    def _now_s(self) -> int:
        return int(wall_s(self.world.clock))

    # volumes

    async def create(
        self,
        key: str,
        size_bytes: int,
        origin: Origin | None = None,
        *,
        reserves: bool = False,
        is_encrypted: bool = False,
        id_: str = "",
    ) -> Register:
        """Make a volume of zeroes, optionally reserved, or one that begins with a raw image."""
        id_ = id_ or self.draw_id()
        with suppress(UnreachableError):  # their processes may be waking up
            if not await self.copies.free_bytes():
                raise NoRoomError("the devices have no room for a volume")
        new = Register(key, id_, id_, size_bytes, self._now_s())
        if is_encrypted:
            new = replace(new, encryption=self._encryption(Family()))
        if origin and reserves:
            raise VolumeError("a volume that begins with an image cannot be reserved")
        reserve = partial(self.accounting.reserve, new) if reserves else None
        return await (self._add_on(origin, new) if origin else self._add(new, reserve))

    async def _add_on(self, origin: Origin, new: Register) -> Register:
        image = await self.cluster.lender.find(origin)
        if image is None:
            raise MissingError(f"there is no image {origin.name!r}")
        if image.size_bytes > new.size_bytes:
            raise VolumeError(f"the image needs a volume of {image.size_bytes} bytes or more")

        async def borrow() -> None:
            self.cleaner.liveness.borrowing.add(new.family)
            if not await self.cluster.lender.borrow(origin, new.family):
                raise MissingError(f"the image {origin.name!r} was deleted")

        base = Base(image.size_bytes, image.etag, origin)
        first = Family(serial=len(segments_of(base.size_bytes)), base=base)
        encryption = new.encryption and self._encryption(first)
        return await self._add(replace(new, root=ROOT, encryption=encryption), borrow, first)

    def _encryption(self, family: Family) -> Encryption:
        """Return a new key for the segments that a family has not used yet."""
        self.require(VOLUME_ENCRYPTION)
        if family.serial > self.copies.layout.numbers // 2:  # the rest is all that it may ever use
            raise VolumeError("the source is too old for an encrypted clone; export and import it")
        return self.readers.keys.generate(self.copies.layout.number(family.serial))

    async def clone(
        self,
        key: str,
        snapshot: str | None,
        new: str,
        size_bytes: int = 0,
        id_: str = "",
        *,
        encrypts: bool = False,
    ) -> Register:
        """Make a volume that begins as a snapshot is, or as another volume is now."""
        check_name(name_of(new))
        source = await self.catalog.named(key)
        inherited = self.readers.keys.rewrap(source)

        async def add(state: Register | Snapshot) -> Register:
            if 0 < size_bytes < state.size_bytes:
                raise VolumeError(
                    f"a clone of {source.name} needs {state.size_bytes} bytes or more"
                )
            root, made_bytes = state.root or 0, size_bytes or state.size_bytes
            made = Register(
                new, id_ or self.draw_id(), source.family, made_bytes, self._now_s(), root=root
            )
            made = replace(made, encryption=inherited)
            if encrypts and not inherited:  # after the state, whose segments must all be counted
                family = await self.catalog.change_family(source.family, lambda now: now)
                made = replace(made, encryption=self._encryption(family))
            return await self._add(made, partial(self._check_kept, source.ref, root))

        if snapshot is None and not source.log:  # at rest, it needs no snapshot to keep its root
            with suppress(MissingError):
                return await add(source)
        async with self._state(source, snapshot) as state:
            return await add(state)

    async def _add(
        self,
        new: Register,
        secure: Callable[[], Awaitable[None]] | None = None,
        first: Family | None = None,
    ) -> Register:
        """Make a volume. Quotas and cleaners see it first; users once its root is secured."""
        check_name(new.name)
        _check_size(new.size_bytes)
        patience_s = trio.current_time() + MAKING_S
        while old := await self.catalog.registers.change(new.key, lambda now: now or new):
            if old.id == new.id:
                break
            if old.phase == Phase.READY:
                raise ExistsError(f"there is a volume {new.name!r} already")
            if old.phase == Phase.MAKING and trio.current_time() < patience_s:
                await trio.sleep(MAKING_S / 50)
            else:
                await self.remove(old.ref)  # its maker died, or fails now
        try:
            await self._quotas.check(new.key, new.size_bytes)
            await self.catalog.join(new, first)
            if secure:
                await secure()
            renewed = self.readers.keys.renewed  # a rotation may have missed the new register
            return await self.catalog.change(
                new.ref, lambda now: replace(renewed(now), phase=Phase.READY), (Phase.MAKING,)
            )
        except VolumeError:
            await self.remove(new.ref)
            if await self.catalog.find(new.ref) is None:  # it may have joined after its removal
                await self.cleaner.leave(new.family, new.ref)
            raise

    async def _check_kept(self, ref: Ref, root: int) -> None:
        """Refuse a root that its source lost before cleaners knew who else has it."""
        if root not in {0, *(await self.catalog.get(ref)).roots}:
            raise MissingError(f"that state of {name_of(ref.key)} was deleted meanwhile")

    async def resize(self, key: str, size_bytes: int) -> Register:
        """Have a larger volume. Clients see it when they connect anew."""
        _check_size(size_bytes)

        def grow(now: Register) -> Register:
            if size_bytes < now.size_bytes:
                raise VolumeError(f"{now.name} has {now.size_bytes} bytes; volumes never shrink")
            return now

        ref = (await self.catalog.named(key)).ref
        return await self._notify(await self._quotas.resize(ref, size_bytes, grow))

    async def limit(self, key: str, limits: Limits) -> Register:
        """Replace the limits of a volume."""
        numbers = [one for rate in astuple(limits) for one in rate]
        if not all(isinstance(one, int) and 0 <= one < 2**63 for one in numbers):
            raise VolumeError("a limit is a whole number that is not negative")
        ref = (await self.catalog.named(key)).ref
        return await self._notify(await self.catalog.change(ref, partial(replace, limits=limits)))

    async def _notify(self, register: Register) -> Register:
        """Tell the owner of a change, which it would see with its next lease."""
        if register.owner in self.cluster.nodes():
            with suppress(*ERRORS), trio.move_on_after(NOTICE_S):
                await self.cluster.call(register.owner, "volume.refresh", (tuple(register.ref),))
        return register

    async def flatten(self, key: str) -> Register:
        """Write all data of a volume again, in the order of its addresses."""
        route, offset = self.route((await self.catalog.named(key)).ref), 0
        while offset is not None:
            offset = (await route.call("rewrite", offset)).value
        return await self.seal(key)

    async def seal(self, key: str) -> Register:
        """Have objects made of a volume's open segments, from whichever copies are good."""
        route = self.route((await self.catalog.named(key)).ref)
        await route.call("checkpoint", True)
        return await self.catalog.get(route.ref)

    async def salvage(self, device: int) -> list[Finding]:
        """Salvage the volumes of all pools whose logs have a copy on a device, and are damaged."""
        findings: list[Finding] = []
        for key in await self.catalog.registers.names():
            try:
                register = await self.catalog.registers.get(key)
                if register is None or register.phase != Phase.READY:
                    continue
                if any(
                    copy.site.device == device for one in register.unsealed for copy in one.copies
                ):
                    reply = await self.route(register.ref).call("salvage", patience_s=SALVAGE_S)
                    for kind, messages in zip(("repaired", "lost"), reply.value, strict=True):
                        findings += [Finding(kind, key, one) for one in messages]
            except ERRORS as error:
                findings.append(Finding("failed", key, str(error)))
        return findings

    async def delete(self, key: str, *, with_snapshots: bool = False) -> None:
        """Remove a volume that has no snapshots, or together with them. Clones do not need it.

        If its register is lost, give up the data that was kept for its return.
        """

        def delete(now: Register) -> Register:
            names = ", ".join(one.name for one in now.snapshots if one.name[0] != PASSING)
            if names and not with_snapshots:
                raise InUseError(f"{now.name} has snapshots, which have to go first: {names}")
            return _deleted(now)

        is_missing = await self.catalog.registers.get(key) is None
        if is_missing and (lost := await self.catalog.find_lost(key)):
            for family, member in lost.items():
                await self._give_up(family, member)
            if not any(await gather(self.catalog.find, lost.values())):  # or one has returned
                return
        ref = (await self.catalog.named(key)).ref
        await self.catalog.change(ref, delete)
        self.deleted.add(ref)
        with suppress(*ERRORS):  # maintenance repeats it
            await self.accounting.check(ref.id)

    async def _give_up(self, family: str, ref: Ref) -> None:
        """Delete a lost volume through a new register, which supersedes any that a disk returns."""
        deleted = Register(ref.key, ref.id, family, BLOCK_BYTES, made_s=0, phase=Phase.DELETED)
        await self.catalog.registers.change(ref.key, lambda now: now or deleted)
        await self.remove(ref)

    async def remove(self, ref: Ref) -> None:
        """Take away what is left of a volume that was deleted, or never became ready."""
        with suppress(MissingError):
            gone = await self.catalog.change(ref, _deleted, (Phase.MAKING, Phase.DELETED))
            await self.cleaner.remove(gone)

    # snapshots

    async def snapshot(self, key: str, name: str) -> Register:
        """Keep the present state of a volume, which may be in use."""
        check_name(name)
        return await self.add_snapshot(await self.catalog.named(key), name, self.draw_id())

    async def add_snapshot(self, register: Register, name: str, id_: str) -> Register:
        """Create a snapshot, which may be temporary; idempotent by its id."""

        def add(now: Register) -> Register:
            if now.unsealed:
                return now
            made = Snapshot(name, id_, now.size_bytes, self._now_s(), now.position, now.root)
            return now.with_snapshot(made)

        if not register.unsealed:  # the root is all there is
            register = await self.catalog.change(register.ref, add)
        if register.unsealed:
            await self.route(register.ref).call("snapshot", name, id_)
            register = await self.catalog.get(register.ref)
        return register

    async def stored(self, register: Register, name: str) -> Snapshot:
        """Return a snapshot, once it has a root."""
        while register.snapshot(name).root is None:
            await self.route(register.ref).call("roots")
            register = await self.catalog.get(register.ref)
        return register.snapshot(name)

    @asynccontextmanager
    async def _state(self, register: Register, name: str | None) -> AsyncIterator[Snapshot]:
        """Yield a snapshot with its root, or a passing one of the present state."""
        if name is not None:
            yield await self.stored(register, name)
            return
        async with self._passing(register.ref) as id_:
            yield await self.stored(await self.add_snapshot(register, id_, id_), id_)

    @asynccontextmanager
    async def _passing(self, ref: Ref) -> AsyncIterator[str]:
        """Yield the name and id for a snapshot that is deleted afterwards."""
        id_ = PASSING + self.draw_id()
        try:
            yield id_
        finally:
            with suppress(*ERRORS):
                await self.catalog.change(ref, partial(Register.without_snapshot, id_=id_))

    async def delete_snapshot(self, key: str, name: str) -> None:
        """Remove a snapshot. Clones do not need it."""
        register = await self.catalog.named(key)
        change = partial(Register.without_snapshot, id_=register.snapshot(name).id)
        await self.catalog.change(register.ref, change)

    async def revert(self, key: str, snapshot: str | None, source_key: str) -> Register:
        """Have a detached volume be as a snapshot is, or as another of its family is now."""
        register, source = await self.catalog.named(key), await self.catalog.named(source_key)
        if register.family != source.family:
            raise VolumeError(f"{register.name} and {source.name} are not related by cloning")
        if register.encryption != source.encryption:
            raise VolumeError(f"{register.name} and {source.name} have different encryption keys")
        async with self._state(source, snapshot) as state, self._passing(register.ref) as id_:
            pin = replace(state, name=id_, id=id_, made_s=self._now_s())
            register = await self.catalog.change(register.ref, lambda now: now.with_snapshot(pin))
            await self.catalog.join(register)
            await self._check_kept(source.ref, state.root or 0)
            if any(one.root is None for one in register.snapshots):  # the log has them, and goes
                await self.route(register.ref).call("roots")
            return await self._quotas.resize(
                register.ref, state.size_bytes, lambda now: now.reset(now.snapshot(id_).root or 0)
            )

    async def stamps(self, key: str, chunk_bytes: int, numbers: range) -> dict[int, str]:
        """Return the stamps of some chunks, but for holes. Equal stamps tell of equal bytes.

        A stamp is a hash of where the map's pages about the chunk lie. A place is written once,
        until its family has used all numbers of segments; from then on there are no stamps.
        """
        _check_size(chunk_bytes)
        register = await self.catalog.named(key)

        def leaves(first: int, stop: int) -> range:
            return range(first * chunk_bytes // LEAF_BYTES, -(-stop * chunk_bytes // LEAF_BYTES))

        async with self._state(register, None) as state:
            reader, root = self.readers.of(register.family), state.root or 0
            words = await find_leaves(reader, root, leaves(numbers.start, numbers.stop))
        family, found = await self.catalog.families.get(register.family), {}
        for number in numbers if family and family.serial <= self.copies.layout.numbers else ():
            start = number * chunk_bytes
            stop = min(start + chunk_bytes, state.size_bytes)
            if start < stop and any(own := [*map(words.get, leaves(number, number + 1))]):
                told = f"{register.family} {start} {stop} {own}"
                found[number] = blake3(told.encode()).hexdigest(16)
        return found

    # attachments

    async def attach(
        self,
        key: str,
        name: str,
        mode: Mode = Mode.ALONE,
        *,
        is_read_only: bool = False,
        is_remote: bool = False,
        has_failover: bool = False,
        creator: str = "",
    ) -> Attachment:
        """Let clients of this node, or with failover of any, use a volume; idempotent by name."""
        check_name(name)
        register = await self.catalog.named(key)
        self.readers.keys.cipher(register)  # refuses without the key
        secret = f"{self.draw_id()}.{creator}" if creator else self.draw_id()
        new = Attachment(name, secret, self.cluster.node, is_read_only, is_remote)
        if has_failover:
            self.require(VOLUME_FAILOVER)
            new = replace(new, node="", is_remote=True, has_failover=True)
        is_same, is_alone = new.repeats, mode != Mode.BESIDE and not is_read_only
        add = partial(Register.with_attachment, new=new, is_alone=is_alone)
        if mode == Mode.TAKE_OVER:
            rivals = [one for one in register.attachments if one.name == name] + register.writing
            tokens = {one.token for one in rivals if not is_same(one)}
            add(register.without_attachments(tokens))  # a refusal must not end them
            register = await self.end_attachments(register, tokens)
        add(register)  # refuses before anybody is waited for
        if register.writer or register.unsealed:  # a recovery may end attachments, or find damage
            await self.route(register.ref).call("open")
        register = await self._notify(await self.catalog.change(register.ref, add))
        return next(filter(is_same, register.attachments))

    async def detach(self, key: str, name: str) -> Register:
        """End an attachment of any node, if it is there."""
        register = await self.catalog.named(key)
        tokens = [one.token for one in register.attachments if one.name == name]
        return await self.end_attachments(register, tokens)

    async def end_attachments(self, register: Register, tokens: Collection[str]) -> Register:
        """End the attachments that have these secrets, and fence their clients."""
        if not tokens:
            return register
        await self.route(register.ref).call("end", sorted(tokens), doomed=tokens)
        await self.disconnect([one for one in register.attachments if one.token in tokens])
        return await self.catalog.get(register.ref)

    async def disconnect(self, attachments: Collection[Attachment]) -> None:
        """Close the connections of attachments, on the nodes that answer."""
        for one in attachments:
            for node in filter(one.is_served_by, self.cluster.nodes()):
                with suppress(*ERRORS), trio.move_on_after(NOTICE_S):
                    await self.cluster.call(node, "export.disconnect", (one.token,))

    # room

    async def usage(self, key: str) -> dict[str, Usage]:
        """Return the bytes of a volume, under "", and those of its snapshots.

        A relative that does not answer counts with its stored root, as it does for cleaning.
        """
        register = await self.catalog.named(key)

        async def store_root(one: Register | None) -> None:
            if not one or one.phase != Phase.READY or one.is_rooted:
                return
            if one.key == key:
                await self.route(one.ref).call("checkpoint", False)
            elif one.owner in ("", *self.cluster.nodes()):
                with suppress(*ERRORS):
                    await self.route(one.ref).call("checkpoint", False, patience_s=RELATIVE_S)

        await gather(store_root, (await self.catalog.members(register.family)).values())
        async with self.cleaner.liveness.walking(register.family) as members:
            stored = await self.cluster.segments.listing(f"{register.family}/")
            register = members.pop(register.ref, None) or await self.catalog.get(register.ref)
            others = [one for one in members.values() if one]
            segments = {one.number for each in (register, *others) for one in each.log}
            if base := await self.catalog.base(register.family):
                segments.update(segments_of(base.size_bytes))
            roots = {
                one.name: one.root or 0 for one in register.snapshots if one.name[0] != PASSING
            }
            return await measure(
                self.readers.of(register.family),
                segments | {number_of(one.name) for one in stored},
                {"": register.root, **roots},
                {root for one in others for root in one.roots},
            )

    async def room(self, pool: str) -> Room:
        """Return how much is used and free."""
        registers = await self.catalog.of_pool(pool)
        free_bytes = await self.copies.free_bytes()
        reserved_bytes = min(free_bytes, (await self.accounting.load()).held_bytes)
        return Room(
            free_bytes - reserved_bytes,
            await self.cluster.segments.size_bytes(),
            provisioned_bytes(registers),
            (await self.catalog.pools.get(pool) or Pool()).quota_bytes,
            sum(map(self.open_bytes, registers)),
            reserved_bytes,
        )

    def open_bytes(self, register: Register) -> int:
        """Return the size of one copy of a volume's open segments."""
        layout = self.copies.layout
        names = (one.copies[0].name for one in register.log)
        return sum(layout.block_offset(layout.blocks_of(name)) for name in names)

    async def set_quota(self, pool: str, size_bytes: int) -> None:
        """Limit the sum of the sizes of a pool's volumes; 0 for no limit."""
        if not isinstance(size_bytes, int) or size_bytes < 0:
            raise VolumeError(f"{size_bytes} bytes are no quota")
        await self.catalog.pools.change(
            pool, lambda now: replace(now or Pool(), quota_bytes=size_bytes)
        )


def _deleted(now: Register) -> Register:
    if now.phase == Phase.DELETED:
        return now
    return replace(now, snapshots=(), phase=Phase.DELETED).reset(0)


def check_name(name: str) -> None:
    """Raise VolumeError unless a text can name a pool, a volume, a snapshot or an attachment."""
    if not NAME.fullmatch(name):
        raise VolumeError(
            f"{name!r} is no name: it needs 1 to 63 letters, digits, dots, hyphens and "
            "underscores, and begins with a letter or digit"
        )


def _check_size(size_bytes: int) -> None:
    if not 0 < size_bytes <= SIZE_BYTES_MAX or size_bytes % BLOCK_BYTES:
        raise VolumeError(
            f"{size_bytes} bytes are no size: it is a multiple of {BLOCK_BYTES}, and at most "
            f"{SIZE_BYTES_MAX}"
        )
