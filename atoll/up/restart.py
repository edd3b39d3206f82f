"""Restarts a running node with its current settings, and reports what that would change.

The supervisor stops all roles and executes its command line again. It keeps its process id, so this
works the same under systemd, in a container and in a terminal. Guests keep running.
"""

from __future__ import annotations

import json
import os
import sys
from collections.abc import Callable, Mapping
from typing import Final, NoReturn

from atoll.config import Config
from atoll.config.cluster_settings import is_node_only
from atoll.crypto.transit import Transit, TransitSettings
from atoll.errors import OperatorError
from atoll.supervisor.answer import Answer
from atoll.supervisor.supervise import Supervisor
from atoll.up.flags import LAYOUT, display_value
from atoll.up.request import StartRequest, check_start
from atoll.world import World

VARIABLE: Final = "ATOLL_RESTART"
"""Is set for a restarted supervisor: JSON of the addresses that port 0 had selected."""


class Restart:
    """Answers the supervisor's questions "settings" and "restart".

    In a folder with several nodes, each question names one of them.

    Args:
        read_request: reads all settings anew; raises OperatorError.
        environment: as `atoll up` found it.
    """

    def __init__(
        self,
        request: StartRequest,
        read_request: Callable[[], StartRequest],
        environment: Mapping[str, str],
        world: World,
    ) -> None:
        self._started = request.config
        self._restarted: dict[str, Config] = {}
        self._read_request = read_request
        self._environment = dict(environment)
        self._world = world
        self._supervisor: Supervisor | None = None

    @property
    def is_due(self) -> bool:
        """Whether the supervisor has stopped in order to restart."""
        return self._supervisor is not None and self._supervisor.is_restarting

    @property
    def has_happened(self) -> bool:
        """Whether this process is the result of a restart."""
        return VARIABLE in self._environment

    def with_kept_ports(self, config: Config) -> Config:
        """Return the settings with the addresses that port 0 had selected before the restart."""
        ports = {
            name: address
            for name, address in json.loads(self._environment.get(VARIABLE, "{}")).items()
            if address and (config.value(name) or config.value("server.listen")).endswith(":0")
        }
        return config.replace("the restart", ports)

    async def answer(self, supervisor: Supervisor, question: str, node: str) -> Answer:
        """Answer either question; raises OperatorError if the node could not start again."""
        request = self._read_request()
        if question == "settings":
            return self._report(request, self._restarted.get(node, self._started))
        check_start(request, self._world)
        transit = Transit(request.config[TransitSettings], self._world, request.folder.root)
        await transit.unwrap_all()
        if transit.problem:  # the restart would forget the only usable copy
            raise OperatorError(f"it could not unwrap its master key again: {transit.problem}")
        if node:
            self._restart_nested(supervisor, request.config, node)
        else:
            ports = {
                name: supervisor.config.value(name) for name in ("server.listen", "control.listen")
            }
            self._environment[VARIABLE], self._supervisor = json.dumps(ports), supervisor
            supervisor.stop_for_restart()
        return {}

    def execute(self) -> NoReturn:
        """Replace this process by a new supervisor."""
        sys.stdout.flush()
        os.execve(sys.executable, [sys.executable, *sys.orig_argv[1:]], self._environment)  # noqa: S606

    def _report(self, request: StartRequest, running: Config) -> Answer:
        config = request.config
        return {
            "own": {
                name: display_value(config, name)
                for name in config.explicit().keys() - request.defaults
            },
            "pending": {
                name: (display_value(running, name), display_value(config, name))
                for name in _changes(running, config)
            },
            "problems": request.problems,
        }

    def _restart_nested(self, supervisor: Supervisor, config: Config, node: str) -> None:
        changed = _changes(self._started, config)
        if own := [name for name in changed if is_node_only(name)]:
            raise OperatorError(f"with --nodes, {own[0]} needs atoll down, and atoll up")
        values = config.explicit()
        supervisor.restart_node(
            node,
            lambda old: old.without(changed).replace(
                "the restart", {name: values[name] for name in changed if name in values}
            ),
        )
        self._restarted[node] = config


def _changes(old: Config, new: Config) -> list[str]:
    names = {*old.explicit(), *new.explicit()} - LAYOUT
    return sorted(name for name in names if old.value(name) != new.value(name))
