"""The catalog and "More" in the form for a new server, a server's own forms, and stack updates."""

import codecs

import pytest

from tests.dashboard.dashboard_cloud import dashboard_cloud
from tests.dashboard.furnishing import TEMPLATE

pytestmark = pytest.mark.process

KEY = "ssh-ed25519 AAAAC3NzaC1lZDI1NTE5AAAAI" + "B" * 43


async def allocate(cloud):
    """Return a new, unused floating IP."""
    network = cloud.api("network")
    (public,) = (await network.get("/v2.0/networks?router:external=true"))["networks"]
    return await network.make("/v2.0/floatingips", "floatingip", floating_network_id=public["id"])


@pytest.mark.long
async def test_a_server_from_the_catalog_with_more(mirror, tmp_path, monkeypatch):
    monkeypatch.setattr("dashboard.pages.servers.launches.WAIT_S", 0)
    async with dashboard_cloud(tmp_path, mirror.settings) as cloud:
        get = (await cloud.signed_in()).get
        unused = await allocate(cloud)
        form = (await get("servers/new")).says("Harbour Linux Downloaded first")
        more = {"image": "catalog:harbour", "address": unused["id"], "disk": "7", "public": KEY}
        for wrong, reason in (({"disk": "0"}, "from 1 to"), ({"public": "none"}, "key")):
            (await form.press("Create server", status=422, **more | wrong)).says(reason)
        waiting = (await form.press("Create server", name="web", **more)).says(
            "Preparing the server"
        )
        assert (await (await cloud.signed_in("admin")).get(waiting.url)).status == 404
        page = await (await waiting.becomes("Server created")).follow("Show the server")
        page = await page.becomes("web Running")
        page.says(unused["floating_ip_address"], "Key pair key-", "Image harbour")
        (await page.follow("Volumes")).says("Root disk", "7 GB")

        assert "Downloaded first" not in (await get("servers/new")).text

        await cloud.new_image("other")
        question = await (await get(page.url)).press("Rebuild server", image="other")
        await (await question.says("is erased").press("Rebuild web")).becomes("Image other")

        failed = await form.press("Create server", name="db", image="catalog:none")
        await failed.becomes("The server was not created")
        page = await (await get("servers")).says("db could not be set up").follow("Details")
        assert "set up" not in (await page.press("Dismiss")).text


@pytest.mark.long
async def test_volumes_addresses_and_shelving_on_a_servers_page(cloud):
    server_id, get = await cloud.new_server("web"), (await cloud.signed_in()).get
    disks = await get(f"servers/{server_id}/disks")
    await (await disks.press("Create and attach", name="data", size="3")).becomes("Detach data")
    await disks.press("Create and attach", name="orphan", server="none", status=422)

    unused = await allocate(cloud)
    form = await get(f"servers/{server_id}/network")
    (await form.press("Get address")).says(f"Associated {unused['floating_ip_address']}")
    (await form.press("Get address", status=422)).says("is in use by now")

    page = await (await (await get(f"servers/{server_id}")).press("Shelve")).becomes("web Shelved")
    await (await page.press("Unshelve")).becomes("web Running")
    assert "orphan" not in (await get("volumes")).text


@pytest.mark.long
async def test_a_stack_from_a_file_and_its_update(cloud):
    get = (await cloud.signed_in()).get
    form = await get("stacks/new")
    for data, reason in ((b"\xff\x00", "not text"), (b"", "is empty"), (b"x" * 2**20, "can have")):
        (await form.upload({"shop.yaml": data})).says(reason)
    from_windows = codecs.BOM_UTF8 + TEMPLATE.replace("\n", "\r\n").encode()
    form = (await form.upload({"shop.yaml": from_windows})).says("In GB")
    stack = await form.press("Create stack", **{"parameter:note": "open"})
    form = await (await stack.becomes("shop Created")).follow("Update")
    stale = (await form.press("Preview changes")).says("1 resource unchanged")

    added = '  logs: {type: "OS::Cinder::Volume", properties: {name: logs, size: 1}}\noutputs:'
    form = await form.upload({"shop.yaml": TEMPLATE.replace("outputs:", added).encode()})
    preview = await form.press("Preview changes", **{"parameter:size": "2"})
    preview.says("data OS::Cinder::Volume Updated", "logs OS::Cinder::Volume Added")
    assert "logs" not in (await get("volumes")).text
    (await (await preview.press("Update stack")).becomes("shop Updated")).says("logs", "note open")
    (await stale.press("Update stack", status=422)).says("has changed since the preview")
    (await get("volumes")).says("shop-data Available 2 GB")
