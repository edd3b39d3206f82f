"""Only the collector deletes what the store takes for garbage; see docs/design/deletion.md."""

import ast
from functools import cache

import pytest

from tests.project.source_tree import ROOT

COLLECTOR = "proxy/garbage.py"
# The other modules of storage/ that may make each call, with the reason.
CALLERS = {
    "WithdrawObject": {
        "proxy/registers/writes.py": "a writer's own failed write",
        "proxy/registers/read_repair.py": "a write that cannot reach a majority",
        "proxy/registers/forwarding.py": "a move's marker, which has no data",
    },
    "DropFragments": {"proxy/erasure/striping.py": "a writer's own failed write"},
    "DiscardPayload": {"proxy/payloads/copies.py": "a writer's own failed write"},
    "DeleteContainer": {"proxy/agreement/container_registers.py": "the engine's deletion"},
    "ForgetObject": {"proxy/objects/deletions.py": "a tombstone"},
    "WithdrawRow": {
        "proxy/registers/writes.py": "the rows of a writer's own failed write",
        "proxy/registers/rows.py": "the rows of a withdrawn record",
        "proxy/listings/accounts.py": "a report from a clock that was ahead",
    },
    "expire_object": {
        "reaper/due.py": "the time that its client set has come",
        "sites/versions.py": "the primary has deleted it",
    },
    "delete_account": {"swift/accounts.py": "a request", "services/account.py": "a request"},
    "parts.drop": {
        "proxy/multipart/part_reclaim.py": "the parts of an object that a client deleted",
        "proxy/multipart/multipart.py": "replaced parts, and those of an aborted upload",
        "importer/version_copy.py": "a copy's own parts, after it has failed",
        "sites/uploads.py": "copied parts that the primary no longer has",
    },
    "ForgetRow": {"proxy/listings/containers.py": "a deleted row"},
    "DropCollection": {"replicator/collection_return.py": "a listing on a device without a vote"},
    "PurgeRows": {"sharder/sharder.py": "the rows of a retired shard"},
    "TrashObject": {"model/trash.py": "to_trash"},
    "TrashFragments": {"model/trash.py": "to_trash"},
    "to_trash": {},
    "inferred": {},
    "delete_proven": {
        "proxy/erasure/repair.py": "the fragments of a replaced record",
        "proxy/trash/restorer.py": "a restored record returns to the trash of its former policy",
        "proxy/multipart/parts.py": "parts that a client deleted or replaced",
        "proxy/objects/tier_objects.py": "the tier object of a replaced or refused record",
    },
    "reclaimer.release": {
        "proxy/multipart/multipart.py": "the parts of an aborted upload",
        "reaper/due.py": "the parts of an object that a client deleted",
    },
    "tiers.reclaim": {"reaper/due.py": "the tier object of an object that a client deleted"},
    "discard_parts": {
        "importer/copier.py": "a copy's own parts, before it starts again",
        "importer/version_copy.py": "a copy's own parts, after it has failed",
    },
    "deletions.expire": {"proxy/store.py": "the engine itself"},
    "deletions.reclaim": {
        "reaper/due.py": "a tombstone",
        "sites/versions.py": "a tombstone whose version the primary has again",
    },
    "accounts.delete": {
        "proxy/store.py": "the engine itself",
        "swift/app.py": "a request",
        "sites/mirror.py": "the primary has deleted it",
    },
    "containers.delete": {"proxy/store.py": "the engine itself", "swift/app.py": "a request"},
}
ENGINE_DELETIONS = {
    "delete_object",
    "delete_objects",
    "delete_version",
    "delete_container",
    "delete_if_unchanged",
    "delete_prefix",
    "deletions.delete",
}
ENGINE_CALLERS = {
    "proxy/store.py": "the engine itself",
    "proxy/objects/mass_deletion.py": "the engine itself",
    "proxy/system_containers.py": "wrappers, which count as deletions too",
    "proxy/multipart/uploads.py": "an abort deletes its upload",
    "sites/versions.py": "the primary has deleted it",
    "sites/mirror.py": "the primary has deleted it",
    "sites/stored_keys.py": "the primary has deleted it",
    "fleet/move_orders.py": "a finished order",
    "auth/access_keys.py": "a request",
    "importer/catalog.py": "its own record of an import",
    "importer/deletions.py": "its own notes",
    "importer/unlisted.py": "its own notes",
    "importer/fall_through.py": "a request",
    "importer/names.py": "the operator's --delete",
    "s3/buckets.py": "a request, and the empty container of a refused CreateBucket",
    "s3/configuration.py": "a document that was replaced or deleted",
    "s3/iam/store.py": "a request",
    "s3/lifecycle/worker.py": "a user's rule",
    "s3/names.py": "the claim on a bucket's name",
    "s3/objects/delete.py": "a request",
    "s3/objects/multi_delete.py": "a request",
    "s3/replication/deferred.py": "its own notes",
    "services/account.py": "a service's request",
    "swift/absence.py": "a request",
    "swift/bulk/delete.py": "a request",
    "swift/containers.py": "a request",
    "swift/slo_delete.py": "a request",
    "swift/sync/notes.py": "its own notes",
    "swift/versions/versions.py": "a request",
    "swift/writes.py": "a request",
    "volume/hosting/objects.py": "the objects of volumes, whose proofs the design page lists",
}


def name_of(node):
    if isinstance(node, ast.Call):
        return name_of(node.func).lower()
    return getattr(node, "id", None) or getattr(node, "attr", "")


def calls_in(text):
    """Return what a module calls or binds with `partial`, and the methods that it mentions."""
    names = set()
    for node in ast.walk(ast.parse(text)):
        if isinstance(node, ast.Call):
            names.add(name_of(node.args[0] if name_of(node.func) == "partial" else node.func))
        elif isinstance(node, ast.Attribute):
            names |= {node.attr, f"{name_of(node.value).lstrip('_')}.{node.attr}"}
        elif isinstance(node, ast.alias) and node.asname:
            names.add(node.name)
    return names


@cache
def calls_by_module():
    words = [call.rpartition(".")[2] for call in (*CALLERS, *ENGINE_DELETIONS)]
    texts = {
        path.relative_to(ROOT / "storage").as_posix(): path.read_text()
        for path in (ROOT / "storage").rglob("*.py")
    }
    return {
        name: calls_in(text)
        for name, text in texts.items()
        if not name.startswith(("simulation/", COLLECTOR)) and any(word in text for word in words)
    }


@pytest.mark.smoke
@pytest.mark.parametrize("call", CALLERS)
def test_a_destructive_call_has_no_other_callers(call):
    callers = {name for name, calls in calls_by_module().items() if call in calls}
    assert callers == set(CALLERS[call]), "pass a candidate and a proof to Collector.collect"


@pytest.mark.smoke
def test_background_work_does_not_delete_through_the_engine():
    callers = {name for name, calls in calls_by_module().items() if calls & ENGINE_DELETIONS}
    assert callers == set(ENGINE_CALLERS), "pass a candidate and a proof to Collector.collect"


@pytest.mark.parametrize(
    ("text", "call"),
    [
        ("partial(DropFragments, 0)", "DropFragments"),
        ("mutation.DropFragments(0)", "DropFragments"),
        ("from storage.model.mutation import DropFragments as Drop", "DropFragments"),
        ("PartReclaimer(engine).release()", "partreclaimer.release"),
        ("gather(self._store.delete_object, names)", "delete_object"),
    ],
)
def test_indirect_calls_are_noticed(text, call):
    assert call in calls_in(text)
