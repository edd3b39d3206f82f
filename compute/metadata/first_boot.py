"""The result of a server's first boot, as its guest posts it.

cloud-init does not report its result by itself, so the vendor data contains a hook that does.
"""

from __future__ import annotations

import re
from typing import Annotated, Literal

from pydantic import BaseModel, ConfigDict, Field

HOOK = r"""#cloud-boothook
#!/bin/sh
# Tells the cloud how the first boot went.
[ -e /var/lib/cloud/instance/first-boot-told ] && exit 0
nohup python3 - >/dev/null 2>&1 <<'END' &
import json, os, re, time, urllib.request

def tell(**outcome):
    direct = urllib.request.build_opener(urllib.request.ProxyHandler({}))
    url = "http://169.254.169.254/openstack/latest/first_boot"
    for pause_s in (1, 2, 4, 8, 16, 32, 64):
        try:
            return direct.open(url, json.dumps(outcome).encode(), 20)
        except OSError:
            time.sleep(pause_s)

tell(state="running")
while not os.path.exists("/run/cloud-init/result.json"):
    time.sleep(1)
errors = json.load(open("/run/cloud-init/result.json"))["v1"]["errors"]
outcome = {"state": "failed" if errors else "done"}
if errors:
    step = re.match(r"\('([\w-]+)'", errors[0])
    outcome.update(step=step.group(1) if step else "cloud-init", message=errors[0][:1000])
    codes = re.findall(r"Exit code: (\d+)", errors[0])
    if not codes and "Runparts" in errors[0] and os.path.exists("/var/log/cloud-init.log"):
        log = open("/var/log/cloud-init.log", errors="replace").read()
        codes = re.findall(r"/scripts/\S+(?: \[|\nExit code: )(\d+)", log)
    outcome["exit_code"] = int(codes[-1]) if codes else None
if tell(**outcome):
    open("/var/lib/cloud/instance/first-boot-told", "w").close()
END
"""


CRLF_HINT = (
    "The user data has Windows line ends (CRLF), which break scripts; save it with LF line ends."
)
_CRLF_SCRIPT = re.compile(rb"\A#![^\0]*?\r\n|^#![^\n]{0,255}\r\n", re.MULTILINE)
"""A script with such a line, or a script in a MIME archive whose first line is one."""


class FirstBoot(BaseModel):
    """A guest's report about its first boot.

    Attributes:
        step: the step that failed, such as a cloud-init module.
        exit_code: the exit code of the command that failed, if any.
        message: the failed step's error message.
    """

    model_config = ConfigDict(extra="forbid", strict=True)

    state: Literal["running", "done", "failed"]
    step: Annotated[str, Field(max_length=100, pattern=r"^[^\x00]*$")] = ""
    exit_code: Annotated[int, Field(ge=-(2**31), lt=2**32)] | None = None
    message: Annotated[str, Field(max_length=1000, pattern=r"^[^\x00]*$")] = ""

    def explained(self, user_data: bytes) -> FirstBoot:
        """Return the report, with a cause that the guest's own error message does not show."""
        if self.state != "failed" or not _CRLF_SCRIPT.search(user_data):
            return self
        return self.model_copy(update={"message": f"{CRLF_HINT} {self.message}".strip()})
