"""``atoll up`` and ``atoll dashboard``."""

from __future__ import annotations

import os
import sys
from collections.abc import Mapping
from pathlib import Path
from typing import TYPE_CHECKING, Any

import click

from atoll.commands import data_option
from atoll.errors import OperatorError

if TYPE_CHECKING:  # imported when the command runs, so that `atoll --help` is fast
    from atoll.data_folder import DataFolder
    from atoll.up.flags import Settings
    from atoll.up.request import StartRequest


@click.command()
@data_option
@click.option("--listen", metavar="HOST:PORT", help="Address of S3 and Swift.")
@click.option(
    "--name", metavar="HOST", help="Name by which clients reach the cloud, such as cloud.example."
)
@click.option("--tls", is_flag=True, help="Serve HTTPS; creates a certificate if none is set.")
@click.option(
    "--lan",
    metavar="INTERFACE:CIDR",
    help="Put floating IPs on the LAN, in an unused range: eth0:192.168.1.192/28.",
)
@click.option("--nodes", type=int, metavar="N", help="Nodes on this machine, for development.")
@click.option("--devices", type=int, metavar="N", help="Number of devices in the data folder.")
@click.option(
    "--device-class",
    multiple=True,
    metavar="ssd|hdd",
    help="Class of a new folder's devices; once for all, or once for each. Detected by default.",
)
@click.option("--replicas", type=float, metavar="N", help="Copies of each object.")
@click.option(
    "--policy",
    multiple=True,
    metavar="[NAME=]SHAPE",
    help='Storage policy of a new folder: "3" copies, or "ec:4+2"; may be repeated.',
)
@click.option(
    "--services",
    metavar="NAME,…",
    help='Services to run; "storage" runs only the store, "dashboard" adds its console.',
)
@click.option("--workers", type=int, metavar="N", help="Worker processes; 0 is one per core.")
@click.option(
    "--config",
    "config_file",
    type=click.Path(dir_okay=False, path_type=Path),
    help="Configuration file; by default DIR/atoll.toml, if it exists.",
)
@click.option(
    "--set",
    "assignments",
    multiple=True,
    metavar="SECTION.SETTING=VALUE",
    help="Change any setting of docs/reference/config.md.",
)
@click.option("--save", is_flag=True, help="Write these flags into the configuration file.")
@click.option("--detach", "detached", is_flag=True, help="Return when the cloud is up.")
@click.option("--registry", default="atoll.registry", hidden=True)
def up(
    data: Path,
    config_file: Path | None,
    assignments: tuple[str, ...],
    save: bool,
    detached: bool,
    registry: str,
    **options: Any,
) -> None:
    """Start a cloud and supervise it. A new data folder is created first.

    With --detach on a running cloud, it prints the start screen again, and refuses flags that
    differ from the cloud's. Exits with 1 if the cloud does not come up, or an address does not
    answer.

    ATOLL_ACCESS_KEY and ATOLL_SECRET_KEY set the first user's key, and ATOLL_BUCKETS names buckets
    to create. With the suffix _FILE, each names a file that holds the value.
    """
    from functools import partial

    from atoll.data_folder import DataFolder, refuse_minio_data
    from atoll.registry import FORM_CLUSTER, load
    from atoll.supervisor.lock import holder
    from atoll.up.environment import WEBHOOKS, settings_in
    from atoll.up.flags import parse_assignment
    from atoll.up.request import check_start
    from atoll.up.restart import VARIABLE, Restart
    from atoll.up.start import start
    from atoll.world import real_world

    folder, world, environment = DataFolder(data.absolute()), real_world(), dict(os.environ)
    refuse_minio_data(folder.root)
    variables = settings_in(os.environ)
    for name in ("ATOLL_SECRET_KEY", "ATOLL_CLUSTER_SECRET", WEBHOOKS, VARIABLE):
        os.environ.pop(name, None)  # other programs would inherit them
    by_flag = {"--set": dict(map(parse_assignment, assignments)), **_settings_by_flag(options)}
    saves = save and VARIABLE not in environment
    read = partial(_read_request, folder, config_file, variables, by_flag, registry, saves=saves)
    request = read()
    if request.config.explicit().get("formation.nodes") and holder(folder.lock) is None:
        check_start(request, world)
        load(FORM_CLUSTER)(request.config, folder.root, world)
        request = read()  # with the cluster's settings
    restart = Restart(request, read, environment, world)
    sys.exit(start(request, world, detached=detached, restart=restart))


def _read_request(
    folder: DataFolder,
    config_file: Path | None,
    variables: Settings,
    by_flag: Mapping[str, Settings],
    registry: str,
    *,
    saves: bool,
) -> StartRequest:
    """Combine the settings of the cluster, the file, the environment and the flags."""
    from atoll.config import load_config
    from atoll.config.cluster_settings import inherit
    from atoll.registry import NODE_DEFAULTS, load, load_registry
    from atoll.supervisor.nodes import resolve_nodes
    from atoll.up.flags import with_absolute_paths
    from atoll.up.request import StartRequest, default_name
    from atoll.world import real_world

    own = load_config(
        config_file or (folder.config_file if folder.config_file.exists() else None),
        sections=load_registry(registry).CONFIG_SECTIONS,
        flags={"the environment": variables, **by_flag},
    )
    flags = {name: value for settings in by_flag.values() for name, value in settings.items()}
    disk, explicit = real_world().disk, own.explicit()
    config, inherited, problems = inherit(own, disk, folder.root)
    stored = load(NODE_DEFAULTS)(disk, folder.root)
    defaults = {name: value for name, value in stored.items() if name not in explicit}
    defaults |= default_name(config.replace("the node", defaults))
    return StartRequest(
        folder=folder,
        config=resolve_nodes(config.replace("the node", defaults), folder),
        defaults=inherited.union(defaults),
        problems=problems,
        flags=with_absolute_paths(flags, config),
        variables=tuple(variables),
        config_file=config_file,
        saves=saves,
        registry=registry,
    )


def _settings_by_flag(options: dict[str, Any]) -> dict[str, dict[str, object]]:
    """Return the setting and value of each flag that was given."""
    from atoll.up.flags import FLAGS

    by_flag: dict[str, dict[str, object]] = {}
    for setting, flag in FLAGS.items():
        value = options[flag.removeprefix("--").replace("-", "_")]
        if value is None or value is False or value == ():
            continue
        if flag == "--services":
            value = value and value.split(",")
        by_flag[flag] = {setting: list(value) if isinstance(value, tuple) else value}
    return by_flag


@click.command()
@data_option
def dashboard(data: Path) -> None:
    """Print a link that signs in to the dashboard as admin. It works once, within 10 minutes."""
    from functools import partial

    from atoll.data_folder import DataFolder
    from atoll.registry import REGISTRY_MODULE
    from atoll.supervisor.answer import ask_running
    from atoll.up.screen import dashboard_of, fetch_screen, sign_in_link
    from atoll.world import real_world

    folder, world = DataFolder(data.absolute()), real_world()
    screen = ask_running(folder, partial(fetch_screen, world, folder, REGISTRY_MODULE))
    line = dashboard_of(screen)
    if line is None:
        raise OperatorError(f"the cloud in {folder.root} runs without a dashboard; see --services")
    click.echo(sign_in_link(world, folder, line))
