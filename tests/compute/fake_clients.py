"""Images, volumes and networks as servers need them, in memory; they hold servers to the rules."""

import uuid
from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass, field, replace
from itertools import count
from typing import Any

import trio

from atoll.failures import ConflictError, InvalidError, NotFoundError, UnavailableError
from compute.clients.networks import Address, Interfaces, Owner, Port, PortRequest
from compute.clients.volumes import Attachment, Image, NewImage, Source


@dataclass(frozen=True)
class Volume:
    """As much of `volume.facade.Volume` as servers read."""

    id: str
    status: str
    size_gib: int
    is_bootable: bool
    host: str = ""
    image_metadata: Mapping[str, str] = field(default_factory=dict)
    is_multiattach: bool = False
    is_read_only: bool = False


@dataclass
class Stored:
    """A volume, and who has it."""

    volume: Volume
    project_id: str
    is_hidden: bool = False
    attachments: dict[str, Attachment] = field(default_factory=dict)


@dataclass
class Shelf:
    """Images and volumes.

    Attributes:
        broken: why no volume can be made, if so.
    """

    images: dict[str, Image] = field(default_factory=dict)
    volumes: dict[str, Stored] = field(default_factory=dict)
    broken: str = ""

    def new_image(self, **facts: Any) -> Image:
        """Have one more image."""
        known = {"name": "tiny", "status": "active", "size_gib": 1, **facts}
        image = Image(id=str(uuid.uuid4()), **known)
        self.images[image.id] = image
        return image

    def new_volume(self, project_id: str, size_gib: int = 1) -> str:
        """Have one more volume."""
        volume = Volume(
            id=str(uuid.uuid4()), status="available", size_gib=size_gib, is_bootable=False
        )
        self.volumes[volume.id] = Stored(volume, project_id)
        return volume.id

    async def get_image(self, _project_id: str, image_id: str) -> Image:
        await trio.lowlevel.checkpoint()
        if image_id not in self.images:
            raise NotFoundError("image", image_id)
        return self.images[image_id]

    async def new_copy(self, _project_id: str, new: NewImage) -> str:
        await trio.lowlevel.checkpoint()
        facts = {"size_gib": new.size_gib, "properties": new.properties}
        return self.new_image(name=new.name, status="queued", **facts).id

    async def delete_image(self, _project_id: str, image_id: str) -> None:
        await trio.lowlevel.checkpoint()
        self.images.pop(image_id, None)

    async def find_images(self, _project_id: str, wanted: Mapping[str, str]) -> list[Image]:
        return [one for one in self.images.values() if wanted.items() <= one.properties.items()]

    async def become_image(self, volume_id: str, image_id: str) -> None:
        await trio.lowlevel.checkpoint()
        if self.volumes.pop(volume_id, None) is not None:
            self.images[image_id] = replace(self.images[image_id], status="active")

    async def get(self, project_id: str, volume_id: str) -> Volume:
        await trio.lowlevel.checkpoint()
        stored = self.volumes.get(volume_id)
        if stored is None or stored.project_id != project_id:
            raise NotFoundError("volume", volume_id)
        return stored.volume

    async def check_type(self, _project_id: str, _volume_type: str) -> None:
        await trio.lowlevel.checkpoint()

    async def create(
        self,
        volume_id: str,
        project_id: str,
        source: Source,
        size_gib: int,
        *,
        name: str = "",
        is_hidden: bool = False,
        host: str = "",
        volume_type: str = "",
    ) -> None:
        await trio.lowlevel.checkpoint()
        if self.broken:
            raise UnavailableError(self.broken)
        assert not source.image_id or source.image_id in self.images
        assert not source.volume_id or source.volume_id in self.volumes
        volume = Volume(
            id=volume_id,
            status="available",
            size_gib=size_gib,
            is_bootable=bool(source.image_id),
            image_metadata={"image_id": source.image_id},
        )
        self.volumes.setdefault(volume_id, Stored(volume, project_id, is_hidden))

    async def attach(self, attachment: Attachment) -> str:
        await trio.lowlevel.checkpoint()
        stored = self.volumes[attachment.volume_id]
        if stored.attachments.keys() - {attachment.id}:
            raise ConflictError(f"Volume {attachment.volume_id} is in use.")
        return await self.attach_beside(attachment)

    async def take_over(self, attachment: Attachment) -> str:
        self.volumes[attachment.volume_id].attachments.clear()
        return await self.attach_beside(attachment)

    async def attach_beside(self, attachment: Attachment) -> str:
        stored = self.volumes[attachment.volume_id]
        stored.attachments[attachment.id] = attachment
        stored.volume = replace(stored.volume, status="attaching")
        return await self.served(attachment.id)

    async def served(self, attachment_id: str) -> str:
        await trio.lowlevel.checkpoint()
        return f"nbd+unix:///{attachment_id}?socket=/served/{attachment_id}"

    reopen = served

    async def host_of(self, volume_id: str) -> str:
        return self.volumes[volume_id].volume.host

    async def extend(self, volume_id: str, size_gib: int) -> None:
        self.change(volume_id, size_gib=size_gib)

    async def reimage(self, volume_id: str, image_id: str) -> None:
        if self.broken:
            raise UnavailableError(self.broken)
        self.change(volume_id, image_metadata={"image_id": image_id})

    def change(self, volume_id: str, **facts: Any) -> None:
        """Have a volume be otherwise."""
        self.volumes[volume_id].volume = replace(self.volumes[volume_id].volume, **facts)

    async def complete(self, attachment_id: str) -> None:
        await trio.lowlevel.checkpoint()
        for stored in self._with(attachment_id):
            stored.volume = replace(stored.volume, status="in-use")

    async def detach(self, attachment_id: str) -> None:
        await trio.lowlevel.checkpoint()
        for stored in self._with(attachment_id):
            del stored.attachments[attachment_id]
            if not stored.attachments:
                stored.volume = replace(stored.volume, status="available")

    async def delete(self, volume_id: str) -> None:
        await trio.lowlevel.checkpoint()
        stored = self.volumes.pop(volume_id, None)
        assert stored is None or not stored.attachments, "it was deleted while it was attached"

    def _with(self, attachment_id: str) -> list[Stored]:
        return [one for one in self.volumes.values() if attachment_id in one.attachments]


class Images:
    """The images of a shelf."""

    def __init__(self, shelf: Shelf) -> None:
        self.get, self.create, self.delete = shelf.get_image, shelf.new_copy, shelf.delete_image
        self.find = shelf.find_images


@dataclass
class Plugged:
    """A port, and whose it is."""

    asked: PortRequest
    owner: Owner | None
    ip: str
    groups: dict[str, str]
    others: set[str] = field(default_factory=set)


@dataclass
class Wires:
    """One network for all, with ports and security groups."""

    network_id: str = field(default_factory=lambda: str(uuid.uuid4()))
    ports: dict[str, Plugged] = field(default_factory=dict)
    groups_known: tuple[str, ...] = ("default", "web")
    broken: str = ""
    _numbers: Any = field(default_factory=lambda: count(10))

    def new_port(self) -> str:
        """Have one more port that no server has."""
        port_id = str(uuid.uuid4())
        asked = PortRequest(network_id=self.network_id)
        self.ports[port_id] = Plugged(asked, None, f"10.0.0.{next(self._numbers)}", {})
        return port_id

    async def check(
        self,
        _project_id: str,
        asked: Sequence[PortRequest] | None,
        groups: Sequence[str],
        *,
        is_admin: bool = False,
    ) -> Sequence[PortRequest]:
        await trio.lowlevel.checkpoint()
        for name in groups:
            self._check_group(name)
        if asked is None:
            return (PortRequest(network_id=self.network_id),)
        for one in asked:
            if one.network_id not in ("", self.network_id):
                raise InvalidError(f"Network {one.network_id} could not be found.")
            if one.port_id and one.port_id not in self.ports:
                raise InvalidError(f"Port id {one.port_id} could not be found.")
        return asked

    async def plug(
        self, port_id: str, owner: Owner, asked: PortRequest, groups: Sequence[str]
    ) -> None:
        await trio.lowlevel.checkpoint()
        if self.broken:
            raise ConflictError(self.broken)
        if port_id in self.ports:
            self.ports[port_id].owner = owner
            return
        assert not asked.port_id
        ip = asked.address or f"10.0.0.{next(self._numbers)}"
        joined = {name: name for name in groups or ("default",)}
        self.ports[port_id] = Plugged(asked, owner, ip, joined)

    async def unplug(self, port_id: str, *, is_ours: bool) -> None:
        await trio.lowlevel.checkpoint()
        if is_ours:
            self.ports.pop(port_id, None)
        elif port_id in self.ports:
            self.ports[port_id].owner = None

    async def show(
        self, port_ids: Collection[str], *, with_subnets: bool = False
    ) -> Mapping[str, Port]:
        await trio.lowlevel.checkpoint()
        return {
            id_: Port(
                id=id_,
                network_id=self.network_id,
                network="private",
                mac="fa:16:3e:00:00:01",
                status="ACTIVE",
                addresses=(Address(ip=port.ip, subnet_id="s"),),
                groups=port.groups,
            )
            for id_, port in self.ports.items()
            if id_ in port_ids
        }

    async def used(self, _project_id: str) -> Mapping[str, int]:
        return {"floating_ips": 0, "security_groups": len(self.groups_known)}

    async def bind_also(self, interfaces: Interfaces, host: str) -> None:
        for port in self._of(interfaces):
            port.others.add(host)

    async def activate(self, interfaces: Interfaces, host: str) -> None:
        for port in self._of(interfaces):
            port.others = (port.others | {port.owner.host}) - {host, ""}
            port.owner = replace(port.owner, host=host)

    async def unbind(self, interfaces: Interfaces, host: str) -> None:
        for port in self._of(interfaces):
            port.others.discard(host)
            if port.owner.host == host:
                port.owner = replace(port.owner, host="")

    async def join(self, interfaces: Interfaces, group: str) -> None:
        await trio.lowlevel.checkpoint()
        self._check_group(group)
        for port in self._of(interfaces):
            port.groups[group] = group

    async def leave(self, interfaces: Interfaces, group: str) -> None:
        await trio.lowlevel.checkpoint()
        self._check_group(group)
        for port in self._of(interfaces):
            port.groups.pop(group, None)

    def _of(self, interfaces: Interfaces) -> list[Plugged]:
        return [self.ports[id_] for id_ in interfaces.port_ids if id_ in self.ports]

    def _check_group(self, name: str) -> None:
        if name not in self.groups_known:
            raise NotFoundError("security group", name)


class Networks:
    """The network of some wires, as `compute.clients.networks.Networks` asks for it."""

    def __init__(self, wires: Wires) -> None:
        self.check, self.plug, self.unplug = wires.check, wires.plug, wires.unplug
        self.ports, self.used = wires.show, wires.used
        self.bind_also, self.activate, self.unbind = wires.bind_also, wires.activate, wires.unbind
        self.join, self.leave = wires.join, wires.leave
