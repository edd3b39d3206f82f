"""The start screen. It gets its lines from the supervisor, and checks each address as a client."""

from __future__ import annotations

import shlex
import ssl
from collections.abc import Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Final
from urllib.parse import urlsplit

from atoll.compiled import INTERPRETED, ROOT
from atoll.config import Config, ServerSettings
from atoll.crypto.certificates import trust_in
from atoll.data_folder import DataFolder
from atoll.host.requirements import IS_CHECKOUT
from atoll.http.client import HttpClient, HttpFailedError
from atoll.registry import SIGN_IN_LINK, load, load_registry
from atoll.roles import ScreenLine
from atoll.status import NOTES
from atoll.supervisor.answer import Answer, ask
from atoll.up.shell import Shell
from atoll.world import DiskError, World

PROBE_DEADLINE_S: Final = 20.0
LABEL_WIDTH: Final = 10


@dataclass(frozen=True, slots=True)
class Screen:
    """What a running cloud has to say.

    Attributes:
        lines: addresses and examples; a plain text is printed as it is.
        notes: limits and problems.
        config: the cloud's settings; None if it runs a version that does not report them.
        missing: the needed roles that are not ready; the others serve meanwhile.
        build: the cloud's `build_kind`; empty if it runs a version that does not report it.
    """

    lines: Sequence[ScreenLine | str]
    notes: Sequence[str]
    config: Config | None
    missing: Sequence[str] = ()
    build: str = ""

    @property
    def build_note(self) -> str:
        """How to get the faster build; empty if the cloud runs it."""
        return build_note(self.build)


async def fetch_screen(world: World, folder: DataFolder, registry: str) -> Screen:
    """Return the screen of a cloud, once it is up. On cancel: nothing has changed.

    Raises:
        ConnectionError: no supervisor is running.
    """
    answer = await ask(world.network, folder.socket, "screen")
    sections = load_registry(registry).CONFIG_SECTIONS
    try:
        config = Config(answer["settings"], where="the running cloud", sections=sections)
    except KeyError:
        config = None
    notes, missing = answer.get("notes", ()), answer.get("missing", ())
    return Screen(parse_lines(answer), notes, config, missing, answer.get("build", ""))


def build_note(kind: str) -> str:
    """Return how to get the build that the benchmarks describe, given a `build_kind`."""
    if IS_CHECKOUT:
        folder = "" if Path.cwd() == ROOT else f" -C {shlex.quote(str(ROOT))}"
        command = f"run `make{folder} compile`"
    else:
        command = "install the wheel that `make wheel` builds in a checkout"
    of_tests = "unoptimized build of `make test-full`, which can be slower than the interpreted one"
    remedies = {
        "unoptimized": (of_tests, command),
        "missing": ("slower, interpreted build", command),
        "disabled": ("slower, interpreted build", f"unset {INTERPRETED}"),
    }
    if kind not in remedies:
        return ""
    name, remedy = remedies[kind]
    return f"This is the {name}. For full speed, {remedy}, and restart."


def parse_lines(answer: Answer) -> list[ScreenLine | str]:
    """Return the lines in a supervisor's answer to the question "screen"."""
    return [one if isinstance(one, str) else ScreenLine(*one) for one in answer["screen"]]


async def role_notes(world: World, folder: DataFolder) -> list[str]:
    """Return what the processes have found out about this machine; raises ConnectionError."""
    roles = (await ask(world.network, folder.socket, "status"))["roles"]
    return [note for role in roles for note in role["status"].get(NOTES, ())]


async def check_addresses(world: World, screen: Screen) -> dict[str, str]:
    """Send a request to each address of a screen; return the reasons of those that fail, by URL."""
    if screen.config is None:
        return {}
    urls = [one.probe for one in screen.lines if isinstance(one, ScreenLine) and one.probe]
    reasons = {url: await _probe(world, url, screen.config[ServerSettings]) for url in urls}
    return {url: reason for url, reason in reasons.items() if reason}


async def _probe(world: World, url: str, server: ServerSettings) -> str:
    """Return why a URL gives no HTTP response, or an empty string."""
    try:
        tls = trust_in(server.tls_certificate)
    except (OSError, ValueError) as error:
        return f"{server.tls_certificate}: {error}"
    client = HttpClient(world, url, PROBE_DEADLINE_S, tls)
    try:
        await client.request("HEAD", urlsplit(url).path or "/", ())
    except HttpFailedError as error:
        return _reason(error).removeprefix(f"{client.host}: ")
    finally:
        await client.aclose()
    return ""


def _reason(error: BaseException) -> str:
    cause: BaseException | None = error
    while cause is not None:
        if isinstance(cause, ssl.SSLCertVerificationError):
            return cause.verify_message
        cause = cause.__cause__
    return str(error)


def sign_in_link(world: World, folder: DataFolder, dashboard: ScreenLine) -> str:
    """Return a new link that signs in to the dashboard once.

    Raises:
        DiskError: the link cannot be recorded.
    """
    link: str = load(SIGN_IN_LINK)(dashboard.text, folder.root, world)
    return link


def render(
    screen: Screen, failures: dict[str, str], shell: Shell, stop: str, link: str = ""
) -> list[str]:
    """Return the lines to print. Examples are left out while an address fails.

    Args:
        failures: what `check_addresses` returned.
        stop: the command that stops the cloud.
        link: replaces the dashboard's address, if given.
    """
    printed = []
    for line in (*screen.lines, *([ScreenLine("Stop", stop)] if screen.config else [])):
        if isinstance(line, str):
            printed.append(line)
            continue
        if line.probe in failures:
            text = f"FAILS at {urlsplit(line.probe).netloc}: {failures[line.probe]}"
        elif failures and not line.probe and line.label != "Stop":
            continue
        else:
            text = link if link and line.is_dashboard else shell.fill(line.text)
        printed.append(f"{line.label:{LABEL_WIDTH}} {text}")
    build = "This is the compiled build." if screen.build == "optimized" else screen.build_note
    return printed + [f"# {note}" for note in (build, *screen.notes) if note]


def link_for(world: World, folder: DataFolder, screen: Screen) -> str:
    """Return a sign-in link for a screen; empty without a dashboard, or if the disk is full."""
    dashboard = dashboard_of(screen)
    try:
        return sign_in_link(world, folder, dashboard) if dashboard else ""
    except DiskError:
        return ""


def dashboard_of(screen: Screen) -> ScreenLine | None:
    """Return the line with the dashboard's address, if there is one."""
    lines = (one for one in screen.lines if isinstance(one, ScreenLine))
    return next((one for one in lines if one.is_dashboard), None)
