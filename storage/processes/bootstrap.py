"""Prepares what a node's store needs: cluster, devices, rings and a first user."""

from __future__ import annotations

import re
import shlex
from collections.abc import Sequence
from dataclasses import replace
from pathlib import Path

from atoll.cluster import create_cluster, read_cluster, write_cluster
from atoll.config import (
    Config,
    DeviceSettings,
    PlacementSettings,
    ServerSettings,
    SupervisorSettings,
)
from atoll.control.addresses import origin_of, own_authority
from atoll.control.location import listening_address
from atoll.errors import RefusedError
from atoll.feature_record import activate_all, refuse_newer_record
from atoll.log import get_logger
from atoll.registry import VARIABLES, load
from atoll.roles import Bootstrap, RoleInstance, ScreenLine
from atoll.up.shell import install_first
from atoll.world import Disk, DiskFullError, World
from storage.auth.users_file import User, create_users_file, read_users_file, replace_first_key
from storage.data_folder import StorageFolder
from storage.device.folder import DEVICE_ENTRIES, DeviceFolder
from storage.device.index_home import choose_parent
from storage.device.mounts import locate_devices
from storage.formation.settings import FormationSettings
from storage.placement.device_classes import choose_classes
from storage.placement.first_rings import (
    FIRST_RING,
    RingPlace,
    check_classes,
    check_policies,
    devices_of_node,
    is_complete,
    make_rings,
    plan,
    weigh,
)
from storage.placement.node_file import NodeIdentity, read_node
from storage.placement.rings import Rings, read_rings
from storage.s3.provision_settings import ProvisionSettings
from storage.s3.settings import S3Settings

log = get_logger()


def prepare(config: Config, data: Path, world: World) -> Bootstrap:
    """Prepare the store below a data folder; safe to repeat.

    The cluster's file is written first and the rings last, so the next start completes whatever a
    crash interrupted. Once the rings exist, nothing is created any more. So a disk that is not
    mounted is reported as missing, and not replaced by an empty device, unless `formation.disks`
    lists it.

    Raises:
        RefusedError: the existing files contradict the configuration.
    """
    folder = StorageFolder(data)
    refuse_lost_cluster(world.disk, data)
    refuse_newer_record(world.disk, data)
    for path in (data, folder.rings, folder.devices):
        world.disk.make_folder(path)
    if not is_complete(world.disk, folder.rings):
        _make_store(config, folder, world)
    identity = read_node(world.disk, data)
    rings = read_rings(world.disk, folder.rings)
    if not identity.address:
        check_request(config, data, rings)
        check_policies(config, data, rings.policies)
    numbers = sorted(number for number, one in rings.devices.items() if identity.owns(one))
    screen = start_screen(config, folder, world, listen=config[ServerSettings].listen)
    cluster = read_cluster(world.disk, data)
    moved = locate_devices(world, folder, cluster.cluster_id, numbers) if cluster else []
    notes = (*moved, *redundancy_notes(rings))
    if config[FormationSettings].nodes:
        from storage.formation.notes import formation_notes  # slow to import

        notes += tuple(formation_notes(world.disk, config[FormationSettings], rings))
    instances = _instances(config, numbers, identity)
    volumes = _volume_instance(config, folder, world.disk, instances[: len(numbers)])
    return Bootstrap((*instances, volumes), screen, notes)


def refuse_lost_cluster(disk: Disk, data: Path) -> None:
    """Refuse a folder that has rings or devices, but no `cluster.json`.

    New secrets would not find or decrypt the data, and would hide that the real ones are missing.

    Raises:
        RefusedError: the file is lost.
    """
    if read_cluster(disk, data) is not None:
        return
    nodes = [data / name for name in disk.entries(data) if re.fullmatch(r"node-\d+", name)]
    for folder in map(StorageFolder, (data, *nodes)):
        names = [name for name in disk.entries(folder.devices) if re.fullmatch(r"d\d+", name)]
        is_used = any(set(disk.entries(folder.devices / name)) & DEVICE_ENTRIES for name in names)
        if is_used or is_complete(disk, folder.rings):
            raise RefusedError(
                f"{data}: there are {'devices' if is_used else 'rings'}, but no cluster; its file "
                "is lost; copy cluster.json from another node, or run: atoll cluster restore-keys"
            )


def _make_store(config: Config, folder: StorageFolder, world: World) -> None:
    """Create the cluster, devices and rings, or whichever of them are missing."""
    settings = config[DeviceSettings]
    devices = devices_of_node(config)
    new = plan(config, devices)
    classes = choose_classes(settings.classes, [folder.device(one) for one in range(devices)])
    check_classes(new.policies, classes)
    choose_parent(world.disk, settings.index_folders)
    cluster = read_cluster(world.disk, folder.root)
    if cluster is None:
        cluster = create_cluster(world)
        write_cluster(world.disk, folder.root, cluster)
        activate_all(world.disk, folder.root)
    for number in range(devices):
        device = DeviceFolder(world.disk, folder.device(number))
        if device.read() is None:
            parent = choose_parent(world.disk, settings.index_folders)
            device.format(
                world, cluster.cluster_id, number, settings.map_size_bytes, index_parent=parent
            )
    places = [RingPlace(number, device_class=one) for number, one in enumerate(classes)]
    folders = [folder.device(one.number) for one in places]
    make_rings(folder, world, weigh(world, places, folders), new)


def check_request(config: Config, data: Path, rings: Rings, *, nodes: int = 1) -> None:
    """Check that the store is as configured, unless devices were added or removed since.

    Raises:
        RefusedError: it differs.
    """
    if not rings.file.epoch and (conflicts := count_conflicts(config, data, rings, nodes)):
        raise RefusedError(conflicts[0])


def count_conflicts(config: Config, data: Path, rings: Rings, nodes: int) -> list[str]:
    """Return how the numbers of devices and replicas differ from the configured ones."""
    ring, conflicts = rings.by_name[FIRST_RING], []
    devices, replicas = config[DeviceSettings].count, config[PlacementSettings].replicas
    count = sum(device is not None for device in ring.devices)
    has = f"{data} {'has' if rings.file.epoch else 'was made with'}"
    if devices is not None and devices * nodes != count:
        remedy = "atoll device add" if devices * nodes > count else "atoll device drain DEVICE"
        conflicts.append(
            f"{has} {count} devices; --devices {devices} cannot change that, but `{remedy}` can"
        )
    is_plain = not config[PlacementSettings].policies
    if is_plain and replicas is not None and replicas != ring.replicas:
        more = "`atoll device add` for each missing device, and " * (replicas > count)
        remedy = (
            f"`atoll policy set {rings.policies[0].name} --copies {replicas:.0f}`"
            if replicas > ring.replicas
            else f"`atoll policy add copies{replicas:.0f}={replicas:g}`, then move buckets there "
            "with `atoll container move`"
        )
        conflicts.append(
            f"{has} {ring.replicas:g} replicas; --replicas {replicas:g} cannot change that. Run "
            f"{more}{remedy}"
        )
    return conflicts


def redundancy_notes(rings: Rings) -> tuple[str, ...]:
    """Return a note for the start screen if new objects are stored only once."""
    default = next(policy for policy in rings.policies.all if policy.is_default)
    if rings.target[default.ring_name].replicas > 1:
        return ()
    return ("Each object has only one copy: if its disk fails, it is lost.",)


def _instances(
    config: Config, numbers: list[int], identity: NodeIdentity
) -> tuple[RoleInstance, ...]:
    is_alone = not identity.address  # otherwise it can serve from the devices of other nodes
    disks = tuple(
        RoleInstance("disk", f"disk-{number}", number, is_sole=True, is_missed=is_alone)
        for number in numbers
    )
    after = tuple(disk.name for disk in disks)
    for_nodes = [listening_address(config, identity.address)] if identity.address else []
    listen = (config[ServerSettings].listen, *for_nodes)
    # The first worker creates the buckets, so that the others only find them.
    first = ("worker-0",) if config[ProvisionSettings].buckets else ()
    workers = tuple(
        RoleInstance("worker", f"worker-{index}", index, after + first * bool(index), listen)
        for index in range(config[ServerSettings].workers)
    )
    return (*disks, *workers, RoleInstance("keeper", "keeper", 0, after))


def _volume_instance(
    config: Config, folder: StorageFolder, disk: Disk, disks: Sequence[RoleInstance]
) -> RoleInstance:
    """Plan the process for volumes. Once it has been used, it has background work."""
    instance = RoleInstance("nbd", "nbd", 0, tuple(one.name for one in disks), is_missed=False)
    if not config[SupervisorSettings].save_memory:
        return instance
    is_unused = folder.volumes.name not in disk.entries(folder.root)
    return replace(instance, listen=(str(folder.volume_control),), starts_asleep=is_unused)


def start_screen(
    config: Config, folder: StorageFolder, world: World, *, listen: str
) -> tuple[ScreenLine, ...]:
    """Return the lines that tell a user how to begin; create the first user if there is none.

    Args:
        config: the settings.
        folder: holds users and credentials.
        world: randomness and disk.
        listen: "host:port" of the front doors.
    """
    is_first = folder.users.name not in world.disk.entries(folder.root)
    if is_first:
        create_users_file(folder.users, world)
    key = config[ProvisionSettings]
    is_changed = key.access_key and replace_first_key(
        folder.users, world, key.access_key, key.secret_key
    )
    if is_changed and not is_first:
        log.warning("replaced the first user's key", access_key=key.access_key)
    users = read_users_file(folder.users, world)
    user = next(iter(users.values()), None)
    endpoint, authority = origin_of(config, listen), own_authority(config, folder.root)
    lines = [ScreenLine("S3", endpoint, probe=f"{endpoint}/minio/health/live")]
    if authority is not None:
        path = authority.relative_to(folder.root)
        hint = "import it into browsers; credentials.env names it for clients"
        lines.append(ScreenLine("Trust", f"{{folder}}/{path}   # {hint}"))
    if user is None:
        return (*lines, ScreenLine("Keys", f"none in {{folder}}/{folder.users.name}"))
    variables = _variables(user, endpoint, config[S3Settings].region)
    if authority is not None:
        variables |= dict.fromkeys(("AWS_CA_BUNDLE", "OS_CACERT"), str(authority))
    for source in VARIABLES:
        variables |= load(source)(config, folder.root, world)
    text = "".join(f"export {name}={shlex.quote(value)}\n" for name, value in variables.items())
    write_if_changed(world, folder.credentials, text.encode())
    read = f". {{folder}}/{folder.credentials.name}"
    lines.append(ScreenLine("Keys", f"{read}   # for aws, openstack and swift"))
    if user.access_key:  # there may be none in a file that somebody else wrote
        # Debian 12's client is too old to read AWS_ENDPOINT_URL.
        create = f"aws --endpoint-url {shlex.quote(endpoint)} s3 mb s3://photos"
        lines.append(ScreenLine("Bucket", f"{install_first('aws', 'awscli')}{read} && {create}"))
    return tuple(lines)


def _variables(user: User, endpoint: str, region: str) -> dict[str, str]:
    """Return the environment variables that the clients of both front doors read."""
    variables = {
        "ST_AUTH": f"{endpoint}/auth/v1.0",
        "ST_AUTH_VERSION": "1",  # otherwise python-swiftclient uses the OS_ variables
        "ST_USER": user.name,
        "ST_KEY": user.key,
    }
    if user.access_key:
        variables |= {
            "AWS_ACCESS_KEY_ID": user.access_key,
            "AWS_SECRET_ACCESS_KEY": user.secret_key,
            "AWS_ENDPOINT_URL": endpoint,
            # Clients put the account's id before the host, which must therefore be a name.
            "AWS_ENDPOINT_URL_S3_CONTROL": endpoint.replace("//127.0.0.1:", "//localhost:"),
            "AWS_REGION": region,
            "AWS_DEFAULT_REGION": region,
        }
    return variables


def write_if_changed(world: World, path: Path, data: bytes) -> None:
    """Write a file unless it has these bytes already; if the disk is full, keep the old file.

    A start must not need free space. Otherwise nobody could start the store to delete anything.
    """
    try:
        file = world.disk.open(path)
    except FileNotFoundError:
        world.disk.replace(path, data)
        return
    try:
        held = bytearray(file.size())
        file.read_into(held, 0)
    finally:
        file.close()
    if held == data:
        return
    try:
        world.disk.replace(path, data)
    except DiskFullError as error:
        log.warning("disk is full; keeping the previous file", path=str(path), reason=str(error))
