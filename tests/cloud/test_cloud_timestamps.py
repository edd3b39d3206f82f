"""The processes of a node never draw the same timestamp, because timestamps name payloads."""

import subprocess
import sys
from contextlib import ExitStack

COMMAND = """
import random, sys
from dataclasses import replace
from pathlib import Path
from storage.node import running

world = replace(running.real_world(), random=random.Random(0))
running.real_world = lambda: world

async def work(cloud):
    print(cloud.node.clock.now()[8:].hex(), flush=True)
    sys.stdin.read()

running.run_on_cloud(Path(sys.argv[1]), work)
"""


def test_commands_that_draw_the_same_random_numbers_have_different_ids(running):
    arguments = [sys.executable, "-c", COMMAND, running.storage.root]
    with ExitStack() as stack:
        commands = [
            stack.enter_context(
                subprocess.Popen(arguments, stdin=subprocess.PIPE, stdout=subprocess.PIPE)
            )
            for _ in range(3)
        ]
        ids = {command.stdout.readline() for command in commands}
    assert [command.returncode for command in commands] == [0, 0, 0]
    assert len(ids) == 3
