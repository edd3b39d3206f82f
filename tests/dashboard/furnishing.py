"""Gives a project something of every kind, through the dashboard's own forms."""

from tests.dashboard.dashboard_cloud import QCOW2, DashboardCloud
from tests.dashboard.text_browser import Browser

TEMPLATE = """heat_template_version: 2021-04-16
description: A disk for the shop
parameters:
  size: {type: number, description: In GB, default: 1}
  note: {type: string, default: none}
resources:
  data: {type: "OS::Cinder::Volume", properties: {name: shop-data, size: {get_param: size}}}
outputs:
  note: {value: {get_param: note}}
"""
PICTURE = b"""<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 300 150">
<path d="M0 0h300v150H0z" fill="#f3b58a"/><circle cx="206" cy="94" r="26" fill="#fbe3b4"/>
<path d="M0 104h300v46H0z" fill="#3c5a6b"/><script>document.title = "ran"</script></svg>"""


async def furnish(cloud: DashboardCloud, mark: str = "") -> Browser:
    """Return demo's browser afterwards. The mark is put into all names that may have one."""
    browser = await cloud.signed_in()
    get = browser.get
    await (await get("images")).upload({f"Debian 13{mark}.qcow2": QCOW2})
    await (await get("access")).press("Add key pair", name="mira")
    await (await get("access")).press("Create S3 key")
    await (await get("access/credentials")).press("Create credential", name=f"backups{mark}")
    group = await (await get("networks/rules")).press("Create security group", name=f"web{mark}")
    await group.press("Add rule", ports="80")
    await (await get("networks/list")).press("Create network", name=f"back{mark}")
    form = await (await get("images")).follow("Debian 13")
    for name, network in (("web-1", "private"), ("db-1", f"back{mark}")):
        server = await form.press("Create server", name=name + mark, network=network)
        await server.becomes("Running")
    await (await get("networks/addresses")).press("Allocate floating IP", port=f"web-1{mark}")
    balancer = await (await get("networks/balancers")).press(
        "Create load balancer", name=f"door{mark}", network="private"
    )
    await balancer.press("Add member", address=f"web-1{mark}")
    volume = await (await get("volumes")).press("Create volume", name=f"db-data{mark}", size="20")
    volume = await volume.becomes("Available")
    await volume.press("Create snapshot", name=f"before-import{mark}")
    await (await volume.press("Back up volume", name=f"nightly{mark}")).becomes("ehearsed")
    stack = await (await get("stacks/new")).press("Create stack", name="shop", template=TEMPLATE)
    stack = await stack.press("Create stack", **{"parameter:note": f"open{mark}"})
    await stack.becomes("shop Created")
    bucket = await (await get("objects")).press("Create bucket", name="photos")
    await (await bucket.follow("Settings")).press("Keep deleted objects", days="")
    await bucket.upload(
        {"dawn.svg": PICTURE + b"\n", f"2026/notes{mark}.txt": f"Harbour{mark}".encode()}
    )
    picture = await (await bucket.upload({"dawn.svg": PICTURE, "tides.csv": b"6:12,high"})).follow(
        "dawn"
    )
    await picture.press("Add tag", tag="place", value="harbour")
    await picture.press("Create temporary URL")
    await (await get("access")).press("Create bucket key", name="gallery")
    await (await get("access/policies")).press("Create policy", name="reports")
    return browser
