"""Loads rule sets through libnftables, which costs a third of running `nft`."""

from __future__ import annotations

import re
import socket
import struct
from dataclasses import replace
from functools import cache
from typing import Any

from cffi import FFI

from net.agent.kernel.notifications import NETLINK_NETFILTER
from net.agent.rules.table import Stamp, chain, digest, read_stamp, table
from net.agent.shape import Place

_DECLARATIONS = """
struct nft_ctx *nft_ctx_new(uint32_t flags);
void nft_ctx_free(struct nft_ctx *ctx);
int nft_ctx_buffer_output(struct nft_ctx *ctx);
int nft_ctx_buffer_error(struct nft_ctx *ctx);
const char *nft_ctx_get_output_buffer(struct nft_ctx *ctx);
const char *nft_ctx_get_error_buffer(struct nft_ctx *ctx);
int nft_run_cmd_from_buffer(struct nft_ctx *nft, const char *buf);
"""
_GET_GENERATION, _REQUEST = 0x0A10, 1
_COUNTED = r"packets (\d+) bytes (\d+)"
_COUNTER = re.compile(rf"counter (\S+) {{\s+{_COUNTED}\s+}}")


class RulesError(Exception):
    """The kernel or libnftables refused a command; nothing was changed."""


def load_rules(rules: str, stamp: Stamp, place: Place) -> None:
    """Atomically replace the rules in this thread's namespace.

    Args:
        rules: complete tables; if empty, only the stamp changes.
        stamp: identifies these rules to `loaded_stamp`.
        place: names the table that stores the stamp.

    Raises:
        RulesError: the rules were refused.
    """
    if _COUNTER.search(rules):
        old = {one[1]: one[0] for one in _COUNTER.finditer(run("list counters"))}
        rules = _COUNTER.sub(lambda new: old.get(new[1], new[0]), rules)
    run(rules + table("inet", place.stamps, chain(str(stamp)), chain(f"g{generation() + 1}")))
    if place.table:
        run(f"add chain inet {place.stamps} {_seal(place)}")


def amend_rules(commands: str, place: Place) -> None:
    """Change rules in a namespace of Atoll's own, so that `loaded_stamp` still trusts them.

    Raises:
        RulesError: the commands were refused, or another program has altered the rules.
    """
    seal, number = f"chain inet {place.stamps}", generation()
    run(f"{commands}\ndelete {seal} g{number}\nadd {seal} g{number + 1}")


def loaded_stamp(place: Place) -> Stamp | None:
    """Return the version stamp of the loaded rules; its digest is empty if they were altered."""
    words = _listing(place.stamps).split()
    stamp = next(filter(None, map(read_stamp, words)), None)
    return stamp if stamp is None or _seal(place) in words else replace(stamp, digest="")


def counters() -> dict[str, tuple[int, int]]:
    """Return the packets and bytes of each named counter in this thread's namespace."""
    return {one[1]: (int(one[2]), int(one[3])) for one in _COUNTER.finditer(run("list counters"))}


def _seal(place: Place) -> str:
    """Return a fingerprint of the loaded rules as a chain name, to detect later modifications."""
    if place.table:
        return "d" + digest(re.sub(_COUNTED, "", _listing(place.table)))
    return f"g{generation()}"


def _listing(name: str) -> str:
    try:
        return run(f"list table inet {name}")
    except RulesError:
        return ""  # there is no such table


def generation() -> int:
    """Return the generation number of this namespace's rules, which libnftables does not expose."""
    with socket.socket(socket.AF_NETLINK, socket.SOCK_RAW, NETLINK_NETFILTER) as sock:
        sock.send(struct.pack("IHH12x", 20, _GET_GENERATION, _REQUEST))
        return int.from_bytes(sock.recv(4096)[24:28])  # the first attribute


def run(command: str) -> str:
    """Run an nftables command and return its output.

    Raises:
        RulesError: the command failed.
    """
    ffi, library = _library()
    context = library.nft_ctx_new(0)
    try:
        library.nft_ctx_buffer_output(context)
        library.nft_ctx_buffer_error(context)
        failed = library.nft_run_cmd_from_buffer(context, command.encode())
        if failed:
            errors = _text(ffi, library.nft_ctx_get_error_buffer(context))
            raise RulesError(": ".join(errors.splitlines()[:2]))  # the first error, and its line
        return _text(ffi, library.nft_ctx_get_output_buffer(context))
    finally:
        library.nft_ctx_free(context)


def _text(ffi: Any, buffer: Any) -> str:
    text: bytes = ffi.string(buffer)
    return text.decode(errors="replace").strip()


@cache
def _library() -> tuple[Any, Any]:
    ffi = FFI()
    ffi.cdef(_DECLARATIONS)
    return ffi, ffi.dlopen("libnftables.so.1")
