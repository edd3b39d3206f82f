"""The ground floor's settings, and those that flags of `atoll up` set."""

from __future__ import annotations

import re
from dataclasses import dataclass
from ipaddress import ip_network
from pathlib import Path

from atoll.config.setting import setting

KIB = 2**10
MIB = 2**20
GIB = 2**30

DEVICE_CLASSES = ("ssd", "hdd")


def addresses_error(addresses: tuple[str, ...]) -> str | None:
    """Return what is wrong with the first of some addresses that has a fault."""
    return next(filter(None, map(address_error, addresses)), None)


def _classes_error(classes: tuple[str, ...]) -> str | None:
    unknown = [one for one in classes if one not in DEVICE_CLASSES]
    return f"must be {' or '.join(DEVICE_CLASSES)}, not {unknown[0]!r}" if unknown else None


def _absolute_error(paths: tuple[str, ...]) -> str | None:
    invalid = [one for one in paths if not one.startswith("/") or "\0" in one]
    return f"must be absolute paths, not {invalid[0]!r}" if invalid else None


def networks_error(networks: tuple[str, ...]) -> str | None:
    """Return what is wrong with the first invalid IP address or network, or None."""
    for one in networks:
        try:
            ip_network(one)
        except ValueError:
            return f'must be addresses and networks such as "10.0.0.0/8", not {one!r}'
    return None


def address_error(address: str) -> str | None:
    """Return what is wrong with a "host:port" address, or None."""
    host, colon, port = address.rpartition(":")
    if not colon or not host:
        return 'must be "host:port"'
    if not (port.isascii() and port.isdigit() and int(port) < 2**16):
        return "must end in a port number from 0 to 65535"
    if ":" in host and not (host.startswith("[") and host.endswith("]")):
        return 'must have an IPv6 address in brackets, such as "[::1]:8080"'
    return None


def _name_error(name: str) -> str | None:
    label = r"[A-Za-z0-9]([A-Za-z0-9-]{0,61}[A-Za-z0-9])?"
    if name and not (len(name) <= 253 and re.fullmatch(rf"{label}(\.{label})*", name)):
        return 'must be an ASCII host name such as "cloud.example", without scheme or port'
    return None


def _url_error(url: str) -> str | None:
    return None if re.fullmatch(r"(https?://[!-~]+)?", url) else "must be an http or https URL"


@dataclass(frozen=True, slots=True, kw_only=True)
class ServerSettings:
    """Where clients reach this node."""

    listen: str = setting(
        "127.0.0.1:8080",
        "Address of the S3 and Swift APIs, as host:port; port 0 selects a free port.",
        check=address_error,
    )
    name: str = setting(
        "",
        "Host name in the catalog, `credentials.env` and a generated certificate. Defaults to the "
        "host of `listen`.",
        check=_name_error,
    )
    dashboard_url: str = setting(
        "",
        "URL to which the store redirects a browser that requests `/`. Defaults to this cloud's "
        "dashboard.",
        check=_url_error,
    )
    workers: int = setting(
        0,
        "Worker processes that serve clients. 0 is one per core, within the control group's CPU "
        "quota, and at most one per 512 MiB of its memory limit.",
        low=0,
        high=1024,
    )
    nodes: int | None = setting(
        None,
        "Number of nodes to run on this machine for development, each in its own folder. Defaults "
        "to the existing nodes, or one.",
        low=1,
        high=64,
    )
    backlog: int = setting(
        1024, "Connections that may wait on each worker's listening socket.", low=1, high=65535
    )
    tls: bool = setting(
        False, "Whether to serve HTTPS with a certificate in DIR/tls if `tls_certificate` is unset."
    )
    tls_certificate: Path | None = setting(
        None, "PEM file with the certificate chain; clients must then use TLS."
    )
    tls_key: Path | None = setting(None, "PEM file with the certificate's private key.")
    stop_deadline_s: float = setting(
        10.0, "Time allowed for active requests to finish at shutdown.", low=0, high=3600
    )

    def __post_init__(self) -> None:
        """Check what spans two settings.

        Raises:
            ValueError: only one of certificate and key is set.
        """
        if (self.tls_certificate is None) != (self.tls_key is None):
            raise ValueError("tls_certificate and tls_key must be set together")

    @property
    def uses_tls(self) -> bool:
        """Whether clients must speak TLS."""
        return self.tls or self.tls_certificate is not None


@dataclass(frozen=True, slots=True, kw_only=True)
class DeviceSettings:
    """The storage devices of this node."""

    count: int | None = setting(
        None,
        "Number of devices in the data folder. Defaults to the existing devices or, in a new "
        "folder, to the minimum that its policies need.",
        low=1,
        high=4096,
    )
    classes: tuple[str, ...] = setting(
        (),
        "Classes of a new folder's devices, `ssd` or `hdd`: one for all devices, or one for each. "
        "By default they are detected.",
        check=_classes_error,
    )
    index_folders: tuple[str, ...] = setting(
        (),
        "Existing folders on SSDs for the indexes and journals of new devices. Each device uses "
        "the one with the fewest. By default, they are on the device itself.",
        check=_absolute_error,
    )
    map_size_bytes: int = setting(
        2**46,
        "Maximum size of a device's index; by default only its disk limits it. A device keeps at "
        "least the limit that it was created with, up to 64 GiB.",
        low=16 * MIB,
        high=2**46,
    )
    inline_size_bytes_max: int = setting(
        68 * KIB,
        "Maximum size of a payload that is read and repaired together with its record. The "
        "default fits objects of 64 KiB, even encrypted. Payloads of up to an eighth of this size "
        "are stored in the index, and the others in pack files.",
        low=0,
        high=MIB,
    )
    pack_size_bytes_max: int = setting(
        64 * MIB,
        "Size at which a device starts a new pack file. Disks under 16 GiB use smaller packs.",
        low=KIB,
        high=128 * MIB,
    )
    direct_writes: bool = setting(
        True,
        "Whether large writes may bypass the page cache. Repairs and volumes then always do, and "
        "uploads do when memory is short. That takes less CPU and leaves the cache to readers, but "
        "their first read waits for the disk.",
    )
    reserve_size_bytes: int = setting(
        64 * MIB,
        "Space reserved on each device so that deletions work when it is full.",
        low=MIB,
        high=2**40,
    )


@dataclass(frozen=True, slots=True, kw_only=True)
class PlacementSettings:
    """Replication and storage policies."""

    replicas: float | None = setting(
        None,
        "Replicas of each object, at most one per device. Defaults to the ring's value, or 1 in a "
        "new folder.",
        low=1,
        high=64,
    )
    policies: tuple[str, ...] = setting(
        (),
        "Storage policies of a new folder, such as `3`, `ec:4+2` or `cold=ec:4+2,class=GLACIER`; "
        "the first one is the default. With the option `available`, as in `3,available`, reads "
        "succeed without a majority, but may then return stale or deleted data.",
    )


@dataclass(frozen=True, slots=True, kw_only=True)
class LogSettings:
    """What is logged and how. Logs go to DIR/log, and in the foreground to standard error."""

    level: str = setting(
        "info", "Minimum level to log.", choices=("debug", "info", "warning", "error")
    )
    format: str = setting(
        "auto",
        "Log format on standard error; auto selects text on a terminal, and json otherwise.",
        choices=("auto", "json", "text"),
    )
    access: bool = setting(True, "Whether each request is logged.")
    access_file: bool = setting(
        True, "Whether requests are logged to DIR/log/access.log, rather than to standard error."
    )
    file_size_bytes_max: int = setting(
        64 * MIB,
        "Size at which a file in DIR/log is rotated to `NAME.1`, replacing the previous one.",
        low=MIB,
        high=2**40,
    )


@dataclass(frozen=True, slots=True, kw_only=True)
class MetricsSettings:
    """Prometheus metrics (docs/reference/metrics.md)."""

    enabled: bool = setting(True, "Whether metrics are collected.")
    publish_interval_s: float = setting(
        1.0, "Interval at which each process publishes its metrics.", low=0.1, high=60
    )
    folder: Path | None = setting(
        None,
        "Folder for this node alone, in which its processes share their metrics. Defaults to "
        "DIR/run/metrics. The files change constantly, so use a tmpfs if that disk should sleep.",
    )
    allowed_networks: tuple[str, ...] = setting(
        (),
        "Addresses and networks that may scrape `/-/metrics`, besides this machine.",
        check=networks_error,
    )
    token_file: Path | None = setting(
        None,
        "File with a bearer token of at least 16 characters that allows scraping from anywhere. "
        "`atoll reload` reads it again.",
    )


@dataclass(frozen=True, slots=True, kw_only=True)
class SupervisorSettings:
    """How the processes of a cloud are started and watched."""

    user: str = setting(
        "",
        "If root starts the cloud: the user for all processes except the supervisor and the "
        "agents, or `root`. Defaults to the data folder's owner. A folder that root owns is "
        "transferred to the user `atoll` or, if it is new, to the caller of sudo.",
    )
    save_memory: bool = setting(
        False,
        "Whether the volumes' process starts at its first use, the console's exits while it is "
        "unused, and roles are forked from the supervisor (docs/reference/operating.md).",
    )
    certificate_warning_days: float = setting(
        21.0,
        "How long before a certificate expires `atoll health` and the alert warn of it. Lower it "
        "if certificates are renewed automatically with less time left.",
        low=0,
        high=3650,
    )
    restart_delay_s_min: float = setting(
        0.05, "Initial delay before a crashed process is restarted.", low=0.001, high=60
    )
    restart_delay_s_max: float = setting(
        30.0,
        "Maximum restart delay. The delay doubles with each consecutive crash.",
        low=0.001,
        high=3600,
    )
    stable_s: float = setting(
        10.0, "Uptime after which a process's restart delay is reset.", low=0.01, high=3600
    )
    ready_deadline_s: float = setting(
        60.0,
        "Startup timeout, after which a process is killed and restarted. The store waits no "
        "longer than this for the control process, whose timeout doubles with each attempt. "
        "Time spent waiting for a CPU does not count.",
        low=0.1,
        high=86400,
    )
    silence_s_max: float = setting(
        30.0,
        "Time without a heartbeat after which a process is killed and restarted. Time spent "
        "waiting for a CPU does not count.",
        low=2,
        high=3600,
    )
    hang_s_max: float = setting(
        5.0,
        "Time after which an unresponsive disk is considered hung. A process that is blocked on "
        "it is replaced, and avoids the disk until it responds. 0 disables the check.",
        low=0,
        high=3600,
    )


@dataclass(frozen=True, slots=True, kw_only=True)
class ProcessSettings:
    """The Python runtime of each process."""

    gil_switch_interval_s: float = setting(
        0.005,
        "How long a thread may hold the GIL while another waits for it.",
        low=1e-5,
        high=1,
    )
    collect_after_objects: int = setting(
        20_000,
        "Net object allocations that trigger a garbage collection of the youngest generation. The "
        "default is high, because requests create few reference cycles.",
        low=700,
        high=1_000_000,
    )
    large_pages: bool = setting(
        True,
        "Whether to use huge pages for the interpreter's code and the workers' buffers. This "
        "saves up to 10% of CPU time, but native profilers cannot resolve the interpreter's "
        "symbols.",
    )
