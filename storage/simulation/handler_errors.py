"""Fails a run if a handler logs an error that no fault explains.

The S3 and Swift handlers answer such an error with status 500, and the nodes' server with a remote
fault. Their clients cannot tell that from an outage, so only the log shows it.
"""

from __future__ import annotations

from atoll.features import FeatureUnavailableError
from atoll.log import Logger
from storage.duties.failures import EXPECTED
from storage.s3.errors import S3Error
from storage.simulation.patches import Patch, Real
from storage.simulation.process import Process
from storage.simulation.scheduler import owner
from storage.simulation.seeded import current_scheduler

_EVENTS = ("request failed", "a call failed", "cannot renew a grant")
"""What the handlers log when they have caught any exception."""
_EXPLAINED = (*EXPECTED, S3Error, FeatureUnavailableError)


def _log_error(
    real: Real, logger: Logger, event: str, error: BaseException | None = None, **facts: object
) -> None:
    real(logger, event, error, **facts)
    process = owner.get()
    if isinstance(process, Process) and process.is_dead:
        return  # a real process would not have run this far
    if event in _EVENTS and isinstance(error, Exception):
        unexplained = ExceptionGroup(event, [error]).split(_EXPLAINED)[1]
        if unexplained is not None:
            current_scheduler().fail(unexplained)


STRICT_HANDLERS = Patch(Logger, "error", _log_error)
