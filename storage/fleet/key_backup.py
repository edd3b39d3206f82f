"""An encrypted backup of what the devices cannot be read without: secrets, users and rings.

Format, version 1; integers are little-endian:

    header   magic "ATOLLKEY", version u16, log2 of scrypt's cost N u8, salt (16 bytes)
    body     the msgpack of `Keys`, sealed by `atoll.crypto.sealer` and bound to the header

The sealer's secret is derived from a passphrase with scrypt (RFC 7914; r = 8, p = 1).
"""

from __future__ import annotations

import json
import struct
from contextlib import suppress
from pathlib import Path
from typing import NamedTuple

import msgpack
from blake3 import blake3

from atoll.cluster import FILE_NAME as CLUSTER_FILE
from atoll.cluster import FILE_SIZE_BYTES_MAX as CLUSTER_BYTES_MAX
from atoll.cluster import Cluster, parse_cluster, read_cluster
from atoll.crypto.sealer import Sealer, UnsealError
from atoll.data_folder import DataFolder
from atoll.errors import OperatorError, RefusedError
from atoll.supervisor.node_list import read_nodes
from atoll.world import Disk, FileTooLargeError, Random, World, read_file
from storage.data_folder import StorageFolder
from storage.device.folder import DeviceFolder
from storage.placement.first_rings import is_complete
from storage.placement.node_file import FILE_NAME as NODE_FILE
from storage.placement.node_file import NodeIdentity, rpc_address, write_node
from storage.placement.rings import Rings, open_rings, read_rings, write_rings
from storage.placement.rings_file import FILE_NAME as RINGS_FILE
from storage.placement.rings_file import FILE_SIZE_BYTES_MAX, RingsFile

FORMAT_VERSION = 1
COST_LOG2 = 17
COST_LOG2_MAX = 20
"""Deriving the key takes 2**cost KiB of memory, so a file must not demand more."""
_MAGIC = b"ATOLLKEY"
_HEADER = struct.Struct("<8sHB16s")
_CONTEXT = "atoll key backup 1"


class Keys(NamedTuple):
    """The contents of `cluster.json`, `users.toml` (empty if there is none) and the rings file."""

    cluster: bytes
    users: bytes
    rings: bytes

    @property
    def fingerprint(self) -> bytes:
        """A hash that changes whenever a new backup is needed."""
        return blake3(msgpack.packb(self)).hexdigest().encode()


def encrypt(keys: Keys, passphrase: str, random: Random) -> bytes:
    """Return the bytes of a backup file."""
    header = _HEADER.pack(_MAGIC, FORMAT_VERSION, COST_LOG2, random.randbytes(16))
    return header + _sealer(header, passphrase, random).seal(msgpack.packb(keys), header)


def decrypt(data: bytes, passphrase: str, random: Random) -> Keys:
    """Return the contents of a backup file.

    Raises:
        OperatorError: it is not a backup or is damaged, or the passphrase is wrong.
    """
    header, body = data[: _HEADER.size], data[_HEADER.size :]
    if len(header) < _HEADER.size or not header.startswith(_MAGIC):
        raise OperatorError("the file was not written by atoll cluster backup-keys")
    _, version, cost_log2, _ = _HEADER.unpack(header)
    if version != FORMAT_VERSION:
        raise OperatorError(
            f"the backup has format version {version}, this program knows {FORMAT_VERSION}"
        )
    if 0 < cost_log2 <= COST_LOG2_MAX:
        with suppress(UnsealError):
            return Keys(*msgpack.unpackb(_sealer(header, passphrase, random).open(body, header)))
    raise OperatorError("the passphrase is wrong, or the backup is damaged")


def _sealer(header: bytes, passphrase: str, random: Random) -> Sealer:
    from cryptography.hazmat.primitives.kdf.scrypt import Scrypt  # `atoll status` does not need it

    _, _, cost_log2, salt = _HEADER.unpack(header)
    scrypt = Scrypt(salt=salt, length=32, n=1 << cost_log2, r=8, p=1)
    return Sealer(scrypt.derive(passphrase.encode(errors="surrogateescape")), _CONTEXT, random)


def read_keys(disk: Disk, data: Path) -> Keys:
    """Return the keys of a data folder, with the newest rings of any node in it.

    Raises:
        RefusedError: they are missing or damaged.
    """
    if read_cluster(disk, data) is None:
        raise RefusedError(f"{data}: there is no cluster")
    folders = [one.rings for one in _folders(data) if is_complete(disk, one.rings)]
    if not folders:
        raise RefusedError(f"{data}: there are no rings")
    rings = max((read_rings(disk, one).file for one in folders), key=lambda one: one.epoch)
    users = b""
    with suppress(FileNotFoundError):
        users = read_file(disk, StorageFolder(data).users, FILE_SIZE_BYTES_MAX)
    return Keys(read_file(disk, data / CLUSTER_FILE, CLUSTER_BYTES_MAX), users, rings.dump())


def back_up(world: World, data: Path, target: Path, passphrase: str) -> None:
    """Write a backup of a data folder's keys, and record that it exists.

    Raises:
        OperatorError: there are no keys, or the target is unsuitable.
    """
    if target.resolve().is_relative_to(data.resolve()):
        raise OperatorError(f"{target}: a backup inside the data folder would be lost with it")
    if target.name in world.disk.entries(target.parent):
        raise OperatorError(f"{target}: the file exists; choose a new name")
    keys = read_keys(world.disk, data)
    world.disk.replace(target, encrypt(keys, passphrase, world.random))
    world.disk.replace(StorageFolder(data).keys_backed_up, keys.fingerprint)


def backup_warning(disk: Disk, data: Path) -> str | None:
    """Return a warning unless the current keys of a data folder have been backed up."""
    remedy = "run: atoll cluster backup-keys FILE"
    try:
        recorded = read_file(disk, StorageFolder(data).keys_backed_up, CLUSTER_BYTES_MAX)
    except (FileNotFoundError, FileTooLargeError):
        return f"the keys have no backup, and the data is lost without them; {remedy}"
    if recorded != read_keys(disk, data).fingerprint:
        return f"secrets, users or rings have changed since the last backup; {remedy}"
    return None


def restore(world: World, data: Path, source: Path, passphrase: str) -> list[Path]:
    """Write those files of a backup that a stopped node lacks; return their paths.

    Existing files may be newer than the backup, so they stay. `cluster.json` is written last:
    without it the node does not start, so an interrupted restore has to be repeated.

    Raises:
        OperatorError: the backup cannot be read, or does not match the folder.
    """
    disk, folder = world.disk, StorageFolder(data)
    try:
        keys = decrypt(read_file(disk, source, FILE_SIZE_BYTES_MAX), passphrase, world.random)
    except FileNotFoundError as error:
        raise OperatorError(f"{source}: there is no such file") from error
    except FileTooLargeError as error:
        raise OperatorError(f"{source}: too large for a backup of keys") from error
    devices = _check_cluster(disk, data, parse_cluster(json.loads(keys.cluster)))
    has_rings = is_complete(disk, folder.rings)
    rings = (
        read_rings(disk, folder.rings)
        if has_rings
        else open_rings(RingsFile.load(keys.rings), str(source))
    )
    if not has_rings and (unknown := devices - rings.devices.keys()):
        raise OperatorError(f"the rings in the backup lack device {min(unknown)}; use a newer one")
    present, written = disk.entries(data), []
    if rings.file.nodes and {NODE_FILE, DataFolder(data).nodes.name}.isdisjoint(present):
        write_node(disk, data, _identity(world, rings, devices))
        written.append(data / NODE_FILE)
    if not has_rings:
        disk.make_folder(folder.rings)
        write_rings(disk, folder.rings, rings.file)
        written.append(folder.rings / RINGS_FILE)
    for path, content in ((folder.users, keys.users), (data / CLUSTER_FILE, keys.cluster)):
        if content and path.name not in present:
            disk.replace(path, content)
            written.append(path)
    disk.replace(folder.keys_backed_up, keys.fingerprint)
    return written


def _folders(data: Path) -> list[StorageFolder]:
    """Return the folders of the nodes below a data folder, and then the folder itself."""
    folder = DataFolder(data)
    nodes = [folder.node(index).root for index in range(len(read_nodes(folder.nodes)))]
    return [StorageFolder(root) for root in (*nodes, data)]


def _check_cluster(disk: Disk, data: Path, cluster: Cluster) -> set[int]:
    """Check that everything in a data folder belongs to a cluster; return the devices' numbers."""
    numbers: set[int] = set()
    for folder in _folders(data):
        owners = {folder.root: held.cluster_id} if (held := read_cluster(disk, folder.root)) else {}
        for name in disk.entries(folder.devices):
            if device := DeviceFolder(disk, folder.devices / name).read():
                owners[folder.devices / name] = device.cluster_id
                numbers.add(device.number)
        for path, cluster_id in owners.items():
            if cluster_id != cluster.cluster_id:
                raise OperatorError(
                    f"{path} belongs to cluster {cluster_id}, the backup to {cluster.cluster_id}"
                )
    if not numbers:
        raise OperatorError(f"{data}: there are no devices; mount them below devices/ first")
    return numbers


def _identity(world: World, rings: Rings, devices: set[int]) -> NodeIdentity:
    """Return the identity of the node that has these devices, whichever node made the backup."""
    addresses = {rpc_address(rings.devices[one]) for one in devices & rings.devices.keys()}
    if len(addresses) != 1 or not addresses <= rings.file.nodes.keys():
        raise OperatorError("the devices are not those of exactly one node of the cluster")
    (address,) = addresses
    return NodeIdentity(world.random.randbytes(16).hex(), rings.file.nodes[address], address)
