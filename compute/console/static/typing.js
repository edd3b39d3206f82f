// Turns text into key strokes. A screen has no clipboard, and does not tell the guest's layout.
// A key is a keysym and a code of the UI Events standard; a stroke is modifiers and their keys.

import LAYOUTS from "./layouts.js";

const ALT = [0xffe9, "AltLeft"];
const ALT_GR = [0xfe03, "AltRight"];
const SHIFT = [0xffe1, "ShiftLeft"];
const LEVELS = [[], [SHIFT], [ALT_GR], [ALT_GR, SHIFT]];
const KEYPAD_0 = 0xffb0;
const UNICODE_0 = 0x1000000;
const EVERYWHERE = { "\n": [0xff0d, "Enter"], "\t": [0xff09, "Tab"], " ": [0x20, "Space"] };
const ACCENTS = { "`": " \u0300", "'": " \u0301", "^": " \u0302", "~": " \u0303", '"': " \u0308" }; // a dead key, then a space
const EVENT_PAUSE_MS = 12; // QEMU passes on one event in 10 ms, and drops what its queue cannot hold
const CODES = `1 2 3 4 5 6 7 8 9 0 Minus Equal Q W E R T Y U I O P BracketLeft BracketRight
  A S D F G H J K L Semicolon Quote Backquote Backslash Z X C V B N M Comma Period Slash IntlBackslash IntlRo IntlYen`
  .split(/\s+/)
  .map((name) => name.replace(/^\d$/, "Digit$&").replace(/^[A-Z]$/, "Key$&"));

/** Return the stroke of one key. Systems agree least on AltGr and on the keys that some keyboards lack. */
function strokeOf(layout, character) {
  if (character in EVERYWHERE) return [[], [EVERYWHERE[character]]];
  const point = character.codePointAt(0);
  const found = LEVELS.map((held, level) => [held, CODES[[...LAYOUTS[layout][level + 1]].indexOf(character)]]).filter(([, code]) => code);
  const [held, code] = found.find(([held, code]) => !code.startsWith("Intl") && !held.includes(ALT_GR)) ?? found[0] ?? [];
  return code && [held, [[point < 256 ? point : UNICODE_0 + point, code]]];
}

/** Return the strokes of a character in a layout, or in "numbers"; null if it cannot be typed. */
export function strokesOf(layout, character) {
  if (layout === "numbers" && !(character in EVERYWHERE)) {
    // Linux's console takes a code point on the keypad while Alt is down, in every layout.
    return [[[ALT], [...String(character.codePointAt(0))].map((digit) => [KEYPAD_0 + Number(digit), `Numpad${digit}`])]];
  }
  if (/\p{M}/u.test(character)) return null;
  const stroke = strokeOf(layout, character);
  if (stroke) return [stroke];
  const parts = ACCENTS[character] ?? character.normalize("NFD");
  if (!/^[ a-z]\p{M}$/iu.test(parts) || character !== character.normalize()) return null;
  const strokes = [parts[1], parts[0]].map((one) => strokeOf(layout, one));
  return strokes.every(Boolean) ? strokes : null;
}

/** Type one character on a screen. */
export async function type(screen, layout, character) {
  for (const [held, keys] of strokesOf(layout, character)) {
    for (const key of held) screen.sendKey(...key, true);
    for (const key of keys) screen.sendKey(...key);
    for (const key of held.toReversed()) screen.sendKey(...key, false);
    await new Promise((done) => setTimeout(done, 2 * (held.length + keys.length) * EVENT_PAUSE_MS));
  }
}
