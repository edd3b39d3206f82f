"""Drives the parts of Horizon that need its scripts, in a browser."""

from contextlib import contextmanager

from playwright.sync_api import Error as BrowserError

from tests.clients.openstack.horizon_client import unexpected

LOAD_TIMEOUT_MS, ACTION_TIMEOUT_MS = 90_000, 30_000
BOOT_SOURCES = ("image", "snapshot", "volume", "volume_snapshot")


@contextmanager
def open_page(context, user, path, folder):
    """Open a page as a user, and record what fails in it. A stuck page is saved in `folder`."""
    site, failures = user.site, []

    def check_response(response):
        if response.status >= 400 and "/api/" in response.url:
            failures.extend(unexpected([f"{response.status} {response.url}"]))

    cookies = user.session.cookies.items()
    context.add_cookies([{"name": k, "value": v, "url": site.url} for k, v in cookies])
    with context.new_page() as page:
        page.set_default_timeout(ACTION_TIMEOUT_MS)
        page.on("response", check_response)
        try:
            page.goto(site.url + path, wait_until="networkidle", timeout=LOAD_TIMEOUT_MS)
            yield page
        except BrowserError as error:
            (folder / "page.html").write_text(page.content())
            page.screenshot(path=folder / "page.png")
            failures.append(f"{error}\nThe page is saved in {folder}.")
    site.check(f"{path} in the browser", failures)


def launch_server(page, name, source_type, source, flavor, network):
    """Go through the launch wizard of the instances' panel."""
    page.click("#instances__action_launch-ng")
    page.fill(".ng-wizard #name", name)
    for value in BOOT_SOURCES:  # each one that arrives resets the choice
        page.locator(f"#boot-source-type option[value={value}]").wait_for(state="attached")
    for step, item in (("Source", source), ("Flavor", flavor), ("Networks", network)):
        page.locator(".wizard-nav").get_by_text(step, exact=True).click()
        if step == "Source":
            page.select_option("#boot-source-type", label=source_type)
        allocate(page, item)
    with page.expect_response(
        lambda response: response.request.method == "POST" and response.url.endswith("/servers/")
    ):
        page.click(".ng-wizard .finish")


def allocate(page, name):
    """Move an item from the current step's available table to its allocated one."""

    def row(table):
        rows = page.locator(f".step:visible .transfer-{table} tr:visible")
        return rows.filter(has=page.get_by_text(name, exact=True)).first

    row("available").locator(".fa-arrow-up").first.dispatch_event("click")  # may be covered
    row("allocated").wait_for()
