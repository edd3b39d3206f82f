"""Renders the Jinja templates, with every value HTML-escaped."""

from __future__ import annotations

from collections.abc import Mapping
from functools import lru_cache, partial
from hashlib import sha256
from pathlib import Path
from types import MappingProxyType
from typing import Any, Final
from zlib import crc32

from jinja2 import (
    BaseLoader,
    ChoiceLoader,
    Environment,
    FileSystemLoader,
    PrefixLoader,
    StrictUndefined,
    pass_context,
)
from jinja2.runtime import Context
from markupsafe import Markup

from atoll.world import Clock, wall_s
from dashboard import commands, formatting
from dashboard.urls import address

_FOLDER: Final = Path(__file__).parent
STATIC: Final = _FOLDER / "static"
SITE_STYLE: Final = "site.css"
MEDIA_TYPES: Final = MappingProxyType(
    {".css": "text/css", ".js": "text/javascript", ".svg": "image/svg+xml"}
)


class Templates:
    """The page templates and the static files.

    Attributes:
        files: the content of each static file by name.
    """

    def __init__(self, clock: Clock, site: Path | None, packages: Mapping[str, Path]) -> None:
        """Read the static files; templates are compiled on first use.

        Args:
            site: the operator's folder, whose files and templates override built-in ones of the
                same name. The built-in templates remain available under `atoll/`.
            packages: the template folder of each extension package, by package name.
        """
        own = FileSystemLoader(_FOLDER / "templates")
        others = {name: FileSystemLoader(folder) for name, folder in packages.items()}
        loaders: list[BaseLoader] = [own, PrefixLoader({**others, "atoll": own})]
        of_site = {} if site is None else _read(site)
        self.files: Mapping[str, bytes] = _read(STATIC) | of_site
        if site is not None:
            loaders.insert(0, FileSystemLoader(site / "templates"))
        digest = sha256(b"".join(self.files[name] for name in sorted(self.files)))
        self._environment = Environment(
            loader=ChoiceLoader(loaders),
            autoescape=True,
            undefined=StrictUndefined,
            trim_blocks=True,
            lstrip_blocks=True,
            auto_reload=False,
        )
        self._environment.globals |= {
            "address": address,
            "address_choices": formatting.address_choices,
            "called": formatting.called,
            "command": commands.command,
            "count": formatting.count,
            "digest": lambda html: crc32(html.encode(errors="replace")),
            "duration": formatting.duration,
            "has_site_logo": "logo.svg" in of_site,
            "names": formatting.names,
            "template": commands.template,
            "words": formatting.words,
            "has_site_style": SITE_STYLE in self.files,
            "icon": _icon,
            "latency": formatting.latency,
            "rate": formatting.rate,
            "speed": formatting.speed,
            "memory": formatting.memory,
            "money": formatting.money,
            "time": partial(_time, clock),
            "plain": formatting.plain,
            "server_state": formatting.server_state,
            "size": formatting.size,
            "stack_state": formatting.stack_state,
            "thing_state": formatting.thing_state,
            "version": digest.hexdigest()[:8],
        }

    def render(self, name: str, variables: Mapping[str, Any]) -> str:
        """Return the HTML of a page."""
        return self._environment.get_template(name).render(variables)


def _read(folder: Path) -> dict[str, bytes]:
    """Return the contents of a folder's static files by name."""
    paths = (path for path in folder.iterdir() if path.suffix in MEDIA_TYPES)
    return {path.name: path.read_bytes() for path in paths}


def _time(clock: Clock, text: str) -> Markup:
    """Render an API timestamp as a `<time>` element, which the script converts to local time."""
    then = formatting.parse_time(text).isoformat()
    label = formatting.moment(text, wall_s(clock))
    return Markup('<time datetime="{}">{}</time>').format(then, label)


@pass_context
def _icon(context: Context, name: str) -> Markup:
    """Return an icon of `icons.svg`."""
    return _icon_below(context["root"], name)


@lru_cache(maxsize=256)
def _icon_below(root: str, name: str) -> Markup:
    html = Markup('<svg class="i" aria-hidden="true"><use href="{}static/icons.svg#{}"/></svg>')
    return html.format(root, name)
