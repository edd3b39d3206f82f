"""What the store declares to the services on it. It loads the engine only when they need it."""

from __future__ import annotations

from atoll.catalog import CatalogEntry
from atoll.config import Config
from atoll.object_store import StoreDeclaration
from storage.auth.authenticator import ACCOUNT_PREFIX
from storage.services.opening import Accounts, open_store
from storage.swift.settings import SwiftSettings


def public_url(config: Config) -> str:
    """Return where clients reach the store from outside, as the Swift door tells it too."""
    return config[SwiftSettings].storage_url.rstrip("/")


async def node_name(store: Accounts) -> str:
    """Return this node's name in the cluster's roster; empty until it has registered."""
    from storage.node.roster import read_roster
    from storage.services.answers import answering

    node = (await store.running()).node
    with answering(), node.epochs.request():
        return (await read_roster(node.store)).names.get(node.identity.address, "")


STORE = StoreDeclaration(
    catalog=(CatalogEntry("object-store", "swift", f"/v1/{ACCOUNT_PREFIX}$(project_id)s"),),
    public_url=public_url,
    open=open_store,
    node_name=node_name,
)
