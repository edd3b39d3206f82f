"""Stands for `atoll` in the guest of test_systemd_host.py: cgroups are real, QEMU is `sleep`."""

import runpy
import signal
import subprocess
import sys
import time
from pathlib import Path

ROOT = Path(__file__).parents[2]
CGROUPS = runpy.run_path(str(ROOT / "compute/driver/qemu/cgroups.py"))  # its package needs trio
STARTS = Path("/tmp/starts")


def guest(name: str, script: str) -> tuple[subprocess.Popen[bytes], object]:
    while (parent := CGROUPS["delegated"]("")) is None:
        time.sleep(0.2)
    process = subprocess.Popen(["sh", "-c", f"read _; {script}"], stdin=subprocess.PIPE)
    cgroup = CGROUPS["Cgroup"](parent, name)
    cgroup.confine(process.pid, 1, 32 - CGROUPS["OVERHEAD_MIB_MAX"])
    process.stdin.close()
    return process, cgroup


def say(text: str) -> None:
    with open("/dev/ttyS1", "w") as line:
        print(text, file=line)


if sys.argv[1] == "up":
    if not STARTS.exists():
        guest("modest", "exec sleep 9999")
        process, cgroup = guest("greedy", "exec dd if=/dev/zero of=/dev/null bs=64M count=1")
        say(f"greedy: {process.wait()}, {cgroup.cause_of_death()}")
    with STARTS.open("a") as starts:
        starts.write("x")
    signal.pause()
else:
    questions = (("pgrep", "-cf", words) for words in ("node.py up", "sleep 9999"))
    node, guests = (subprocess.check_output(one, text=True).strip() for one in questions)
    say(f"down after {len(STARTS.read_text())} starts: node {node}, guests {guests}")
