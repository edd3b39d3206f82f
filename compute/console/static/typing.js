// Turns text into key strokes. A screen has no clipboard, and does not tell the guest's layout.
// A key is a keysym and a code of the UI Events standard; a stroke is a modifier and its keys.

const ALT = [0xffe9, "AltLeft"];
const SHIFT = [0xffe1, "ShiftLeft"];
const KEYPAD_0 = 0xffb0;
const EVERYWHERE = { "\n": [0xff0d, "Enter"], "\t": [0xff09, "Tab"], " ": [0x20, "Space"] };
const EVENT_PAUSE_MS = 12; // QEMU passes on one event in 10 ms, and drops what its queue cannot hold

const STROKES = {
  // Linux's console takes a code point on the keypad while Alt is down, in every layout.
  numbers: (character) => [ALT, [...String(character.codePointAt(0))].map((digit) => [KEYPAD_0 + Number(digit), `Numpad${digit}`])],
  us: (character) => [/[A-Z~!@#$%^&*()_+{}|:"<>?]/.test(character) && SHIFT, [[character.codePointAt(0), null]]],
};

/** Type one character on a screen, in one of the ways of `STROKES`. */
export async function type(screen, way, character) {
  const [modifier, keys] = character in EVERYWHERE ? [null, [EVERYWHERE[character]]] : STROKES[way](character);
  if (modifier) screen.sendKey(...modifier, true);
  for (const key of keys) screen.sendKey(...key);
  if (modifier) screen.sendKey(...modifier, false);
  await new Promise((done) => setTimeout(done, 2 * (keys.length + 1) * EVENT_PAUSE_MS));
}
