"""The objects that the handlers of operations work with."""

from __future__ import annotations

from dataclasses import dataclass, field

import trio

from atoll.world import World
from storage.auth.keys import Keys, Sessions
from storage.placement.epochs import Epochs
from storage.proxy.engine import Engine
from storage.proxy.multipart.multipart import Multipart
from storage.s3.access.authorization import Authorizer
from storage.s3.access.gate import ReadOnlyAccounts
from storage.s3.configuration import Configurations
from storage.s3.encryption.keyring import Keyring
from storage.s3.names import BucketNames
from storage.s3.settings import S3Settings


@dataclass(frozen=True, slots=True)
class Services:
    """The objects that the handlers of operations work with.

    Attributes:
        engine: the store's engine.
        multipart: handles multipart uploads on the same engine.
        keys: finds the keys of users.
        sessions: finds the keys of sessions, whose requests carry tokens.
        settings: the settings of the S3 API.
        world: provides clock and random numbers.
        names: finds buckets.
        configurations: the buckets' configuration documents.
        authorizer: checks permissions; used by handlers that need more than their operation's
            action.
        keyring: the master keys of encrypted objects.
        accepts_any_class: whether buckets and lifecycle rules may name an unmapped storage class.
        stopping: set when the process stops, so that endless responses end.
        superseded: set when a reload has replaced the keys, with the same effect.
        epochs: where a request registers the work that it does after its response has begun.
        read_only: the read-only accounts, for writes that do not pass the authorizer.
    """

    engine: Engine
    multipart: Multipart
    keys: Keys
    sessions: Sessions
    settings: S3Settings
    world: World
    names: BucketNames
    configurations: Configurations
    authorizer: Authorizer
    keyring: Keyring
    accepts_any_class: bool = False
    stopping: trio.Event = field(default_factory=trio.Event)
    superseded: trio.Event = field(default_factory=trio.Event)
    epochs: Epochs = field(default_factory=Epochs)
    read_only: ReadOnlyAccounts | None = None
