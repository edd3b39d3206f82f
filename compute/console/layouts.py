"""Generates static/layouts.js: the characters on each key, read from xkeyboard-config.

Layouts that lack some ASCII letters are left out: their users also have a Latin layout.
"""

from __future__ import annotations

import json
import string
import sys
import unicodedata
from collections.abc import Iterator
from ctypes import CDLL, c_char_p, c_void_p
from pathlib import Path
from typing import Final

RULES: Final = Path("/usr/share/X11/xkb/rules/evdev.lst")
VARIANTS: Final = ("bepo", "colemak", "dvorak", "fr", "intl", "latin", "nodeadkeys", "qwerty")
KEYS: Final = (*range(2, 14), *range(16, 28), *range(30, 42), *range(43, 54), 86, 89, 124)
"""The Linux key codes of the keys that typing.js lists, in the same order."""
_SHIFT, _ALT_GR, _OFFSET = 42, 100, 8
_LEVEL_3: Final = 0xFE03
_DEAD: Final = dict(
    enumerate("\u0300\u0301\u0302\u0303\u0304\u0306\u0307\u0308\u030a\u030b\u030c\u0327", 0xFE50)
)
"""Keysym of a dead key → its combining mark."""


def _layouts() -> Iterator[tuple[str, str]]:
    """Yield the layout and the variant of common keyboards."""
    section = ""
    for first, second, *_ in filter(None, map(str.split, RULES.read_text().splitlines())):
        if first == "!":
            section = second
        elif section == "layout" and first != "custom":
            yield first, ""
        elif section == "variant" and first in VARIANTS:
            yield second.rstrip(":"), first


def _level(xkb: CDLL, keymap: c_void_p, *modifiers: int) -> str:
    """Return the character of each key while the modifiers are held; a space if it has none."""
    state = c_void_p(xkb.xkb_state_new(keymap))
    for key in modifiers:
        if key == _ALT_GR and xkb.xkb_state_key_get_one_sym(state, key + _OFFSET) != _LEVEL_3:
            return ""
        xkb.xkb_state_update_key(state, key + _OFFSET, 1)
    characters = ""
    for key in KEYS:
        keysym = xkb.xkb_state_key_get_one_sym(state, key + _OFFSET)
        typed = chr(xkb.xkb_keysym_to_utf32(keysym))
        characters += _DEAD.get(keysym, typed if unicodedata.category(typed)[0] in "LNPS" else " ")
    return characters.rstrip()


def main() -> None:
    """Print layouts.js to standard output."""
    xkb = CDLL("libxkbcommon.so.0")
    for function in (xkb.xkb_context_new, xkb.xkb_keymap_new_from_names, xkb.xkb_state_new):
        function.restype = c_void_p
    xkb.xkb_keymap_layout_get_name.restype = c_char_p
    context, rows = c_void_p(xkb.xkb_context_new(0)), []
    for layout, variant in _layouts():
        names = (c_char_p * 5)(b"evdev", b"pc105", layout.encode(), variant.encode(), b"")
        keymap = c_void_p(xkb.xkb_keymap_new_from_names(context, names, 0))
        levels = [
            _level(xkb, keymap, *one) for one in ((), (_SHIFT,), (_ALT_GR,), (_ALT_GR, _SHIFT))
        ]
        if set(string.ascii_letters) <= set("".join(levels)):
            title = xkb.xkb_keymap_layout_get_name(keymap, 0).decode()
            rows.append(([title, *levels], f"{layout}({variant})" if variant else layout))
    lines = (f'  "{name}": {json.dumps(row, ensure_ascii=False)},\n' for row, name in sorted(rows))
    sys.stdout.write(
        "// Written by `python -m compute.console.layouts`. Name, then what the keys type: alone,\n"
        "// with Shift, with AltGr, with both. A combining mark is a dead key.\n"
        f"export default {{\n{''.join(lines)}}};\n"
    )


if __name__ == "__main__":
    main()
