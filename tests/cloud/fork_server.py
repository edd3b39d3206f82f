"""The process behind tests/cloud/shared_forks.py: the product's fork server, for commands too."""

import ctypes
import os
import signal
import sys
import traceback

from atoll.registry import COMMANDS, load
from atoll.supervisor import forks

PRELOADED = (
    "atoll.cli:main",
    "atoll.up.start:start",
    "identity.declaration:SERVICE",
    "identity.roster.follower:__name__",
    # numpy, which the other two import, changes how a process builds rings.
    *(command[0] for name, command in COMMANDS.items() if name not in ("ring", "simulate")),
)
_PR_SET_PDEATHSIG = 1


class _RolesAndCommands(forks._Forks):
    def _become(self, request, descriptors):
        if isinstance(request, list):
            super()._become(request, descriptors)
        exit_code = 1
        try:
            signal.set_wakeup_fd(-1)
            for own in (self._selector, self._woken, self._waker):
                own.close()
            exit_code = _run(descriptors, **request)
        finally:
            os._exit(exit_code)


def _run(streams, command, environment, folder):
    """Do what `python -c PROGRAM ARGUMENTS...` would do; return its exit code."""
    os.setsid()
    ctypes.CDLL(None).prctl(_PR_SET_PDEATHSIG, signal.SIGKILL)
    for number in (signal.SIGCHLD, signal.SIGHUP):
        signal.signal(number, signal.SIG_DFL)
    for target, descriptor in enumerate(streams):
        os.dup2(descriptor, target)
        os.close(descriptor)
    os.chdir(folder)
    os.environ.clear()
    os.environ.update(environment)
    _, option, program, *arguments = sys.orig_argv = command
    sys.argv = [option, *arguments]
    try:
        exec(program, {})  # noqa: S102
    except SystemExit as exited:
        return exited.code or 0
    except BaseException:
        traceback.print_exc()
        raise
    finally:
        sys.stdout.flush()
        sys.stderr.flush()
    return 0


if __name__ == "__main__":
    for path in PRELOADED:
        load(path)
    forks._Forks = _RolesAndCommands
    forks.main("atoll.registry", int(sys.argv[1]), "large-pages")
