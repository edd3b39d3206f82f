"""QEMU's client on a volume, and a model of its blocks. Any I/O error is a violation."""

import random
import select
import subprocess
import tempfile
from itertools import groupby

from tests.cloud.running_cloud import RunningCloud
from tests.cloud.volume_commands import options, volume
from tests.model_checker.model import Violation
from tests.soak.sites import PATIENCE_S

BLOCKS = 4096
VOLUME_SIZE = f"{4 * BLOCKS}K"
_PROMPT = b"qemu-io> "


class Guest:
    """Attaches a volume, and stays connected across restarts of its node.

    Attributes:
        patterns: the byte that fills each block of 4 KiB.
    """

    def __init__(self, node: RunningCloud, name: str, patterns: bytes = bytes(BLOCKS)) -> None:
        self.name = name
        self.patterns = bytearray(patterns)
        self._source = tempfile.NamedTemporaryFile(buffering=0)  # noqa: SIM115 - see `close`
        uri = volume(node, "attach", name, "--as", "guest")["uri"]
        image = f"{options(uri)},reconnect-delay={PATIENCE_S}"
        self._process = subprocess.Popen(
            ["qemu-io", "--cache=writeback", "--discard=unmap", "--image-opts", image],
            bufsize=0,
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
        )
        self._expect_prompt("open")

    def close(self) -> None:
        with self._source, self._process:
            self._process.kill()

    def step(self, chance: random.Random) -> None:
        """Overwrite or trim a range. It is read first, so that no overwrite hides a loss."""
        count = chance.choice((1, 1, 1, 8, 64))
        first = chance.randrange(BLOCKS - count + 1)
        self.check(first, count)
        # `check` reads block by block, because a read can compare with only one pattern.
        sample = chance.randrange(count)
        compared = f"-P {self.patterns[first + sample]} -s {4 * sample}k -l 4k"
        self._run(f"read -q {compared} {4 * first}k {4 * count}k")
        if chance.random() < 0.9:
            patterns = chance.sample(range(1, 256), count)  # so that no two blocks are equal
            self._source.seek(0)
            self._source.write(b"".join(bytes([pattern]) * 4096 for pattern in patterns))
            self._run(f"write -q -s {self._source.name} {4 * first}k {4 * count}k")
        else:
            patterns = [0] * count
            self._run(f"write -q -z -u {4 * first}k {4 * count}k")
        self.patterns[first : first + count] = patterns
        if chance.random() < 0.3:
            self.flush()

    def flush(self) -> None:
        """Make all writes durable. This uses FUA, because qemu-io prints no failure of a flush."""
        self._run("flush")
        self._run(f"write -q -f -P {self.patterns[0]} 0 4k")

    def check(self, first: int = 0, count: int = BLOCKS) -> None:
        for pattern, blocks in groupby(self.patterns[first : first + count]):
            length = len(list(blocks))
            self._run(f"read -q -P {pattern} {4 * first}k {4 * length}k")
            first += length

    def _run(self, command: str) -> None:
        self._process.stdin.write(f"{command}\n".encode())
        self._expect_prompt(command)

    def _expect_prompt(self, command: str) -> None:
        output = b""
        while not output.endswith(_PROMPT):
            if not select.select([self._process.stdout], [], [], 2 * PATIENCE_S)[0]:
                raise Violation(f"volume {self.name}: {command}: no response in {2 * PATIENCE_S} s")
            if not (data := self._process.stdout.read(4096)):
                break
            output += data
        if output != _PROMPT:
            message = output.removesuffix(_PROMPT).decode().strip() or "qemu-io has ended"
            raise Violation(f"volume {self.name}: {command}: {message}")
