"""Makes HTML of templates. Whatever users named stays text there: every value is escaped."""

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
    """The templates of the pages, and the files that these load.

    Attributes:
        files: name → content.
    """

    def __init__(self, clock: Clock, site: Path | None, packages: Mapping[str, Path]) -> None:
        """Read the files; templates are compiled when they are first used.

        Args:
            clock: tells what is today.
            site: folder of the site, whose files and templates replace ours of the same names.
                Its templates find ours below `atoll/`.
            packages: name → folder of templates, of the packages that extend the dashboard.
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

    def render(self, name: str, facts: Mapping[str, Any]) -> str:
        """Return the HTML of a page."""
        return self._environment.get_template(name).render(facts)


def _read(folder: Path) -> dict[str, bytes]:
    """Return the files of a folder that pages can load."""
    found = (path for path in folder.iterdir() if path.suffix in MEDIA_TYPES)
    return {path.name: path.read_bytes() for path in found}


def _time(clock: Clock, text: str) -> Markup:
    """Return a time of an API; the script tells it in the reader's own zone."""
    then = formatting.parse_time(text).isoformat()
    told = formatting.moment(text, wall_s(clock))
    return Markup('<time datetime="{}">{}</time>').format(then, told)


@pass_context
def _icon(context: Context, name: str) -> Markup:
    """Return an icon of `icons.svg`."""
    return _icon_below(context["root"], name)


@lru_cache(maxsize=256)
def _icon_below(root: str, name: str) -> Markup:
    html = Markup('<svg class="i" aria-hidden="true"><use href="{}static/icons.svg#{}"/></svg>')
    return html.format(root, name)
