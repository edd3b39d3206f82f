"""OAuth 1 consumers: programs that may ask users to delegate rights to them."""

from __future__ import annotations

from atoll.json_types import Json
from atoll.listing import Page
from identity.api.answers import Plain
from identity.api.bodies import ConsumerChanges
from identity.service.records import AnyRecord
from identity.service.tables import CONSUMERS
from identity.service.transaction import Transaction
from storage.auth.keys import new_secret_key

SECRET_RANDOM_BYTES = 30


def _find(tx: Transaction, page: Page) -> list[Json]:
    return [_without_secret(one) for one in CONSUMERS.list(tx, page)]


def _get(tx: Transaction, consumer_id: str) -> Json:
    return _without_secret(CONSUMERS.get(tx, consumer_id))


def _create(tx: Transaction, ref: Json) -> Json:
    """Create a consumer. Its secret is shown only in this response."""
    secret = new_secret_key(tx.random.randbytes(SECRET_RANDOM_BYTES))
    new_id = tx.new_id()
    sealed = tx.sealer.seal(secret.encode(), new_id.encode())
    created = CONSUMERS.create(
        tx, {"description": None, **ref, "id": new_id, "sealed_secret": sealed}
    )
    return {**_without_secret(created), "secret": secret}


def _update(tx: Transaction, consumer_id: str, changes: Json) -> Json:
    return _without_secret(CONSUMERS.update(tx, consumer_id, _without_secret(changes)))


def _without_secret(consumer: AnyRecord) -> Json:
    return {name: value for name, value in consumer.items() if name != "sealed_secret"}


ROUTES = tuple(
    Plain(
        service="identity",
        name="consumer",
        plural="consumers",
        path="/v3/OS-OAUTH1/consumers",
        find=_find,
        get=_get,
        new=ConsumerChanges,
        create=_create,
        changes=ConsumerChanges,
        change=_update,
        delete=CONSUMERS.delete,
    ).routes()
)
