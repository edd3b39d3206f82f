"""Sagas: changes of several steps that happen completely or not at all, whatever crashes meanwhile.

    DELETE_PROJECT = Saga("delete_project", (
        Step("disable", disable_project, undo=enable_project),
        Step("reap", delete_containers),  # cannot be undone from here on
        Step("forget", delete_rows),
    ))

    context.sagas.know(DELETE_PROJECT, identity)
    await context.sagas.run("delete_project", {"project_id": id_})

A step that raises a `Failure` must have changed nothing. Only after an `UnavailableError` is it
unknown whether the step changed something. Each step is `async (state, facts) -> facts | None`.
After a crash a step may run again. So may its undo, even if the step has done nothing yet. So ids
are drawn before the saga begins, and are part of the facts. `tests/atoll/saga/saga_trial.py`
tests every saga.

Sagas run on `LeaseQueue`, which resumes any kind of stored work after a crash. A service whose work
must commit with its own rows, or takes longer than a minute, keeps it in a table of its own and
builds on `LeaseQueue`, `Leases` and `run_step`; see `compute.service.sagas.base`.
"""

from atoll.saga.declaration import Facts, Progress, Saga, Step
from atoll.saga.leases import Leases, LeaseTimers
from atoll.saga.queue import LeaseQueue
from atoll.saga.running import OngoingError, Sagas, run_step

__all__ = [
    "Facts",
    "LeaseQueue",
    "LeaseTimers",
    "Leases",
    "OngoingError",
    "Progress",
    "Saga",
    "Sagas",
    "Step",
    "run_step",
]
