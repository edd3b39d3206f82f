"""The commands that do the same as a form, ready to be pasted into a shell.

A pattern names fields of the form: `{name}` is a value, `{name:json}` the same as a string of JSON,
`{--image image}` an option that is left out while its field is empty, and `{server:ticked}` the
ticked rows. The script keeps them up to date while the user types and ticks.
"""

from __future__ import annotations

import json
import re
import shlex
from collections.abc import Mapping
from typing import Final

from markupsafe import Markup

_FIELD: Final = re.compile(r"( \\\n  )?\{(--[\w-]+ )?(\w+)(:json|:ticked)?\}")
_CLIENTS: Final = {"openstack": "OpenStack", "aws": "S3", "heat_template_version:": "Template"}


def command(pattern: str, values: Mapping[str, object], button: str = "") -> Markup:
    """Return a command, or a template of a stack, as a figure; it may be that of a button."""
    program = pattern.partition(" ")[0]
    client = _CLIENTS.get(program, program.capitalize())
    pattern = re.sub(r" (?=\{?--)", r" \\\n  ", pattern)  # a line for each option
    pieces: list[str] = []
    end = 0
    for found in _FIELD.finditer(pattern):
        space, option, name, form = found.groups("")
        pieces.append(pattern[end : found.start()])
        end = found.end()
        if form == ":ticked":
            pieces.append(Markup('<var data-ticked="{}">{}</var>').format(name, name.upper()))
            continue
        value, as_json = str(values[name]), form == ":json"
        text = json.dumps(value, ensure_ascii=False) if as_json else value
        ways = ["json"] if as_json else []
        if client != "Template":
            text, ways = shlex.quote(text), [*ways, "shell"]
        told = Markup('{}{}<var data-field="{}" data-as="{}">{}</var>').format(
            space, option, name, " ".join(ways), text
        )
        if option:
            told = Markup("<span{}>{}</span>").format("" if value else " hidden", told)
        pieces.append(told)
    html = Markup('<figure class="code"{}><figcaption>{}</figcaption><pre>{}</pre></figure>')
    return html.format(
        button and " data-button", button or client, Markup().join([*pieces, pattern[end:]])
    )


def template(kind: str, **properties: str) -> str:
    """Return the pattern of a stack's template with one resource."""
    lines = ["heat_template_version: 2021-04-16", "resources:", "  it:", f"    type: {kind}"]
    lines += ["    properties:", *(f"      {name}: {one}" for name, one in properties.items())]
    return "\n".join(lines)
