"""Runs nginx or Apache with the lines that docs/how-to/tls-and-proxies.md gives for it."""

import re
import socket
import subprocess
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from urllib.parse import urlsplit

from tests.cloud.running_cloud import wait_for

MANUAL = Path(__file__).parents[2] / "docs/how-to/tls-and-proxies.md"
_TEMPORARY = ("client_body", "proxy", "fastcgi", "uwsgi", "scgi")
_MODULES = ("mpm_event", "authz_core", "headers", "proxy", "proxy_http")


def _nginx(lines: str, at: str, file: Path) -> list[str]:
    paths = "".join(f"{one}_temp_path {file.parent}/{one};" for one in _TEMPORARY)
    file.write_text(
        f"daemon off; master_process off; pid {file}.pid; events {{}}\n"
        f"http {{ access_log off; {paths} server {{ listen {at};\n{lines} }} }}"
    )
    return ["/usr/sbin/nginx", "-e", "stderr", "-c", str(file)]


def _apache(lines: str, at: str, file: Path) -> list[str]:
    head = [f"LoadModule {one}_module /usr/lib/apache2/modules/mod_{one}.so" for one in _MODULES]
    head += [f"Listen {at}", "ServerName localhost", "User nobody", "Group nogroup"]
    file.write_text("\n".join([*head, f"PidFile {file}.pid", f"ErrorLog {file}.log", lines]))
    return ["/usr/sbin/apache2", "-X", "-d", str(file.parent), "-f", str(file)]


@contextmanager
def behind(proxy: str, url: str, folder: Path) -> Iterator[str]:
    """Have a proxy before the dashboard at a URL; yield where the dashboard is then."""
    (lines,) = re.findall(rf"```{proxy}\n(.*?)```", MANUAL.read_text(), re.DOTALL)
    lines = lines.replace("127.0.0.1:5000", urlsplit(url).netloc)
    with socket.socket() as held:  # bound without listening, so that nobody else is given the port
        held.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        held.bind(("127.0.0.1", 0))
        at = "{}:{}".format(*held.getsockname())
        command = {"nginx": _nginx, "apache": _apache}[proxy](lines, at, folder / "proxy.conf")

        def listens() -> bool | None:
            assert process.poll() is None, f"{proxy} has ended"
            with socket.socket() as client:
                return client.connect_ex(held.getsockname()) == 0 or None

        with subprocess.Popen(command, start_new_session=True) as process:
            try:
                wait_for(listens)
                yield f"http://{at}/cloud/ui/"
            finally:
                process.kill()
