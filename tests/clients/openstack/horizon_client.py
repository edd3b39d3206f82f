"""A user of Horizon: opens its pages and submits its forms, and collects what fails."""

import logging
import re
import socket
import subprocess
from collections import deque
from contextlib import contextmanager
from dataclasses import dataclass, field
from pathlib import Path
from typing import IO
from urllib.parse import urljoin

import lxml.html
import requests

PYTHON = Path(__file__).parents[3] / "build" / "horizon" / "bin" / "python"
TIMEOUT_S = 120
AJAX = {"x-requested-with": "XMLHttpRequest"}
NOT_PAGES = re.compile(
    "logout|switch|download|openrc|clouds.yaml|generate|/ec2|action=|marker=|auto_console|/vnc"
    "|/success/"
)
ONLY_DIALOGS = re.compile("/restore/|/rbac_policies/.*/update|/volume_groups/.*/delete")
"""Horizon 27's full-page templates for these forms include files that do not exist."""
HORIZONS_BUGS = re.compile(
    # It reads the SDK's `location` in place of a project's network quotas.
    "invalid literal for int.. with base 10: 'horizon'"
    # The launch wizard misspells OS::Cinder::Volume, and then fails on the empty list.
    "|OS::Cinder::Volumes|max_workers must be greater|Server Error: /api/glance/metadefs/"
    # Its route for an image's owner takes only hexadecimal ids; it then shows the id, or nothing.
    r"|404 \S+/api/keystone/projects/(demo|null)$"
)
SECRETS = re.compile('name="(auth_key|app_cred_secret)"')
"""A form that creates a secret shows it, instead of redirecting."""
FILTER_VALUES = {"changes-since": "2020-01-01", "status": "ACTIVE", "admin_state_up": "up"}
FORM = "//form[.//*[contains(@class, 'modal-body') or @name='username']]"
ERRORS = (
    "//*[contains(@class, 'alert-danger')][not(ancestor::script or ancestor::noscript)]"
    "[not(@ng-show or @ng-if)]"
    " | //*[contains(@class, 'has-error')]//*[contains(@class, 'alert')]"
)


def unexpected(messages):
    return [message for message in messages if not HORIZONS_BUGS.search(message)]


@dataclass
class HorizonSite:
    url: str
    log: IO[str]
    problems: list[str] = field(default_factory=list)

    def check(self, subject, errors=()):
        """Record a problem if there are errors, or Horizon has logged one since the last call."""
        lines = unexpected(self.log.read().splitlines())
        if errors or any(line.startswith("log:") for line in lines):
            self.problems.append("\n    ".join(dict.fromkeys((subject, *errors, *lines))))
            logging.getLogger(__name__).error(self.problems[-1])

    def take_problems(self):
        """Return the problems since the last call."""
        problems, self.problems = self.problems, []
        return problems


@contextmanager
def horizon_site(auth_url, folder):
    script, log = Path(__file__).with_name("horizon_site.py"), folder / "horizon.log"
    with socket.create_server(("127.0.0.1", 0)) as listener, log.open("w") as output:
        command = [PYTHON, "-Wignore", script, auth_url, str(listener.fileno())]
        with (
            subprocess.Popen(command, pass_fds=[listener.fileno()], stdout=output) as process,
            log.open() as lines,
        ):
            try:
                yield HorizonSite(f"http://127.0.0.1:{listener.getsockname()[1]}", lines)
            finally:
                process.kill()


def errors_in(response):
    errors = [] if response.ok else [f"status {response.status_code}"]
    if "html" in response.headers.get("content-type", "") and response.text.strip():
        alerts = lxml.html.fromstring(response.text).xpath(ERRORS)
        errors += filter(None, (" ".join(alert.text_content().split())[:200] for alert in alerts))
    return unexpected(errors)


class HorizonUser:
    def __init__(self, site, name, password):
        self.site, self.session = site, requests.Session()
        self.session.headers["connection"] = "close"
        self.submit("/auth/login/", {"username": name, "password": password})
        assert not site.problems, site.problems

    def get(self, path):
        headers = AJAX if "tab=" in path or ONLY_DIALOGS.search(path) else {}
        response = self.session.get(self.site.url + path, headers=headers, timeout=TIMEOUT_S)
        logging.getLogger(__name__).debug("GET %s took %s", path, response.elapsed)
        self.site.check(f"GET {path}", errors_in(response))
        return response

    def submit(self, path, values):
        """Submit a form with its defaults and some values. `...` is a list's last option."""
        page = lxml.html.fromstring(self.get(path).text)
        forms = page.xpath(FORM)
        if not forms:
            self.site.check(f"GET {path}", ["there is no form"])
            return
        form = forms[0]
        data = {}
        for name, value in form.form_values():
            data.setdefault(name, []).append(value)
        for name, value in values.items():
            data[name] = form.inputs[name].value_options[-1] if value is ... else value
        url = urljoin(self.site.url + path, form.action or "")
        response = self.session.post(url, data, allow_redirects=False, timeout=TIMEOUT_S)
        errors = errors_in(response)
        if not response.is_redirect and not SECRETS.search(response.text):
            fields = lxml.html.fromstring(response.text).find_class("has-error")
            errors += ["not accepted", *(" ".join(f.text_content().split())[:200] for f in fields)]
        self.site.check(f"POST {path}", errors)

    def try_filters(self, path):
        """Use each filter that a panel passes to the API, and return their number."""
        page, count = lxml.html.fromstring(self.get(path).text), 0
        for choice in page.xpath("//select[contains(@name, '__q_field')]"):
            token = page.xpath("//input[@name='csrfmiddlewaretoken']/@value")[0]
            for name in choice.value_options:
                if name == "id" and path.startswith("/identity/"):
                    continue  # not a list: Horizon gets the resource, and reports the 404
                if (path, name) == ("/project/networks/", "admin_state_up"):
                    continue  # Horizon 27 fails to convert "up" to a boolean in this panel
                data = {
                    "csrfmiddlewaretoken": token,
                    choice.name: name,
                    choice.name.removesuffix("_field"): FILTER_VALUES.get(name, "1"),
                }
                response = self.session.post(self.site.url + path, data, timeout=TIMEOUT_S)
                self.site.check(f"{path}, filtered by {name}", errors_in(response))
                count += 1
        return count

    def panels(self, *dashboards):
        """Return the paths of some dashboards' panels, from the sidebar."""
        page = lxml.html.fromstring(self.get("/project/api_access/").text)
        paths = page.xpath("//*[@id='sidebar']//a/@href")
        return [path for path in paths if path.startswith(tuple(f"/{d}/" for d in dashboards))]

    def crawl(self, *dashboards, skip=()):
        """Open all panels, and one page of each kind that they link to. Return their number."""
        queue, seen = deque(self.panels(*dashboards)), set()
        while queue:
            path = queue.popleft()
            kind = re.sub(r"[0-9a-f-]{32,}|(?<=/)\d+(?=/)", "", path)
            if kind in seen or NOT_PAGES.search(path) or any(text in path for text in skip):
                continue
            seen.add(kind)
            response = self.get(path)
            if "html" in response.headers.get("content-type", "") and response.text.strip():
                links = lxml.html.fromstring(response.text).xpath("//a/@href")
                paths = (urljoin(path, link).partition("#")[0] for link in links)
                queue += [p for p in paths if p.startswith(tuple(f"/{d}/" for d in dashboards))]
        return len(seen)
