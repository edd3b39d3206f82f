"""Runs the ``console`` blocks of a page of the manual, as a reader would, and compares the output.

A line `NAME$ COMMAND` runs in the shell NAME, and `$ COMMAND` in the shell "". The lines after it
are its output, in which "…" matches any text. A command must succeed, unless it is `atoll status`
or its comment says "# fails". One whose comment says "# repeat until" is repeated until its output
matches. TOKEN stands for the last join token that a command printed.
"""

import logging
import os
import re
import subprocess
import sys
import time
from pathlib import Path

ROOT = Path(__file__).parents[1]
README = ROOT / "README.md"
README_TRIAL = ("Install as a package", "Your first bucket")
"""The sections that a reader without root follows, in that order."""
HOW_TO = ROOT / "docs" / "how-to"
CLIENTS = (ROOT / ".venv-clients" / name / "bin" for name in ("aws", "openstack"))
PATH = os.pathsep.join((*map(str, CLIENTS), str(Path(sys.executable).parent), os.environ["PATH"]))
PATIENCE_S, PAUSE_S = 240, 3
_BLOCK = re.compile(r"^```console\n(.*?)^```", re.MULTILINE | re.DOTALL)
_STEP = re.compile(r"^(\w*)\$ ((?:.*\\\n)*.*)\n((?:(?!\w*\$ ).*\n)*)", re.MULTILINE)
_TOKEN = re.compile(r"(?:atoll node join |^)(\S{60,})$", re.MULTILINE)

log = logging.getLogger(__name__)


class Shell:
    """A shell that remembers its variables. It answers "y" to a question."""

    def __init__(self, home, **variables):
        home.mkdir(exist_ok=True)
        self.prologue = []
        self._home = home
        self._variables = {"PATH": PATH, "HOME": home, "LANG": "C.UTF-8", **variables}

    def run(self, command, prefix=()):
        """Return the exit status and the output of a command."""
        done = subprocess.run(
            [*prefix, "bash", "-c", "\n".join((*self.prologue, command))],
            env=self._variables,
            cwd=self._home,
            input="y\n",
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            text=True,
            timeout=600,
        )
        with (self._home.parent / "transcript").open("a") as file:  # for a test that hangs
            file.write(f"{time.strftime('%T')} {self._home.stem}$ {command}\n{done.stdout}")
        if re.match(r"\. |export |\w+=", command):
            self.prologue.append(command)
        return done.returncode, done.stdout


class Reader:
    """Follows a page in shells, given by name. `words` replaces text of the page, such as hosts."""

    def __init__(self, page, shells, words=None):
        self._page, self._shells, self.words = page, shells, dict(words or {})

    def follow(self, *headings):
        """Run the sections with these headings, or else the whole page; return each output."""
        text = self._page.read_text()
        steps = steps_of(text, *headings)
        return [self._run(name, *map(self._replace, rest)) for name, *rest in steps]

    def _replace(self, text):
        for word, replacement in self.words.items():
            text = text.replace(word, replacement)
        return text

    def _run(self, name, command, expected):
        started_s = time.monotonic()
        status, output = self._shells[name].run(command)
        while "# repeat until" in command and not matches(expected, output):
            assert time.monotonic() - started_s < PATIENCE_S, f"{name}$ {command}\n{output}"
            time.sleep(PAUSE_S)
            status, output = self._shells[name].run(command)
        log.info("%s$ %s (%.0f s)\n%s", name, command, time.monotonic() - started_s, output)
        is_expected = bool(status) == ("# fails" in command) or command.startswith("atoll status")
        assert is_expected, f"{name}$ {command}\n{output}exit status {status}"
        assert matches(expected, output), f"{name}$ {command}\n{output}"
        if command.startswith("atoll cluster") and (token := _TOKEN.search(output)):
            self.words["TOKEN"] = token[1]
        return output


def section_of(text, heading):
    """Return the text from a heading to the next one."""
    return {part.partition("\n")[0]: part for part in re.split(r"(?m)^##+ ", text)}[heading]


def steps_of(text, *headings):
    """Return each step's shell, command and expected output, in these sections or else in all."""
    text = "".join(section_of(text, heading) for heading in headings) or text
    steps = [step for block in _BLOCK.findall(text) for step in _STEP.findall(block)]
    assert steps
    return steps


def matches(expected, output):
    pattern = ".*".join(map(re.escape, expected.strip().replace("\n…", "…").split("…")))
    return bool(re.fullmatch(pattern, output.strip(), re.DOTALL))
