"""The native code is cross-compiled for arm64, and passes its tests under qemu-user."""

import shlex
import subprocess

import pytest

from native.build import COMPILER_FLAGS, LIBRARIES, ffibuilder
from tests.hosts.fresh_system import DEADLINE_S, base_system, copy_sources
from tests.schedule import ROOT

pytestmark = [pytest.mark.long, pytest.mark.process, pytest.mark.root]


def compiler(system):
    headers = f"-idirafter {system}/usr/include -idirafter {system}/usr/include/aarch64-linux-gnu"
    linked = " ".join(f"{system}/usr/lib/aarch64-linux-gnu/lib{name}.so" for name in LIBRARIES)
    return f"aarch64-linux-gnu-gcc -Werror -Inative/src {headers} native/src/*/*.c {linked}"


def shell(script, folder):
    subprocess.run(["sh", "-ec", script], cwd=folder, check=True, timeout=DEADLINE_S)


def test_the_native_tests_pass(tmp_path):
    system = base_system("arm64")
    copy_sources(tmp_path)
    ffibuilder.emit_c_code(str(tmp_path / "kernels.c"))
    # With itself as argv[0], it is also the `sys.executable` that tests start.
    python = tmp_path / "python"
    python.write_text(
        f"#!/bin/sh\nexport PYTHONHOME={system}/usr PYTHONPATH={tmp_path}:{tmp_path}/site\n"
        f'exec qemu-aarch64 -L {system} -0 "$0" {system}/usr/bin/python3.11 "$@"\n'
    )
    python.chmod(0o755)
    # qemu-user does not pass the advice against large pages on to the kernel.
    selected = "not test_maps_are_what_was_written and not test_the_buffers_get_no_large_pages"
    # The profile "ci" has no limits on wall time, which emulation can exceed.
    script = f"""
        cd {ROOT} && . tools/uv.sh && cd {tmp_path}
        $uv pip install --quiet --target site --python {ROOT}/.venv/bin/python -c constraints.txt \
            --python-version 3.11 --python-platform aarch64-manylinux_2_28 --only-binary :all: \
            -r pyproject.toml pytest pytest-trio hypothesis trustme
        {compiler(system)} {shlex.join(COMPILER_FLAGS)} -shared -fPIC kernels.c \
            -o native/_kernels.abi3.so -I{system}/usr/include/python3.11
        ./python -c 'import platform; assert platform.machine() == "aarch64"'
        ./python -m pytest -q --confcutdir tests/native -p tests.tiers -p tests.sampling \
            --hypothesis-profile ci \
            -m 'not long' -k '{selected}' tests/native
    """
    shell(script, tmp_path)


@pytest.mark.parametrize("check", ["volume_check.c", "volume_deferred.c"])
def test_the_volume_core_passes_its_check(check, tmp_path):
    """It is the test that the other one leaves out, which would call this machine's compiler."""
    system = base_system("arm64")
    flags = "-std=gnu11 -O2 -fsanitize=undefined -fno-sanitize-recover=all"
    program = tmp_path / "check"
    shell(f"{compiler(system)} {flags} tests/native/{check} -o {program}", ROOT)
    shell(f"qemu-aarch64 -L {system} {program} 20", ROOT)
