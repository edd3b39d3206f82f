"""Renders the shell commands that are equivalent to a form.

A pattern refers to the form's fields: `{name}` is a value, `{name:json}` the value as a JSON
string, `{--image image}` an option that is omitted while its field is empty, and `{server:ticked}`
the selected rows. The script updates the commands as the user edits the form.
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
    """Render a command or a Heat template as a `<figure>`, captioned with `button` if given."""
    program = pattern.partition(" ")[0]
    client = _CLIENTS.get(program, program.capitalize())
    pattern = re.sub(r" (?=\{?--)", r" \\\n  ", pattern)  # a line for each option
    pieces: list[str] = []
    end = 0
    for match in _FIELD.finditer(pattern):
        space, option, name, form = match.groups("")
        pieces.append(pattern[end : match.start()])
        end = match.end()
        if form == ":ticked":
            pieces.append(Markup('<var data-ticked="{}">{}</var>').format(name, name.upper()))
            continue
        value, as_json = str(values[name]), form == ":json"
        text = json.dumps(value, ensure_ascii=False) if as_json else value
        encodings = ["json"] if as_json else []
        if client != "Template":
            text, encodings = shlex.quote(text), [*encodings, "shell"]
        element = Markup('{}{}<var data-field="{}" data-as="{}">{}</var>').format(
            space, option, name, " ".join(encodings), text
        )
        if option:
            element = Markup("<span{}>{}</span>").format("" if value else " hidden", element)
        pieces.append(element)
    html = Markup('<figure class="code"{}><figcaption>{}</figcaption><pre>{}</pre></figure>')
    return html.format(
        button and " data-button", button or client, Markup().join([*pieces, pattern[end:]])
    )


def template(kind: str, **properties: str) -> str:
    """Return the pattern of a Heat template with one resource."""
    lines = ["heat_template_version: 2021-04-16", "resources:", "  it:", f"    type: {kind}"]
    lines += ["    properties:", *(f"      {name}: {one}" for name, one in properties.items())]
    return "\n".join(lines)
