"""A server's attribute `console_urls`.

A console's URL expires within minutes and needs no token. So the stack stores a placeholder, and
each response gets a new URL, with the rights of whoever reads it.
"""

from __future__ import annotations

import json
import re
from collections.abc import Awaitable, Callable
from typing import Any, Final

from atoll.failures import Failure, ForbiddenError

URLS_MAX: Final = 100
_ACTIONS: Final = {"novnc": "os-getVNCConsole", "serial": "os-getSerialConsole"}
_PLACEHOLDER: Final = re.compile(r"atoll-console://([0-9a-f-]{36})/(novnc|serial)")


def placeholders(server_id: str) -> dict[str, str]:
    """Return the attribute's stored value."""
    return {type_: f"atoll-console://{server_id}/{type_}" for type_ in _ACTIONS}


async def with_console_urls(
    value: Any, request: Callable[..., Awaitable[Any]], origin: str, project_id: str
) -> Any:
    """Replace the placeholders in a value by URLs or, as Heat does, by the reasons for failure."""
    text, urls = json.dumps(value), {}
    for server_id, type_ in list(dict.fromkeys(_PLACEHOLDER.findall(text)))[:URLS_MAX]:
        path, body = f"/v2.1/servers/{server_id}", {_ACTIONS[type_]: {"type": type_}}
        try:
            # A template can forge a placeholder, and put it in a link for an administrator.
            if (await request("compute", "GET", path))["server"]["tenant_id"] != project_id:
                raise ForbiddenError("The server is not in the stack's project.")
            url = (await request("compute", "POST", f"{path}/action", body))["console"]["url"]
            # The internal request did not come by the address that the reader uses.
            scheme = "ws" if type_ == "serial" else "http"
            url = f"{scheme}{origin.removeprefix('http')}/{url.split('/', 3)[3]}"
        except Failure as failure:
            url = f"Cannot get console url: {failure}"
        urls[server_id, type_] = json.dumps(url)[1:-1]
    if not urls:
        return value
    excess = f"A response has at most {URLS_MAX} console URLs."
    return json.loads(_PLACEHOLDER.sub(lambda match: urls.get((match[1], match[2]), excess), text))
