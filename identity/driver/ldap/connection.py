"""Connections to the servers of one directory. The first server that answers is used.

All methods block, and several threads may call them at once.
"""

from __future__ import annotations

import ssl
from collections import deque
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import contextmanager
from select import POLLIN, poll
from typing import Any, NamedTuple

from ldap3 import (
    BASE,
    DEREF_ALWAYS,
    DEREF_BASE,
    DEREF_NEVER,
    DEREF_SEARCH,
    LEVEL,
    NONE,
    SUBTREE,
    Connection,
    Server,
    Tls,
)
from ldap3.core.exceptions import LDAPException
from ldap3.core.results import (
    RESULT_ADMIN_LIMIT_EXCEEDED,
    RESULT_CONSTRAINT_VIOLATION,
    RESULT_INAPPROPRIATE_AUTHENTICATION,
    RESULT_INSUFFICIENT_ACCESS_RIGHTS,
    RESULT_INVALID_CREDENTIALS,
    RESULT_NO_SUCH_OBJECT,
    RESULT_SIZE_LIMIT_EXCEEDED,
    RESULT_SUCCESS,
    RESULT_UNWILLING_TO_PERFORM,
)

from identity.driver.interface import DirectoryError
from identity.driver.ldap.options import LdapOptions

TIMEOUT_S = 5
"""Limit for a connection and for each answer, unless an option sets another one."""
TIMEOUT_S_MAX = 30
PAGE_ENTRIES = 500
_PAGES = "1.2.840.113556.1.4.319"
"""The control that requests an answer in pages (RFC 2696)."""
_SCOPES = {"base": BASE, "one": LEVEL, "sub": SUBTREE}
_ALIASES = {
    "default": DEREF_ALWAYS,
    "always": DEREF_ALWAYS,
    "never": DEREF_NEVER,
    "searching": DEREF_SEARCH,
    "finding": DEREF_BASE,
}
_CUT = (RESULT_SIZE_LIMIT_EXCEEDED, RESULT_ADMIN_LIMIT_EXCEEDED)
_REFUSED = frozenset(
    (
        RESULT_CONSTRAINT_VIOLATION,
        RESULT_INAPPROPRIATE_AUTHENTICATION,
        RESULT_INSUFFICIENT_ACCESS_RIGHTS,
        RESULT_INVALID_CREDENTIALS,
        RESULT_NO_SUCH_OBJECT,
        RESULT_UNWILLING_TO_PERFORM,
    )
)
"""The answers to a wrong password or a locked account. All other errors are the server's fault."""


class Entry(NamedTuple):
    """An entry of the directory.

    Attributes:
        dn: its distinguished name.
        values: attribute in lower case → values.
    """

    dn: str
    values: Mapping[str, Sequence[bytes]]


class Entries(NamedTuple):
    """The result of a search.

    Attributes:
        found: entries, unordered.
        is_all: whether the result is complete.
    """

    found: list[Entry]
    is_all: bool


class MissingTreeError(DirectoryError):
    """The entry where a search should begin does not exist."""


class LdapServers:
    """The servers that hold the same directory.

    Args:
        options: how to connect to them.
        monotonic_s: the clock that determines the age of connections.
    """

    def __init__(self, options: LdapOptions, monotonic_s: Callable[[], float]) -> None:
        self._options = options
        self._monotonic_s = monotonic_s
        self._last_good = options.url[0]
        self._idle: deque[tuple[Connection, float]] = deque()
        self._is_closed = False

    def close(self) -> None:
        """Close idle connections, and keep none from now on."""
        self._is_closed = True
        while self._idle:
            _close(self._idle.pop()[0])

    def search(
        self, base: str, condition: str, attributes: Sequence[str], *, scope: str, entries_max: int
    ) -> Entries:
        """Return the entries that match a filter.

        Args:
            base: distinguished name of the entry to begin at.
            condition: a search filter.
            attributes: the attributes to return.
            scope: "base", "one" or "sub".
            entries_max: no further pages are requested once there are so many.

        Raises:
            DirectoryError: no server answers, or the server refuses.
        """
        options, entries = self._options, list[Entry]()
        cookie: bytes | None = None
        with self._reading() as connection:
            while True:
                connection.search(
                    base,
                    condition,
                    _SCOPES[scope],
                    _ALIASES[options.alias_dereferencing],
                    attributes=attributes,
                    paged_size=options.page_size or PAGE_ENTRIES,
                    paged_cookie=cookie,
                )
                entries += map(_entry, filter(_is_entry, connection.response or ()))
                code, reason = connection.result["result"], _reason(connection)
                cookie = _next_page(connection)
                if code != RESULT_SUCCESS or not cookie or len(entries) >= entries_max:
                    break
        if code == RESULT_NO_SUCH_OBJECT:
            raise MissingTreeError(f"{self._last_good}: there is no {base!r}")
        if code not in (RESULT_SUCCESS, *_CUT):
            raise DirectoryError(f"{self._last_good}: {reason}")
        is_all = code == RESULT_SUCCESS and not cookie and len(entries) <= entries_max
        return Entries(entries[:entries_max], is_all)

    def is_password(self, dn: str, password: str) -> bool:
        """Return whether a password is that of the entry with this distinguished name.

        Raises:
            DirectoryError: no server answers.
        """
        if not password:  # with an empty password, a server would accept an anonymous bind
            return False
        connection = self._connect(dn, password)
        try:
            if connection.bound:
                return True
            if connection.result["result"] in _REFUSED:
                return False
            raise DirectoryError(f"{self._last_good}: {_reason(connection)}")
        finally:
            _close(connection)

    @contextmanager
    def _reading(self) -> Iterator[Connection]:
        """Yield a connection that may read. Afterwards it is kept for the next search."""
        options, is_good = self._options, False
        connection = self._kept()
        if connection is None:
            is_known = options.user and options.password
            connection = self._connect(*((options.user, options.password) if is_known else ()))
        try:
            if not connection.bound:
                raise DirectoryError(f"{self._last_good}: {_reason(connection)} for {options.user}")
            yield connection
            is_good = True
        except LDAPException as error:
            raise DirectoryError(f"{self._last_good}: {error}") from error
        finally:
            is_kept = is_good and options.use_pool and not self._is_closed
            if is_kept and len(self._idle) < options.pool_size:
                until_s = self._monotonic_s() + options.pool_connection_lifetime
                self._idle.append((connection, until_s))
            else:
                _close(connection)

    def _kept(self) -> Connection | None:
        """Return a kept connection that is still usable, or None."""
        while True:
            try:
                connection, until_s = self._idle.pop()
            except IndexError:
                return None
            if self._monotonic_s() < until_s and _is_open(connection):
                return connection
            _close(connection)

    def _connect(self, dn: str | None = None, password: str | None = None) -> Connection:
        """Return a connection. Its `bound` tells whether the server accepted name and password.

        Raises:
            DirectoryError: no server can be reached.
        """
        reasons = []
        for url in sorted(self._options.url, key=lambda url: url != self._last_good):
            connection = None
            try:
                connection = self._connection(url, dn, password)
                connection.open()
                if self._options.use_tls and not connection.start_tls():
                    raise DirectoryError(_reason(connection))
                connection.bind()
            except (LDAPException, DirectoryError, OSError) as error:
                reasons.append(f"{url}: {error}")
                _close(connection)
            else:
                self._last_good = url
                return connection
        raise DirectoryError("; ".join(reasons))

    def _connection(self, url: str, dn: str | None, password: str | None) -> Connection:
        options = self._options
        wanted_s = max(options.connection_timeout, options.pool_connection_timeout)
        timeout_s = min(wanted_s, TIMEOUT_S_MAX) if wanted_s > 0 else TIMEOUT_S
        tls = None
        if options.use_tls or url.startswith("ldaps:"):
            is_checked = options.tls_req_cert == "demand"
            tls = Tls(
                validate=ssl.CERT_REQUIRED if is_checked else ssl.CERT_NONE,
                ca_certs_file=options.tls_cacertfile,
                ca_certs_path=options.tls_cacertdir,
            )
        return Connection(
            Server(url, tls=tls, get_info=NONE, connect_timeout=timeout_s),
            dn,
            password,
            read_only=True,
            receive_timeout=timeout_s,
            check_names=False,
            auto_referrals=False,
        )


def _is_entry(answer: Mapping[str, object]) -> bool:
    """Return whether an answer is an entry, and not a referral to another server."""
    return answer["type"] == "searchResEntry"


def _entry(answer: Mapping[str, Any]) -> Entry:
    values = {name.lower(): found for name, found in answer["raw_attributes"].items() if found}
    return Entry(answer["dn"], values)


def _next_page(connection: Connection) -> bytes | None:
    """Return the cookie that requests the next page of an answer; None if there is none."""
    control = (connection.result.get("controls") or {}).get(_PAGES)
    return control["value"]["cookie"] if control else None


def _reason(connection: Connection) -> str:
    result = connection.result or {}
    return f"{result.get('description')} {result.get('message') or ''}".strip()


def _is_open(connection: Connection) -> bool:
    """Return whether the server still holds an idle connection.

    If data is readable, it has closed it.
    """
    waiting = poll()
    waiting.register(connection.socket, POLLIN)
    return not waiting.poll(0)


def _close(connection: Connection | None) -> None:
    if connection is not None:
        socket = connection.socket
        connection.strategy.close()
        if socket is not None:  # ldap3 leaves it open if nobody answered
            socket.close()
