"""The settings of the message bus."""

from __future__ import annotations

from dataclasses import dataclass

from atoll.config.setting import setting
from atoll.config.settings import address_error, addresses_error

MESSAGE_LIFE_S = 86_400.0


def _address_error(address: str) -> str | None:
    return address_error(address) if address else None


def _url_error(url: str) -> str | None:
    if url and not url.startswith(("amqp://", "amqps://")):
        return 'must be "amqp[s]://user:password@host/vhost", or empty for none'
    return None


@dataclass(frozen=True, slots=True, kw_only=True)
class BusSettings:
    """How services and their agents speak to each other."""

    url: str = setting(
        "",
        "RabbitMQ as amqp://user:password@host/vhost; several with `;` between them take over from "
        "each other. Empty needs no broker.",
        check=_url_error,
    )
    listen: str = setting(
        "",
        "Where the built-in bus takes agents on other machines, as `host:port`; those on this one "
        "need nothing.",
        check=_address_error,
    )
    homes: tuple[str, ...] = setting(
        (),
        "On machines without services of their own: the `bus.listen` of those that have them.",
        check=addresses_error,
    )
    host: str = setting(
        "",
        "This machine's name on the bus; by default its host name. A machine without services is a "
        "host for servers only if this is set, as `atoll node host` does.",
    )
    address: str = setting(
        "",
        "The IP address at which other hosts reach this one; by default that of `bus.listen`, or "
        "else of `server.listen`.",
    )
    deadline_s: float = setting(
        10.0, "Longest wait until the bus has taken a message.", low=0.1, high=3600
    )
    message_life_s: float = setting(
        MESSAGE_LIFE_S,
        "How long a message waits for a receiver that is away.",
        low=1,
        high=4 * 10**6,
    )
    queue_length_max: int = setting(
        10_000,
        "Messages that may wait for one receiver; more are refused. RabbitMQ keeps the limit "
        "that a queue was made with.",
        low=1,
        high=10**7,
    )
