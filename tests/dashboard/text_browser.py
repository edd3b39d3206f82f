"""A browser without script or screen, within this process. It sends the forms that pages have."""

from __future__ import annotations

import re
from collections.abc import Mapping
from dataclasses import dataclass, field
from functools import cached_property
from typing import Any
from urllib.parse import urldefrag, urlencode, urljoin

import lxml.html
import trio

from tests.atoll.web.asgi_client import Answer, ask

PATIENCE_S = 90


def text_of(element: Any) -> str:
    """Return all that can be read in an element, in one line."""
    return " ".join(" ".join(element.xpath(".//text()[not(ancestor::*[@hidden])]")).split())


@dataclass(repr=False)
class Page:
    """What a browser shows."""

    browser: Browser
    url: str
    status: int
    html: str
    headers: Mapping[str, str]

    def __repr__(self) -> str:
        return f"{self.status} {self.url}: {self.text.partition('Sign out')[2]}"

    @cached_property
    def tree(self) -> Any:
        return lxml.html.fromstring(self.html or "<p>")

    @property
    def text(self) -> str:
        return text_of(self.tree)

    @property
    def title(self) -> str:
        return text_of(self.tree.find(".//h1"))

    def says(self, *texts: str) -> Page:
        """Insist that texts are on it."""
        for text in texts:
            assert text in self.text, f"no {text!r} on {self}"
        return self

    async def becomes(self, text: str) -> Page:
        """Load it again until it has a text."""
        page, deadline = self, trio.current_time() + PATIENCE_S
        while text not in page.text and trio.current_time() < deadline:
            await trio.sleep(0.1)
            page = await self.browser.get(self.url)
        return page.says(text)

    def _find(self, tag: str, label: str) -> Any:
        found = [one for one in self.tree.xpath(f"//main//{tag}") if text_of(one).startswith(label)]
        assert found, f"no {tag} {label!r} on {self}"
        return found

    async def follow(self, label: str) -> Page:
        """Follow a link."""
        return await self.browser.get(urljoin(self.url, self._find("a", label)[0].get("href")))

    async def press(self, label: str, /, tick: str = "", status: int = 200, **typed: str) -> Page:
        """Tick a row, fill in fields, and press a button. A choice is made by its text."""
        ticks = self.tree.xpath("//input[@aria-label=$label]", label=f"Select {tick}")
        assert ticks or not tick, f"no row {tick!r} on {self}"
        button = next(
            one
            for one in self._find("button", label)
            if not tick or form_of(one) is form_of(ticks[0])
        )
        page = await self.send(button, {**typed, **{one.name: one.get("value") for one in ticks}})
        assert page.status == status, page
        return page

    async def delete(self, tick: str = "") -> Page:
        """Delete a row or the page's own thing, and be sure."""
        return await (await self.press("Delete", tick)).press("Delete")

    async def send(self, button: Any, typed: Mapping[str, str]) -> Page:
        """Send the form of a button."""
        form = form_of(button)
        assert typed.keys() <= set(form.inputs.keys()), f"not all of {typed} on {self}"
        fields = [one for one in form.form_values() if one[0] not in typed]
        for name, text in typed.items():
            options = form.xpath(".//*[@name=$name]/option[.=$text]/@value", name=name, text=text)
            fields.append((name, options[0] if options else text))
        if button.get("name"):
            fields.append((button.get("name"), button.get("value")))
        url = urljoin(self.url, button.get("formaction") or form.action)
        if form.method == "GET":
            return await self.browser.get(f"{url}?{urlencode(fields)}")
        return await self.browser.go("POST", url, urlencode(fields).encode())

    async def upload(self, files: Mapping[str, bytes]) -> Page:
        """Send its form for files."""
        head = '--edge\r\nContent-Disposition: form-data; name="file"; filename="{}"\r\n\r\n'
        parts = (
            head.format(name.replace('"', "%22")).encode() + data + b"\r\n"
            for name, data in files.items()
        )
        url = urljoin(self.url, self.tree.xpath("//form[@enctype]/@action")[0])
        return await self.browser.go(
            "POST", url, b"".join(parts) + b"--edge--\r\n", "multipart/form-data; boundary=edge"
        )


def form_of(element: Any) -> Any:
    return next(element.iterancestors("form"))


@dataclass
class Browser:
    app: Any
    root: str = "http://127.0.0.1:5000/dashboard/"
    agent: str = "Lynx"
    cookies: dict[str, str] = field(default_factory=dict)

    async def get(self, path: str) -> Page:
        """Open a page, and go where it leads."""
        return await self.go("GET", path)

    async def submit(self, path: str, **fields: str | list[str]) -> Page:
        """Send a form, whether or not a page has it."""
        return await self.go("POST", path, urlencode(fields, doseq=True).encode())

    async def send(
        self, method: str, url: str, body: bytes = b"", headers: Mapping[str, str] | None = None
    ) -> Answer:
        """Send one request, as it is."""
        cookie = "; ".join(f"{name}={value}" for name, value in self.cookies.items())
        own = {"user-agent": self.agent, "cookie": cookie, **(headers or {})}
        path = "/" + urljoin(self.root, url).split("/", 3)[3]
        return await ask(self.app, method, path, body=body, headers=own)

    async def go(
        self,
        method: str,
        url: str,
        body: bytes = b"",
        kind: str = "application/x-www-form-urlencoded",
    ) -> Page:
        url = urljoin(self.root, url)
        for _ in range(5):
            answer = await self.send(
                method, url, body, {"sec-fetch-site": "same-origin", "content-type": kind}
            )
            if cookie := answer.headers.get("set-cookie"):
                name, _, value = cookie.partition(";")[0].partition("=")
                self.cookies[name] = value
            if answer.status != 303:
                return Page(
                    self, url, answer.status, answer.body.decode(errors="replace"), answer.headers
                )
            method, url, body = "GET", urljoin(url, answer.headers["location"]), b""
        raise AssertionError(f"{url} leads to nowhere")

    async def crawl(self, below: str = "", *, once_a_kind: bool = False) -> list[Page]:
        """Return all pages that links lead to, except those that need a real store."""
        found: dict[str, Page] = {}
        left = [self.root]
        for url in left:
            key = re.sub(r"[0-9a-f-]{32,36}|=[^&]*", "", url) if once_a_kind else url
            if key not in found and not re.search(
                "operator/(nodes|performance|imports|backups)", url
            ):
                page = found[key] = await self.get(url)
                assert page.status == 200, page
                links = (
                    urldefrag(urljoin(url, one)).url
                    for one in page.tree.xpath("//a[not(@download or @type)]/@href")
                )
                left += (one for one in links if one.startswith(self.root + below))
        return [one for one in found.values() if one.url.startswith(self.root + below)]
