"""Takes the pictures of docs/reference/dashboard.md: `pictures.py FOLDER`, which `make docs` runs.

With `--all` it takes every page: wide and narrow, light and dark.
"""

import re
import sys
from functools import partial
from itertools import product
from pathlib import Path
from tempfile import TemporaryDirectory

import pytest

from tests.dashboard.furnishing import TEMPLATE, furnish
from tests.dashboard.walking import Walk, chromium, cloud_apart, real_store

SIZES = {1280: 920, 390: 844}
VOLUME = '{type: "OS::Cinder::Volume", properties: {size: 5}}'
FOLDER, IS_ALL = Path(sys.argv[1]), "--all" in sys.argv


def take(walk: Walk, name: str, width: int = 1280, scheme: str = "light") -> None:
    page = walk.page
    page.mouse.move(0, 0)
    # Without a desktop, the system's font is one that hardly a user has.
    page.evaluate("document.documentElement.style.setProperty('--font', 'Inter, system-ui')")
    for size, colours in product(SIZES, ("light", "dark")) if IS_ALL else [(width, scheme)]:
        page.set_viewport_size({"width": size, "height": SIZES[size]})
        page.emulate_media(color_scheme=colours)
        file = f"{name}-{size}-{colours}.png" if IS_ALL else f"{name}.png"
        page.screenshot(path=FOLDER / file, full_page=IS_ALL)
    page.set_viewport_size({"width": 1280, "height": SIZES[1280]})


def of_servers(walk: Walk) -> None:
    take(walk, "overview")
    walk.go("New server")
    walk.page.get_by_role("radio", name="Debian 13").check()
    walk.page.wait_for_selector("#summary:has-text('Debian 13')")
    take(walk, "new-server", 390)
    walk.go("Servers", "web-1")
    walk.sees("Memory on the host")
    take(walk, "server", scheme="dark")
    walk.open("networks?port=443")
    walk.press("Internet", "web-1")
    take(walk, "map")
    walk.go("Buckets", "photos", "dawn.svg")
    take(walk, "object")
    walk.go("Stacks", "shop", "Update")
    walk.fill("Template", TEMPLATE.replace("outputs:", f"  logs: {VOLUME}\noutputs:"))
    walk.fill("size", "2")
    walk.press("Preview changes")
    take(walk, "stack-update")


def of_operators(walk: Walk) -> None:
    walk.go("All projects")
    walk.tick("web-1")
    take(walk, "all-servers")


def of_nodes(walk: Walk) -> None:
    walk.go("Buckets")
    walk.fill("Name", "photos")
    walk.press("Create bucket")
    walk.upload("Upload folder", Path(__file__).parents[2] / "dashboard/templates")
    walk.sees("Uploaded")
    walk.go("Overview")
    take(walk, "store")
    walk.go("Nodes and devices")
    walk.sees("All data is fully replicated")
    walk.sees("Safe even if")
    take(walk, "nodes")


async def no_alerts(_context: object) -> list[object]:
    """The in-process cloud has neither storage nodes nor a network agent."""
    return []


def main() -> None:
    with TemporaryDirectory() as data, chromium() as browser:
        with cloud_apart(Path(data)) as there, pytest.MonkeyPatch.context() as patches:
            patches.setattr("dashboard.routing.find_alerts", no_alerts)
            cloud = there.cloud
            there.run(furnish, cloud)
            for user, below in (("demo", ""), ("admin", "operator")):
                walk = Walk(browser, cloud.url)
                walk.sign_in(user, getattr(cloud.identity.passwords, user))
                (of_operators if below else of_servers)(walk)
                reader = there.run(cloud.signed_in, user)
                for page in (
                    there.run(partial(reader.crawl, below, once_a_kind=True)) if IS_ALL else ()
                ):
                    if "?" not in (path := page.url.removeprefix(reader.root)):
                        walk.open(path)
                        take(walk, re.sub(r"/|[0-9a-f-]{32,}", "_", f"/{path}"))
                walk.page.close()
        with real_store(Path(data, "real"), "--devices", "4", "--replicas", "3") as (
            _,
            url,
            passwords,
        ):
            walk = Walk(browser, url)
            walk.sign_in("admin", passwords.admin)
            of_nodes(walk)
            walk.page.close()


if __name__ == "__main__":
    main()
