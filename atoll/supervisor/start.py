"""Starts a cloud: the steps of `atoll up`, in order."""

from __future__ import annotations

import resource
from collections.abc import Callable, Iterable
from contextlib import ExitStack, nullcontext, suppress
from dataclasses import replace
from functools import partial
from pathlib import Path

import trio

from atoll import metrics
from atoll.cluster import FILE_NAME as CLUSTER_FILE
from atoll.config import Config, LogSettings, MetricsSettings, ProcessSettings, ServerSettings
from atoll.control.location import settle
from atoll.control.settings import ControlSettings
from atoll.crypto.node_tls import with_node_certificate
from atoll.data_folder import DataFolder
from atoll.errors import OperatorError
from atoll.log import use_files
from atoll.metrics.location import metrics_folder
from atoll.privileges.handover import Handover, hand_over
from atoll.registry import load, load_registry
from atoll.roles import Bootstrap, Prepare, ReadAgain
from atoll.supervisor.forks import ForkedServer, forking
from atoll.supervisor.lock import HeldError, Lock, clear_leftovers
from atoll.supervisor.node_list import read_nodes
from atoll.supervisor.sockets import Address, ListeningAddress, UnixAddress
from atoll.supervisor.supervise import Launcher, Supervisor
from atoll.ticking import share_ticks
from atoll.world import World
from atoll.world.cgroups import default_workers
from atoll.world.real import disk_error

_CONTROL_FLAG = "--set control.listen="
_FRONTS = ("control", "forwarder")


class AlreadyRunningError(OperatorError):
    """Another supervisor holds the data folder."""

    def __init__(self, data: Path, pid: int) -> None:
        self.pid = pid
        super().__init__(
            f"a cloud already runs on {data} (process {pid}); `atoll down --data {data}` stops it"
        )


def prepare_process(world: World) -> None:
    """Prepare this process for running a supervisor."""
    _raise_descriptor_limit()
    share_ticks(world.random)


async def supervise(
    config: Config,
    folder: DataFolder,
    world: World,
    *,
    registry: str,
    announce: Callable[[], None],
    stopping: trio.Event | None = None,
    reloads: list[ReadAgain] | None = None,
    forks: Path | None = None,
    launcher: Launcher | None = None,
    fork_server: ForkedServer | None = None,
) -> None:
    """Start a cloud and return when it has stopped.

    Args:
        folder: the data folder, absolute; created if it is missing.
        registry: the module that names roles and bootstraps.
        announce: called when the cloud serves.
        stopping: if given, setting it stops the cloud; otherwise signals do.
        reloads: if given, receives a function that makes all processes read files again.
        forks: socket of the process that forks roles, if there is one.
        fork_server: becomes that process otherwise, instead of a new program.

    Raises:
        AlreadyRunningError: a cloud already runs on this folder.
        OperatorError: something that the operator requested is not possible.
        StartError: the cloud did not come up in time.
    """
    settings = config[ServerSettings]
    if not folder.root.exists() and settings.nodes is None:
        # No process of ours can hold the port yet, so check that it is free before creating
        # anything.
        ListeningAddress(settings.listen, settings.backlog, "--listen ").close()
    lock = take_lock(folder, world)
    with ExitStack() as stack:
        stack.callback(lock.release)
        use_files(config[LogSettings], folder)
        await clear_leftovers(folder.role_locks, world.clock, settings.stop_deadline_s)
        addresses: dict[str, Address] = {}
        if settings.nodes is None:
            config = _resolved(config, addresses)
        else:
            _reserve_for_nodes(addresses, [node.rpc for node in read_nodes(folder.nodes)], config)
        config = _resolve_control(config, settings, addresses)
        if settings.tls and settings.tls_certificate is None:
            from atoll.up.certificate import with_own_certificate  # cryptography is slow to import

            config = with_own_certificate(config, folder, world)
        if settings.nodes is None:  # otherwise each node has its own
            config = with_node_certificate(config, folder.root, world)
        is_new = not (folder.root / CLUSTER_FILE).exists()
        handover = stack.enter_context(hand_over(config, folder, is_new=is_new))
        large_pages = config[ProcessSettings].large_pages
        forked = (
            forking(folder.forks, registry, world.disk, large_pages=large_pages, server=fork_server)
            if forks is None or settings.nodes is not None  # nodes look for it in this folder
            else nullcontext(forks)
        )
        async with forked as where:
            plan = partial(
                world.threads.run, _plan, config, folder, world, registry, addresses, handover
            )
            metrics.clear(metrics_folder(config, folder.root))
            supervisor = Supervisor(
                config,
                folder,
                world,
                bootstrap=await plan(),
                plan=plan,
                addresses=addresses,
                registry=registry,
                announce=announce,
                forks=where,
                handover=handover,
                launcher=launcher,
            )
            if reloads is not None:
                reloads.append(partial(_reload, supervisor))
            await supervisor.run(stopping)
        if config[MetricsSettings].folder:  # its files may take memory
            metrics.clear(metrics_folder(config, folder.root))
        for address in addresses.values():
            address.close()


async def _reload(supervisor: Supervisor) -> None:
    if failures := await supervisor.reload():
        raise OperatorError("; ".join(failures))


def _raise_descriptor_limit() -> None:
    """Raise this process's limit of open files to what the system allows.

    Child processes inherit it.
    """
    _, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (hard, hard))


def _resolved(config: Config, addresses: dict[str, Address]) -> Config:
    """Reserve the store's address; return the values that only this machine could determine."""
    server = config[ServerSettings]
    address = ListeningAddress(server.listen, server.backlog, "--listen ")
    addresses[address.address] = address
    workers = server.workers or default_workers()
    return config.replace(
        "this machine", {"server.listen": address.address, "server.workers": workers}
    )


def _resolve_control(
    config: Config, asked: ServerSettings, addresses: dict[str, Address]
) -> Config:
    """Return the configuration with the real port of the services, if a free one was requested."""
    control = config[ControlSettings]
    wanted = control.listen
    if not wanted and asked.listen.endswith(":0"):
        wanted = asked.listen
    if not wanted or control.services == ():
        return config
    address = ListeningAddress(wanted, asked.backlog, _CONTROL_FLAG)
    addresses[address.address] = address
    return config.replace("this machine", {"control.listen": address.address})


def take_lock(folder: DataFolder, world: World) -> Lock:
    """Take the lock of a data folder, which is created if needed; raises AlreadyRunningError."""
    for path in (folder.run, folder.role_locks):
        world.disk.make_folder(path)
    try:
        return Lock(folder.lock)
    except HeldError as error:
        raise AlreadyRunningError(folder.root, error.pid) from error
    except OSError as error:
        raise disk_error("lock", folder.lock, error) from error


def _plan(
    config: Config,
    folder: DataFolder,
    world: World,
    registry: str,
    addresses: dict[str, Address],
    handover: Handover,
) -> Bootstrap:
    """Prepare the data folder and the addresses. This formats new devices, so it needs a thread."""
    settled = settle(config, world.disk, folder.root)
    bootstrap = _prepare(settled, folder, world, registry)
    if config[ServerSettings].nodes is not None:
        for node in read_nodes(folder.nodes):
            _reserve_for_nodes(addresses, (node.listen, node.rpc), config)
    problems = (*bootstrap.problems, *_reserve(addresses, bootstrap, settled))
    handover.transfer()
    return replace(bootstrap, problems=(*problems, *handover.problems))


def _prepare(config: Config, folder: DataFolder, world: World, registry: str) -> Bootstrap:
    """Let every layer create or find its data; return all processes to run."""
    parts: list[Bootstrap] = []
    for path in load_registry(registry).BOOTSTRAP:
        prepare: Prepare = load(path)
        parts.append(prepare(config, folder.root, world))
    return Bootstrap(
        instances=tuple(one for part in parts for one in part.instances),
        screen=tuple(line for part in parts for line in part.screen),
        problems=tuple(problem for part in parts for problem in part.problems),
    )


def _reserve_for_nodes(addresses: dict[str, Address], names: Iterable[str], config: Config) -> None:
    """Reserve addresses that nodes will listen on, so that no request for a free port gets one."""
    for name in set(names) - set(addresses):
        # A node reports its own address as in use, and the bootstrap refuses a malformed one.
        with suppress(OperatorError, ValueError):
            addresses[name] = ListeningAddress(name, config[ServerSettings].backlog)


def _reserve(addresses: dict[str, Address], bootstrap: Bootstrap, config: Config) -> list[str]:
    """Reserve the addresses that instances use, unless they already are; return the problems.

    Nodes without services may share a machine, so a forwarder's address need not be free.
    """
    flags = {
        config.value(name): f"--set {name}=" for name in ("control.admin_listen", "bus.listen")
    }
    backlog, problems = config[ServerSettings].backlog, []
    for instance in bootstrap.instances:
        for index, name in enumerate(instance.listen):
            if "/" in name:
                addresses[name] = UnixAddress(name)
            if name in addresses:
                continue
            flag = flags.get(name, "--set bus.listen=" if index else _CONTROL_FLAG)
            try:
                addresses[name] = ListeningAddress(name, backlog, flag * (instance.role in _FRONTS))
            except OperatorError as error:
                if instance.role != "forwarder":
                    raise
                addresses[name] = ListeningAddress("127.0.0.1:0", backlog)
                problems.append(f"This node forwards no clients to the services: {error}")
    return problems
