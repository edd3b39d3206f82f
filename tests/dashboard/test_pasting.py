"""What "Paste text" presses, read by a real desktop: an X server with the layout, and xterm."""

import os
import string
import subprocess
from collections.abc import Iterator
from pathlib import Path

import pytest
from playwright.sync_api import Browser

from compute.console.declaration import LIBRARIES, OWN
from tests.cloud.running_cloud import wait_for

pytestmark = [pytest.mark.slow, pytest.mark.long, pytest.mark.sandbox]

ASCII = string.ascii_letters + string.digits + string.punctuation + " \t"
MORE = {
    "us": "",
    "us(intl)": "éñü",
    "jp": "",
    "br": "çãÊ",
    "de": "üß€Éô",
    "fr": "éêï€",
    "cz": "řŽů",
}
_PRESSES = """async ([layout, text]) => {
  const { type } = await import("./typing.js");
  const { default: codes } = await import("./novnc/core/input/xtscancodes.js");
  const sent = [];
  const sendKey = (_, code, down) => sent.push([codes[code], down]);
  window.setTimeout = (done) => done();
  for (const one of text) await type({ sendKey }, layout, one);
  return sent;
}"""
_OF_LINUX = {0xE038: 100, 0x73: 89, 0x7D: 124}
"""Scan code → Linux's number of the key, where they differ."""
_VERBS = {True: "keydown", False: "keyup", None: "key"}


@pytest.fixture(scope="module")
def desktop() -> Iterator[dict[str, str]]:
    """The environment of an X server's clients."""
    command = ["Xvfb", "-displayfd", "1", "-noreset", "-r", "-screen", "0", "200x200x24"]
    with subprocess.Popen(command, stdout=subprocess.PIPE, text=True) as server:
        yield {**os.environ, "DISPLAY": f":{int(server.stdout.readline())}", "LC_ALL": "C.UTF-8"}
        server.terminate()


@pytest.mark.parametrize("layout", MORE)
def test_text_arrives_in_the_layout_that_is_named(
    browser: Browser, desktop: dict[str, str], layout: str, tmp_path: Path
) -> None:
    text, typed, root = f"{ASCII}{MORE[layout]}\n", tmp_path / "typed", "http://127.0.0.1/"

    def file_of(url: str) -> Path:
        return (LIBRARIES if "novnc" in url else OWN) / url.removeprefix(root)

    with browser.new_page() as page:
        page.route("**", lambda route: route.fulfill(path=file_of(route.request.url)))
        page.goto(f"{root}console.css")
        presses = page.evaluate(_PRESSES, [layout, text])
        assert not page.evaluate(f"import('./typing.js').then(it => it.strokesOf('{layout}', 'Ж'))")
    script = "".join(f"{_VERBS[down]} {_OF_LINUX.get(code, code) + 8}\n" for code, down in presses)
    subprocess.run(["setxkbmap", layout], env=desktop, check=True)
    with subprocess.Popen(["xterm", "-wf", "-e", f"head -1 >{typed}"], env=desktop) as terminal:
        try:
            wait_for(lambda: typed.exists() or None)
            subprocess.run(["xdotool", "-"], input=script, text=True, env=desktop, check=True)
            terminal.wait(60)
        finally:
            terminal.kill()
    assert typed.read_text() == text
